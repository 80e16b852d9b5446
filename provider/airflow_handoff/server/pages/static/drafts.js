// Keep a user's unsent changes in the browser, in the format of saved.py. The server validates and restores them.
(() => {
  "use strict";
  const PREFIX = "handoff-draft:";
  const LIFETIME_MS = 7 * 24 * 3600 * 1000;
  const RESTORING = "handoff-restoring";
  const SUBMISSION = "handoff-submission";
  const root = document.documentElement;

  const storedKeys = (prefix) => Object.keys(localStorage).filter((key) => key.startsWith(prefix));

  function read(key) {
    try { return JSON.parse(localStorage.getItem(key)); } catch { return null; }
  }

  function removeObsolete() {
    for (const key of storedKeys(PREFIX)) {
      if (!(read(key)?.expires > Date.now())) localStorage.removeItem(key);
    }
    const sent = document.querySelector("[data-sent-draft]");
    if (sent) localStorage.removeItem(sent.dataset.sentDraft);
    const closed = document.querySelector("[data-obsolete-drafts]");
    for (const key of closed ? storedKeys(closed.dataset.obsoleteDrafts) : []) {
      localStorage.removeItem(key);
      closed.hidden = false;
    }
  }

  // A tab without changes must not remove those that another tab has stored.
  function tabId() {
    if (!sessionStorage.getItem("handoff-tab")) sessionStorage.setItem("handoff-tab", String(Math.random()));
    return sessionStorage.getItem("handoff-tab");
  }

  function write(saved) {
    localStorage.setItem(saved.owner, JSON.stringify({ saved, tab: tabId(), expires: Date.now() + LIFETIME_MS }));
  }

  // The attribute data-kept tells handoff.js that leaving the page loses nothing.
  function store(form, saved) {
    const parts = [saved.cells, saved.excluded, saved.included, saved.fields];
    delete form.dataset.kept;
    if (parts.some((part) => Object.keys(part).length)) write(saved);
    else if (read(saved.owner)?.tab === tabId()) localStorage.removeItem(saved.owner);
    form.dataset.kept = "";
  }

  // Row keys and column names are data, and may be named like a property of every object.
  const dictionary = (entries) => Object.assign(Object.create(null), entries);

  function record(form, { saved, keys, columns, reasons, initialReasons }, control) {
    if (control.validity.badInput) return; // A partly entered date would read as empty.
    const texts = new FormData(form).getAll(control.name);
    const [kind, line, column] = control.name.split("-");
    const key = keys[line];
    if (kind === "c") {
      saved.cells[key] = { ...saved.cells[key], [columns[column]]: texts };
      delete saved.replaced[key]?.[columns[column]];
    } else if (kind === "x" && control.checked) {
      if (saved.included.includes(key)) saved.included = saved.included.filter((other) => other !== key);
      else saved.excluded[key] = initialReasons[key] ?? "";
    } else if (kind === "x") {
      if (key in saved.excluded) delete saved.excluded[key];
      else saved.included.push(key);
    } else if (kind === "why") {
      for (const excluded of [reasons[control.name]].flat()) saved.excluded[excluded] = control.value;
    } else if (kind === "field") {
      saved.fields[control.name] = texts;
    } else {
      return;
    }
    store(form, saved);
  }

  // Submitting before the page has finished loading replaces it in the history, so Back still leads away.
  function restore(form, saved, answer) {
    const offer = document.querySelector("#restore-offer");
    write(saved);
    form.elements.saved.value = JSON.stringify(saved);
    offer.hidden = false;
    // Using the page without these changes would overwrite them.
    const blocked = [answer, ...document.querySelectorAll("[form=answer]")];
    for (const element of blocked) element.inert = true;
    form.addEventListener("reset", () => {
      localStorage.removeItem(saved.owner);
      offer.hidden = true;
      for (const element of blocked) element.inert = false;
    });
    // If the last attempt has ended on an error page, or this page reports an error, the user decides.
    if (sessionStorage.getItem(RESTORING) === saved.owner || !("reloadable" in root.dataset)) return;
    sessionStorage.setItem(RESTORING, saved.owner);
    form.requestSubmit(form.elements.go);
    document.querySelector("main").inert = true;
  }

  // Load the request with GET, which restores the stored changes. A reload could repeat a POST.
  function reopen(form) {
    const url = new URL(form.action);
    if (form.elements.token) url.searchParams.set("token", form.elements.token.value);
    root.dataset.reloading = "";
    root.inert = true;
    location.replace(url);
  }

  // Safari repeats an old POST on a reload or Back. The server returns this number, which is valid only once.
  function numberSubmission({ target: form, defaultPrevented }) {
    if (defaultPrevented) return;
    form.elements.submission?.remove();
    if (!document.querySelector("[data-kept]")) return;
    const value = String(Math.random());
    sessionStorage.setItem(SUBMISSION, value);
    form.append(Object.assign(document.createElement("input"), { type: "hidden", name: "submission", value }));
  }

  function keep(form) {
    const page = JSON.parse(form.dataset.draft);
    const { saved, submission } = page;
    const isRepeated = submission && submission !== sessionStorage.getItem(SUBMISSION);
    sessionStorage.removeItem(SUBMISSION);
    if (isRepeated) {
      reopen(form);
      return;
    }
    for (const part of ["cells", "excluded", "replaced"]) saved[part] = dictionary(saved[part]);
    page.initialReasons = dictionary(saved.excluded);
    const restoring = document.querySelector("#restore");
    const earlier = read(saved.owner)?.saved;
    form.addEventListener("input", ({ target }) => record(form, page, target));
    addEventListener("submit", numberSubmission);
    // A page from the back-forward cache does not have the changes that were made after it.
    addEventListener("pageshow", (event) => event.persisted && "kept" in form.dataset && reopen(form));
    if (restoring && earlier) {
      form.dataset.kept = "";
      restore(restoring, earlier, form);
      return;
    }
    sessionStorage.removeItem(RESTORING);
    store(form, saved);
  }

  addEventListener("DOMContentLoaded", () => {
    if ("reloading" in root.dataset) return;
    try {
      removeObsolete();
      document.querySelectorAll("form[data-draft]").forEach(keep);
    } catch (error) {
      console.warn("Unsent changes cannot be kept in this browser.", error);
    }
  });
})();
