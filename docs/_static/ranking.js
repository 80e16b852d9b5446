// Sphinx gives a page the full score if any heading has one of the words, so most searches end in a tie.
// Prefer a heading that has all words, and then a general guide to a reference or SDK page.
if (typeof Scorer !== "undefined") {
  const parseQuery = Search._parseQuery;
  let queryTerms = [];
  Search._parseQuery = (query) => {
    const parsed = parseQuery(query);
    queryTerms = [...parsed[1]];
    return parsed;
  };
  Scorer.score = ([page, title, , , score]) => {
    const stemmer = new Stemmer();
    const titleTerms = splitQuery(title.toLowerCase()).map((word) => stemmer.stemWord(word));
    const hasAllTerms = queryTerms.every((term) => titleTerms.includes(term));
    const isSpecialized = /^(reference\/|language-sdks\/sdk-)/.test(page);
    return score + (hasAllTerms ? 2 : 0) - (isSpecialized ? 0.5 : 0);
  };
}
