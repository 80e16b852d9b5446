// Upload a file as soon as it is chosen or dropped, so that the form itself sends only its value.
(() => {
  "use strict";
  const form = document.querySelector("form[data-uploads]");
  const page = JSON.parse(form.dataset.uploads);
  const create = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const createButton = (textContent, onclick) => create("button", { type: "button", className: "link", textContent, onclick });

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

  function enhance(box) {
    const [stored, picker] = ["hidden", "file"].map((type) => box.querySelector(`[type=${type}]`));
    const chosen = box.querySelector(".chosen");
    // While it has content, the field does not have the file that the user has chosen last.
    const obstacle = create("p", { className: "obstacle", tabIndex: -1 });
    const announcement = create("span", { className: "visually-hidden", role: "status" });
    let running = null;
    box.append(create("span", { className: "soft drop-hint", textContent: "or drop a file here" }), obstacle, announcement);
    picker.removeAttribute("name");

    function reset() {
      running?.abort();
      obstacle.replaceChildren();
    }

    function refuse(reason) {
      const label = stored.value ? "Keep the earlier file" : "Dismiss";
      const dismiss = createButton(label, () => { reset(); picker.focus(); });
      obstacle.replaceChildren(create("span", { className: "error", role: "alert", textContent: reason }), " ", dismiss);
    }

    function accept(text) {
      reset();
      const { name } = JSON.parse(text);
      chosen.querySelector("bdi").textContent = announcement.textContent = `${name} is ready to be sent.`;
      chosen.hidden = false;
      const field = box.closest(".field");
      field.classList.remove("invalid");
      field.querySelectorAll(".error").forEach((error) => error.remove());
      picker.removeAttribute("aria-invalid");
      stored.value = text;
      const remove = chosen.querySelector("input");
      if (remove) remove.checked = false;
      for (const input of [stored, remove]) input?.dispatchEvent(new Event("input", { bubbles: true }));
    }

    function upload(files) {
      const [file] = files;
      if (!file) return;
      reset();
      if (files.length > 1) return refuse("This field takes one file.");
      if (file.size > Number(box.dataset.maxBytes)) return refuse(`\u201c${file.name}\u201d was not uploaded, because ${box.dataset.sizeProblem}.`);
      const url = new URL(page.url, location.href);
      url.searchParams.set("field", page.fields[stored.name]);
      url.searchParams.set("name", file.name);
      const bar = create("progress", { max: file.size, value: 0, ariaLabel: "Upload" });
      obstacle.append("Uploading ", create("bdi", { textContent: file.name }), ". You can answer when it has finished. ", createButton("Cancel", reset), bar);
      // Unlike fetch, this reports its progress in every browser.
      const call = running = new XMLHttpRequest();
      call.upload.onprogress = ({ loaded }) => { bar.value = loaded; };
      call.onload = call.onerror = () => {
        if (call.status === 200 && call.getResponseHeader("content-type") === "application/json") accept(call.responseText);
        else refuse(readReason(call));
      };
      call.open("POST", url);
      call.setRequestHeader("content-type", "application/octet-stream");
      if (form.elements.token) call.setRequestHeader("handoff-link", form.elements.token.value);
      call.send(file);
    }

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
