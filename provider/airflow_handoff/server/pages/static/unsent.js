// Keep a user's unsent changes in the browser, in the format of browser_storage.py. The server validates and restores them.
(() => {
  "use strict";
  const PREFIX = "handoff-draft:";
  const LIFETIME_MS = 7 * 24 * 3600 * 1000;
  const RESTORING = "handoff-restoring";
  const SUBMISSION = "handoff-submission";
  const BASE = "handoff-base:";
  const root = document.documentElement;

  // Deployments below different paths of one host share the storage.
  const SCOPE = root.dataset.home === "/handoff" ? "" : `@${root.dataset.home}`;
  const storedKeys = (prefix) => Object.keys(localStorage).filter((key) => key.startsWith(prefix));

  function read(key) {
    try { return JSON.parse(localStorage.getItem(key)); } catch { return null; }
  }

  function removeObsolete() {
    for (const key of storedKeys(PREFIX)) {
      if (!(read(key)?.expires > Date.now())) localStorage.removeItem(key);
    }
    const sent = document.querySelector("[data-sent-draft]");
    if (sent) {
      localStorage.removeItem(sent.dataset.sentDraft + SCOPE);
      sessionStorage.removeItem(BASE + sent.dataset.sentDraft + SCOPE);
    }
    const closed = document.querySelector("[data-obsolete-drafts]");
    for (const key of closed ? storedKeys(closed.dataset.obsoleteDrafts) : []) {
      if (key.replace(/^[^@]*/, "") !== SCOPE) continue;
      localStorage.removeItem(key);
      closed.hidden = false;
    }
  }

  // Row keys and column names are data, and may be named like a property of every object.
  const dictionary = (entries) => Object.assign(Object.create(null), entries);

  // Return each change by its path. The controls of a list have no keys, so all fields are one change.
  function listChanges(saved) {
    const changes = new Map();
    const add = (path, value) => changes.set(JSON.stringify(path), JSON.stringify(value));
    for (const part of ["cells", "replaced"]) {
      for (const [key, row] of Object.entries(saved[part] ?? {})) {
        for (const [column, texts] of Object.entries(row)) add([part, key, column], texts);
      }
    }
    for (const [key, reason] of Object.entries(saved.excluded)) add(["excluded", key], reason);
    for (const key of saved.included) add(["included", key], true);
    if (Object.keys(saved.fields).length) add(["fields"], saved.fields);
    return changes;
  }

  function replaceChanges(saved, changes) {
    const input = { ...saved, cells: dictionary(), replaced: dictionary(), excluded: dictionary(), included: [], fields: {} };
    for (const [path, json] of changes) {
      const [part, key, column] = JSON.parse(path);
      const value = JSON.parse(json);
      if (part === "fields") input.fields = value;
      else if (part === "included") input.included.push(key);
      else if (part === "excluded") input.excluded[key] = value;
      else input[part][key] = { ...input[part][key], [column]: value };
    }
    return input;
  }

  function listDifferences(left, right) {
    return [...new Set([...left.keys(), ...right.keys()])].filter((path) => left.get(path) !== right.get(path));
  }

  // Changes mean the same only if they were made to the same values, and typed in the same formats.
  const haveSameOrigin = (left, right) => ["ti_id", "digest", "locale", "zone"].every((name) => left[name] === right[name]);

  // Apply what this tab has changed since *base* to the stored input, which other tabs also change.
  function merge(base, saved, stored) {
    const [baseChanges, ownChanges, storedChanges] = [base, saved, stored].map(listChanges);
    if (!listDifferences(baseChanges, storedChanges).length) return { saved, isLossy: false };
    const editedPaths = listDifferences(baseChanges, ownChanges);
    if (!editedPaths.length) return { saved: stored, isLossy: false };
    if (!haveSameOrigin(saved, stored)) return { saved, isLossy: true };
    let isLossy = false;
    for (const path of editedPaths) {
      isLossy ||= ![baseChanges.get(path), ownChanges.get(path), undefined].includes(storedChanges.get(path));
      if (ownChanges.has(path)) storedChanges.set(path, ownChanges.get(path));
      else storedChanges.delete(path);
    }
    return { saved: replaceChanges(saved, storedChanges), isLossy };
  }

  function write(saved, isLossy) {
    const key = saved.owner + SCOPE;
    try {
      if (!listChanges(saved).size) localStorage.removeItem(key);
      else localStorage.setItem(key, JSON.stringify({ saved, isLossy, expires: Date.now() + LIFETIME_MS }));
    } catch (error) {
      localStorage.removeItem(key); // The storage is full, and an outdated copy must not be restored.
      throw error;
    }
  }

  // Earlier releases stored without the scope. The ID of the attempt shows that the copy is this deployment's.
  function adoptUnscopedCopy({ owner, ti_id: attempt }) {
    const entry = SCOPE && read(owner);
    if (entry?.saved?.ti_id !== attempt) return;
    localStorage.removeItem(owner);
    write(entry.saved, entry.isLossy);
  }

  // The base is the unsent input that this tab showed last.
  const readBase = (owner) => JSON.parse(sessionStorage.getItem(BASE + owner + SCOPE));
  const writeBase = (saved) => sessionStorage.setItem(BASE + saved.owner + SCOPE, JSON.stringify(saved));

  function reportOtherTabs(saved) {
    const entry = read(saved.owner + SCOPE);
    const storedChanges = entry ? listChanges(entry.saved) : new Map();
    document.querySelector("#other-tab").hidden = !listDifferences(listChanges(saved), storedChanges).length;
    document.querySelector("#replaced-changes").hidden = !entry?.isLossy;
  }

  // A value of null stands for a secret that was entered, but is not stored.
  const hasSecrets = (saved) => [saved.fields, ...Object.values(saved.cells)].flatMap(Object.values).includes(null);

  // The attribute data-kept tells handoff.js that leaving the page loses nothing.
  function store(form, saved) {
    delete form.dataset.kept;
    const entry = read(saved.owner + SCOPE);
    const merged = entry ? merge(readBase(saved.owner) ?? entry.saved, saved, entry.saved) : { saved };
    write(merged.saved, Boolean(merged.isLossy || entry?.isLossy));
    writeBase(saved);
    if (!hasSecrets(saved)) form.dataset.kept = "";
    reportOtherTabs(saved);
  }

  // Only the server can tell whether a name is sensitive, and it has checked the names that it rendered.
  function hasNewJsonNames({ value, defaultValue = value }) {
    const names = /^\s*[{[]/.test(value) ? value.match(/"[^"]+"\s*:/g) : null;
    return Boolean(names?.some((name) => !defaultValue.includes(name)));
  }

  function record(form, { saved, keys, columns, reasons, initialReasons, secrets }, control) {
    const mayBeSecret = secrets.includes(control.name) || (control.name !== "comment" && hasNewJsonNames(control));
    // A partly entered date is kept as empty. Chromium reports no input when its last part is deleted.
    const entered = control.validity.badInput ? [""] : new FormData(form).getAll(control.name);
    const texts = mayBeSecret ? null : entered;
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
    } else if (["field", "comment", "option"].includes(kind)) {
      saved.fields[control.name] = texts;
    } else {
      return;
    }
    store(form, saved);
  }

  // Submitting before the page has finished loading replaces it in the history, so Back still leads away.
  function restore(form, saved, answer) {
    const offer = document.querySelector("#restore-offer");
    writeBase(saved);
    form.elements.saved.value = JSON.stringify(saved);
    offer.hidden = false;
    // Using the page without these changes would overwrite them.
    const blocked = [answer, ...document.querySelectorAll("[form=answer]")];
    for (const element of blocked) element.inert = true;
    form.addEventListener("reset", () => {
      localStorage.removeItem(saved.owner + SCOPE);
      writeBase(replaceChanges(saved, new Map()));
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
    adoptUnscopedCopy(saved);
    const restoring = document.querySelector("#restore");
    const earlier = read(saved.owner + SCOPE)?.saved;
    form.addEventListener("input", ({ target }) => record(form, page, target));
    addEventListener("submit", numberSubmission);
    addEventListener("storage", ({ key }) => key === saved.owner + SCOPE && reportOtherTabs(saved));
    document.querySelector("#other-tab button").addEventListener("click", () => reopen(form));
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
