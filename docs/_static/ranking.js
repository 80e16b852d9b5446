// Rank a guide above a reference page that matches the search equally well.
if (typeof Scorer !== "undefined") {
  Scorer.score = ([page, , , , score]) => (page.startsWith("reference/") ? score - 0.5 : score);
}
