// Fetch downloads, so that an error never replaces the page or the Airflow UI around it.
(() => {
  "use strict";
  const failure = Object.assign(document.createElement("p"), { className: "notice bad", role: "alert", tabIndex: -1 });

  async function readReason(response) {
    const text = await response.text();
    if (response.headers.get("content-type")?.includes("json")) return JSON.parse(text).detail;
    const page = new DOMParser().parseFromString(text, "text/html");
    return page.querySelector("[role=alert]")?.textContent ?? "Reload the page and try again.";
  }

  async function save(response) {
    const disposition = response.headers.get("content-disposition");
    if (!response.ok || !disposition) throw new Error(await readReason(response));
    const encodedName = /filename\*=UTF-8''([^;]+)/i.exec(disposition);
    const name = encodedName ? decodeURIComponent(encodedName[1]) : /filename="(.*?)"/.exec(disposition)[1];
    const href = URL.createObjectURL(await response.blob());
    // The frame of older Airflow versions blocks downloads, so the link belongs to the surrounding page.
    Object.assign(parent.document.createElement("a"), { href, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(href), 60_000);
  }

  async function download(control, url, options) {
    if (control.ariaBusy) return;
    control.ariaBusy = "true";
    failure.remove();
    try {
      await save(await fetch(url, options));
    } catch (error) {
      failure.textContent = `The download failed. ${error.message}`;
      document.querySelector("h1").before(failure);
      failure.focus();
    } finally {
      control.ariaBusy = null;
    }
  }

  addEventListener("click", (event) => {
    const link = event.target.closest("a[data-download]");
    if (!link) return;
    event.preventDefault();
    download(link, link.href);
  });

  addEventListener("submit", (event) => {
    const { submitter, target: form } = event;
    if (event.defaultPrevented || !submitter?.matches("[data-download]")) return;
    event.preventDefault();
    const action = submitter.hasAttribute("formaction") ? submitter.formAction : form.action;
    const fields = new URLSearchParams(new FormData(form, submitter));
    if (form.method === "post") download(submitter, action, { method: "POST", body: fields });
    else download(submitter, `${action}?${fields}`);
  });
})();
