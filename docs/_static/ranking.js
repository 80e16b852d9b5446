// Rank a general guide above a reference or SDK page that matches the search equally well.
if (typeof Scorer !== "undefined") {
  Scorer.score = ([page, , , , score]) => (/^(reference\/|language-sdks\/sdk-)/.test(page) ? score - 0.5 : score);
}
