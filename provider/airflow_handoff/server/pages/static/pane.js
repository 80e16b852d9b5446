// Put the pane of attachments beside the form, unless a table would then hide a column.
(() => {
  "use strict";
  const MAX_ROWS = 12;
  const main = document.querySelector("main");

  function placePane() {
    main.classList.add("side-by-side");
    const boxes = main.querySelectorAll(".intro, .decision, :is(.intro, .decision) :is(.scroll, table)");
    const hidesColumn = [...boxes].some((box) => box.scrollWidth > box.clientWidth + 1);
    main.classList.toggle("side-by-side", !hidesColumn);
    if (!CSS.supports("field-sizing", "content")) main.querySelectorAll("textarea[data-single-line]").forEach(showWholeValue);
  }

  // Beside the pane, an input is narrower than the server has assumed.
  function showWholeValue(input) {
    while (input.scrollHeight > input.clientHeight + 1 && input.rows < MAX_ROWS) input.rows += 1;
  }

  main.querySelector(".pane").classList.toggle("without-pdf-viewer", navigator.pdfViewerEnabled === false);
  addEventListener("DOMContentLoaded", placePane);
  addEventListener("resize", placePane);
})();
