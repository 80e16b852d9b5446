// Upload a file as soon as it is chosen or dropped, so that the form itself sends only its value.
(() => {
  "use strict";
  const form = document.querySelector("form[data-uploads]");
  const page = JSON.parse(form.dataset.uploads);
  const create = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const createButton = (textContent, onclick) => create("button", { type: "button", className: "link", textContent, onclick });
  const createHeldNote = (name) => create("strong", { className: "held", role: "alert", textContent: `Your answer was not sent, because \u201c${name}\u201d is not ready. ` });
  let latestInput = null;

  function readReason({ status, responseText }) {
    if (status === 0) return "Airflow cannot be reached. Choose the file again.";
    try {
      return String(JSON.parse(responseText).detail);
    } catch {
      const alert = new DOMParser().parseFromString(responseText, "text/html").querySelector("[role=alert]");
      if (alert) return alert.textContent;
      return status === 413 ? "A proxy in front of Airflow does not allow a file of this size." : `The upload failed with status ${status}.`;
    }
  }

  function removeFromNotice(id) {
    const notice = document.querySelector("#notice");
    const links = notice?.querySelectorAll(`a[href="#${id}"]`) ?? [];
    links.forEach((link) => (link.closest("li") ?? link).remove());
    if (!links.length || notice.querySelector("li")) return;
    notice.querySelectorAll(":scope > p:first-child, ul").forEach((part) => part.remove());
    if (!notice.firstElementChild) notice.remove();
  }

  // The server renders the page for the current input. Its files replace those of this one.
  async function showChosenFiles() {
    const selectors = [".pane", "section.files[aria-label=Files]"];
    const parts = selectors.map((selector) => document.querySelector(selector));
    if (!parts.some(Boolean)) return;
    for (const part of parts) part?.style.setProperty("visibility", "hidden");
    const body = latestInput = new URLSearchParams([...new FormData(form), ["go", "back"]]);
    const html = await fetch(page.action, { method: "POST", body }).then((reply) => reply.text()).catch(() => "");
    if (body !== latestInput) return;
    const next = new DOMParser().parseFromString(html, "text/html");
    for (const part of parts) part?.style.removeProperty("visibility");
    if (!next.querySelector("form[data-uploads]")) {
      const textContent = "These may not be the files that you have chosen. Reload the page to see those.";
      return parts.find(Boolean).prepend(create("p", { className: "error", role: "alert", textContent }));
    }
    const nextParts = selectors.map((selector) => next.querySelector(selector));
    // If a file has moved between the pane and the list, it takes the place that this page has.
    const moved = nextParts.filter((part, index) => part && !parts[index]);
    parts.forEach((part, index) => {
      part?.replaceChildren(...nextParts[index]?.childNodes ?? [], ...moved.splice(0).flatMap((other) => [...other.childNodes]));
    });
  }

  function enhance(box) {
    const [stored, picker] = ["hidden", "file"].map((type) => box.querySelector(`[type=${type}]`));
    const chosen = box.querySelector(".chosen");
    // While it has content, the field does not have the file that the user has chosen last.
    const obstacle = create("p", { className: "obstacle", tabIndex: -1 });
    const announcement = create("span", { className: "visually-hidden", role: "status" });
    let running = null;
    // A file that was not stored because of an outage.
    let postponed = null;
    // The button of an answer that is sent as soon as that file is stored.
    let waitingButton = null;
    box.append(create("span", { className: "soft drop-hint", textContent: "or drop a file here" }), obstacle, announcement);
    picker.removeAttribute("name");

    function reset() {
      running?.abort();
      postponed = waitingButton = null;
      obstacle.replaceChildren();
    }

    function refuse(reason) {
      const label = stored.value ? "Keep the earlier file" : "Dismiss";
      const dismiss = createButton(label, () => { reset(); picker.focus(); });
      const notes = waitingButton ? [createHeldNote(obstacle.dataset.name)] : obstacle.querySelectorAll(".held");
      waitingButton = null;
      obstacle.replaceChildren(...notes, create("span", { className: "error", role: "alert", textContent: reason }), " ", dismiss);
    }

    function accept(text) {
      const button = waitingButton;
      reset();
      const { name, sha256 } = JSON.parse(text);
      announcement.textContent = `${name} is ready to be sent.`;
      const link = create("a", { href: `${page.url}&sha256=${sha256}`, target: "_blank", textContent: name });
      chosen.querySelector("bdi").replaceChildren(link, " is ready to be sent.");
      chosen.hidden = false;
      const field = box.closest(".field");
      field.classList.remove("invalid");
      field.querySelectorAll(".error").forEach((error) => error.remove());
      picker.removeAttribute("aria-invalid");
      removeFromNotice(picker.id);
      stored.value = text;
      const remove = chosen.querySelector("input");
      if (remove) remove.checked = false;
      for (const input of [stored, remove]) input?.dispatchEvent(new Event("input", { bubbles: true }));
      if (button) form.requestSubmit(button);
      // Another file can still hold the answer back.
      if (!form.closest("[inert]")) showChosenFiles();
    }

    function upload(files, button = null) {
      const [file] = files;
      if (!file) return;
      reset();
      waitingButton = button;
      obstacle.dataset.name = file.name;
      if (files.length > 1) return refuse("This field takes one file.");
      if (file.size > Number(box.dataset.maxBytes)) return refuse(`\u201c${file.name}\u201d was not uploaded, because ${box.dataset.sizeProblem}.`);
      const url = new URL(page.url, location.href);
      url.searchParams.set("field", page.fields[stored.name]);
      url.searchParams.set("name", file.name);
      const bar = create("progress", { max: file.size, value: 0, ariaLabel: "Upload" });
      obstacle.append("Uploading ", create("bdi", { textContent: file.name }), button ? ". Your answer is sent when it has finished. " : ". You can answer when it has finished. ", createButton("Cancel", reset), bar);
      // Unlike fetch, this reports its progress in every browser.
      const call = running = new XMLHttpRequest();
      call.upload.onprogress = ({ loaded }) => { bar.value = loaded; };
      call.onload = call.onerror = () => {
        if (call.status === 200 && call.getResponseHeader("content-type") === "application/json") accept(call.responseText);
        else refuse(readReason(call));
        if (call.status === 503) postponed = file;
      };
      call.open("POST", url);
      call.setRequestHeader("content-type", "application/octet-stream");
      if (form.elements.token) call.setRequestHeader("handoff-link", form.elements.token.value);
      if (button) call.setRequestHeader("handoff-answering", "true");
      call.send(file);
    }

    // Trying again also tells the server that this user wants to answer, so that no timeout overrules them.
    obstacle.addEventListener("answerheld", ({ detail: button }) => {
      if (postponed) upload([postponed], button);
      if (!waitingButton && !obstacle.querySelector(".held")) obstacle.prepend(createHeldNote(obstacle.dataset.name));
    });
    // The user has not confirmed what they enter in the meantime.
    form.addEventListener("input", () => {
      if (waitingButton) obstacle.prepend(createHeldNote(obstacle.dataset.name));
      waitingButton = null;
    });
    chosen.addEventListener("change", showChosenFiles);
    picker.addEventListener("change", () => {
      upload([...picker.files]);
      picker.value = "";
    });
    box.addEventListener("dragenter", () => box.classList.add("dragged-over"));
    box.addEventListener("dragleave", ({ relatedTarget }) => box.classList.toggle("dragged-over", box.contains(relatedTarget)));
    box.addEventListener("drop", (event) => {
      event.preventDefault();
      box.classList.remove("dragged-over");
      upload([...event.dataTransfer.files]);
    });
  }

  // This comes before the listeners that lock the page. A rejection needs no file.
  function holdAnswer(event) {
    const obstacle = form.querySelector(".obstacle:not(:empty)");
    if (!obstacle || event.target !== form || event.submitter?.formNoValidate) return;
    event.preventDefault();
    event.stopImmediatePropagation();
    obstacle.dispatchEvent(new CustomEvent("answerheld", { detail: event.submitter }));
    obstacle.focus();
  }

  // The browser would leave the page for a file that is dropped beside its field.
  function keepPage(event) {
    if (event.dataTransfer.types.includes("Files")) event.preventDefault();
  }

  form.enctype = "application/x-www-form-urlencoded";
  form.setAttribute("action", page.action);
  form.querySelectorAll(".upload").forEach(enhance);
  addEventListener("submit", holdAnswer, { capture: true });
  addEventListener("dragover", keepPage);
  addEventListener("drop", keepPage);
})();
