// Submit the form of _retry.html. The server keeps a delayed answer's place for only a few seconds.
(() => {
  "use strict";
  const form = document.querySelector("form[data-retry]");
  const buttons = document.querySelectorAll("form:not([data-retry]) button:enabled");
  const setAutomatic = (isOn) => {
    form.querySelector("[data-automatic]").hidden = !isOn;
    for (const manual of form.querySelectorAll("[data-manual]")) manual.hidden = isOn;
    // The response replaces this page, so anything entered in the meantime would be lost.
    for (const other of document.forms) other.inert = isOn && other !== form;
    for (const button of buttons) button.disabled = isOn;
  };
  setAutomatic(true);
  form.focus();
  setTimeout(() => HTMLFormElement.prototype.requestSubmit.call(form), 1000);
  // Escape would cancel the retries while the page still shows them as in progress.
  addEventListener("keydown", (event) => event.key === "Escape" && event.preventDefault());
  // A page that is restored with the Back button is no longer trying.
  addEventListener("pageshow", (event) => event.persisted && setAutomatic(false));
})();
