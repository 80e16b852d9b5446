// Put the pane of attachments beside the form, unless a table would then hide a column.
(() => {
  "use strict";
  const main = document.querySelector("main");

  function placePane() {
    main.classList.add("side-by-side");
    const boxes = main.querySelectorAll(".intro, .decision, :is(.intro, .decision) :is(.scroll, table)");
    const hidesColumn = [...boxes].some((box) => box.scrollWidth > box.clientWidth + 1);
    main.classList.toggle("side-by-side", !hidesColumn);
  }

  main.querySelector(".pane").classList.toggle("without-pdf-viewer", navigator.pdfViewerEnabled === false);
  addEventListener("DOMContentLoaded", placePane);
  addEventListener("resize", placePane);
})();
