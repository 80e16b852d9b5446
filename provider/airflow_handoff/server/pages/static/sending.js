// Lock a page while its form is submitted, and never present an answer that is on its way as unsent.
(() => {
  "use strict";
  const SENDING = "handoff-sending";
  // Longer than the server and common proxies let a request wait.
  const UNCONFIRMED_MS = 5 * 60 * 1000;
  const root = document.documentElement;

  function readSending() {
    try { return JSON.parse(sessionStorage.getItem(SENDING)); } catch { return null; }
  }

  function writeSending(sending) {
    try {
      sessionStorage.setItem(SENDING, JSON.stringify(sending));
    } catch (error) {
      console.warn("An unconfirmed answer cannot be remembered in this browser.", error);
    }
  }

  // The other buttons only load a page, as do the answers of a table, which open its summary.
  function savesSomething(form, button) {
    const opensSummary = form.elements.draft && !form.elements.confirmed;
    return !opensSummary && !["go", "add"].includes(button?.name);
  }

  // Return the URL that shows the form's request or list. A reload could repeat a POST.
  function buildStateUrl(form) {
    const url = new URL(document.querySelector("#answer")?.action ?? form.action);
    if (form.elements.token) url.searchParams.set("token", form.elements.token.value);
    return url;
  }

  // Browsers submit a partly entered date as empty, which would clear an optional field.
  const listPartialDates = (form) => [...form.elements].filter((control) => control.validity.badInput);
  const isInDroppedRow = (control) => Boolean(control.closest("tr:has(> .remove :checked)"));

  function submitOnce(form) {
    const main = form.closest("main");
    const status = Object.assign(document.createElement("p"), { className: "notice progress", role: "status" });
    let isSaving = false;
    // The browser's own check would also ask for the dates of rows that are excluded or removed.
    if (form.id === "answer") form.noValidate = true;
    form.addEventListener("formdata", ({ formData }) => listPartialDates(form).forEach(({ name }) => formData.delete(name)));
    form.addEventListener("submit", (event) => {
      const partial = listPartialDates(form).find((control) => !isInDroppedRow(control));
      if (status.isConnected || (partial && !event.submitter?.formNoValidate)) {
        event.preventDefault();
        partial?.closest("[popover]")?.togglePopover(true);
        partial?.reportValidity();
        return;
      }
      if (event.submitter?.matches("[data-download]")) return; // The page stays.
      // The response replaces this page, so anything entered in the meantime would be lost.
      main.inert = true;
      main.after(status);
      isSaving = savesSomething(form, event.submitter);
      status.textContent = isSaving ? "Sending\u2026" : "Loading\u2026";
      if (!isSaving || form.id !== "answer") return;
      root.classList.add("sent");
      writeSending({ request: form.elements.ti_id?.value, expires: Date.now() + UNCONFIRMED_MS });
    });
    const unlock = () => {
      if (status.isConnected) main.inert = false;
      status.remove();
    };
    const offerCurrentState = () => {
      const link = Object.assign(document.createElement("a"), { href: buildStateUrl(form), textContent: "Show the current state" });
      status.replaceChildren("This was already sent, and cannot be taken back. ", link);
    };
    addEventListener("pageshow", (event) => {
      if (event.persisted && isSaving) location.replace(buildStateUrl(form));
      else if (event.persisted) unlock();
    });
    addEventListener("keydown", (event) => {
      if (event.key !== "Escape" || !status.isConnected) return;
      if (isSaving) {
        event.preventDefault(); // The browser would discard the response, but the server would still save.
        offerCurrentState();
      } else {
        stop();
        unlock();
      }
    });
    // The browser's Stop button.
    window.navigation?.addEventListener("navigateerror", () => status.isConnected && isSaving && offerCurrentState());
  }

  // After a reload or Back, the request can still be pending only because the answer has not arrived yet.
  function reportUnconfirmedAnswer() {
    const sending = readSending();
    if (!sending) return;
    const isResponse = !("reloadable" in root.dataset) && !sending.isInterrupted;
    if (isResponse || sending.expires < Date.now() || document.querySelector("[data-sent-draft]")) {
      writeSending(null);
      return;
    }
    writeSending({ ...sending, isInterrupted: true });
    const form = document.querySelector("#answer");
    const warning = document.querySelector("#unconfirmed");
    if (!warning || !form || form.elements.ti_id?.value !== sending.request || "answered" in form.dataset) return;
    warning.hidden = false;
    root.classList.add("sent");
  }

  addEventListener("handoff-list", ({ target }) => target.querySelectorAll("form[data-once]").forEach(submitOnce));
  addEventListener("DOMContentLoaded", () => {
    if ("reloading" in root.dataset) return;
    reportUnconfirmedAnswer();
    document.querySelectorAll("form[data-once]").forEach(submitOnce);
  });
})();
