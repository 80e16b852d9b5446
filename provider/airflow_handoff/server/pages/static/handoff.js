// Progressive enhancements. Every page also works without JavaScript.
(() => {
  "use strict";
  const root = document.documentElement;
  const all = (selector) => [...document.querySelectorAll(selector)];
  const embedded = window.parent !== window;
  // Browsers can block cookies and storage, in which case accessing them throws.
  const attempt = (action) => {
    try { return action(); } catch { return null; }
  };

  // The server formats all times. Return whether it has just learned of a different time zone.
  function storeZone() {
    const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
    const cookie = `handoff-zone=${zone}`;
    const stored = () => document.cookie.split("; ").includes(cookie);
    if (!zone || stored()) return false;
    document.cookie = `${cookie}; Path=${root.dataset.home}; Max-Age=31536000; SameSite=Lax`;
    return stored() && zone !== root.dataset.zone;
  }

  // A link's token is a credential, so it moves from the URL to the tab's state, where a reload finds it.
  function cleanUrl() {
    const url = new URL(location.href);
    let token = url.searchParams.get("token");
    if (token) {
      attempt(() => sessionStorage.setItem("handoff-token", token));
    } else if ("link" in root.dataset) {
      token = history.state?.token ?? attempt(() => sessionStorage.getItem("handoff-token"));
      if (token && "reloadable" in root.dataset) {
        url.searchParams.set("token", token);
        location.replace(url);
        return;
      }
    }
    for (const name of ["token", "sent", "results", "rest"]) {
      if (url.searchParams.has(name)) url.searchParams.delete(name);
    }
    history.replaceState({ token }, "", url);
  }

  function followAirflowTheme() {
    if (!embedded) {
      root.dataset.theme = localStorage.getItem("theme") ?? "";
      return;
    }
    const outer = parent.document.documentElement;
    const update = () => { root.dataset.theme = outer.classList.contains("dark") ? "dark" : "light"; };
    new MutationObserver(update).observe(outer, { attributeFilter: ["class"] });
    update();
  }

  // Links that leave Handoff belong to the surrounding Airflow UI, not to its plugin frame.
  function openOutsideFrame(event) {
    const link = event.target.closest("a[href]");
    if (!link) return;
    const staysInside = !link.target && link.href.startsWith(`${location.origin}${root.dataset.home}/`);
    if (staysInside) return;
    event.preventDefault();
    const { href, target, rel } = link;
    Object.assign(parent.document.createElement("a"), { href, target, rel }).click();
  }

  // Airflow loads the icon of its menu only once.
  function refreshBadge() {
    for (const icon of parent.document.querySelectorAll(`img[src^="${root.dataset.home}/badge.svg"]`)) {
      icon.src = `${root.dataset.home}/badge.svg?fresh=${Date.now()}`;
    }
  }

  // If a page loads between the clicks of a double click, the second one hits whatever is there now.
  function ignoreStrayClick(event) {
    if (event.detail > 1 && !event.target.closest(".paging")) event.preventDefault();
  }

  // Safari ends a composition before it reports the Enter that confirms it, which has only this key code.
  function isPlainEnter(event) {
    return event.key === "Enter" && !event.isComposing && event.keyCode !== 229;
  }

  // The first button of the form would search instead.
  function pressOwnButton(event) {
    const button = event.target.matches("input") && event.target.closest(".action")?.querySelector("button");
    if (!isPlainEnter(event) || !button) return;
    event.preventDefault();
    button.click();
  }

  function countDown(element) {
    const end = Date.now() + Number(element.dataset.delay) * 1000;
    const timer = setInterval(() => {
      const left = Math.ceil((end - Date.now()) / 1000);
      element.textContent = left === 1 ? "1 second" : `${left} seconds`;
      if (left > 0) return;
      clearInterval(timer);
      // Removing the message would move the buttons while the user is aiming at one.
      element.parentElement.classList.add("elapsed");
    }, 1000);
  }

  // The next button of the form would apply a filter that the user has dismissed.
  function resetDismissedFilter({ target: menu, newState }) {
    if (newState !== "closed" || !menu.matches(".filter-menu")) return;
    for (const input of menu.querySelectorAll("input")) input.value = input.defaultValue;
    for (const select of menu.querySelectorAll("select")) {
      select.selectedIndex = Math.max(0, [...select.options].findIndex((option) => option.defaultSelected));
    }
  }

  // A long line of text is shown in a text area, but Enter acts as in an input.
  function keepSingleLine(event) {
    if (isPlainEnter(event) && event.target.matches("[data-single-line]")) event.preventDefault();
  }

  // Mark edited cells, move down on Enter, and warn before changes are lost that unsent.js could not keep.
  function watchChanges(form) {
    let unsent = "unsent" in form.dataset;
    let submitted = false;
    const isAtRisk = () => (unsent || Boolean(form.elements.comment?.value)) && !("kept" in form.dataset);
    form.addEventListener("input", ({ target }) => {
      const cell = target.closest(".grid td");
      if (cell || target.name.startsWith("field-")) unsent = true;
      if (!cell) return;
      if (!cell.matches(".remove")) cell.classList.add("marked");
      else if (form.elements.draft) cell.parentElement.classList.toggle("excluded", target.checked);
      const note = form.querySelector("[data-pending]");
      if (note) note.textContent = "Your changes are not sent yet.";
      for (const hint of all("[data-if-unsent], [data-if-edited]")) hint.hidden = false;
    });
    form.addEventListener("keydown", (event) => {
      const cell = event.target.matches("input, [data-single-line]") && event.target.closest(".grid td");
      if (!isPlainEnter(event) || !cell) return;
      event.preventDefault();
      const direction = event.shiftKey ? "previousElementSibling" : "nextElementSibling";
      // An excluded row hides its controls.
      for (let row = cell.parentElement[direction]; row && document.activeElement === event.target; row = row[direction]) {
        row.cells[cell.cellIndex].querySelector("input, select, textarea")?.focus();
      }
    });
    addEventListener("submit", (event) => { submitted = !event.defaultPrevented; });
    const warn = (event) => {
      if (isAtRisk() && !submitted && !("reloading" in root.dataset)) event.preventDefault();
      submitted = false;
    };
    addEventListener("beforeunload", warn);
    if (!embedded) return;

    // Airflow's frame cannot show that warning, and its menu replaces the frame without unloading a page.
    const confirmLeaving = (event) => {
      const link = event.target.closest("a[href]:not([href^='#'], [target=_blank], [download], [data-download])");
      // The Requests menu item keeps the frame.
      if (!isAtRisk() || !link || link.pathname.endsWith("/plugin/handoff") || event.ctrlKey || event.metaKey) return;
      submitted = parent.confirm("Leave this page? Your changes are not sent yet, and will be lost.");
      if (submitted) return;
      event.preventDefault();
      event.stopPropagation();
    };
    addEventListener("click", confirmLeaving, true);
    attempt(() => {
      const listening = new AbortController();
      parent.addEventListener("click", confirmLeaving, { capture: true, signal: listening.signal });
      parent.addEventListener("beforeunload", warn, { signal: listening.signal });
      addEventListener("pagehide", () => listening.abort());
    });
  }

  // Without storage, the Back button discards changes. Airflow's frame cannot warn before, so say it afterwards.
  function warnAfterGoingBack() {
    const control = document.querySelector("#answer[data-draft] :is([name^=field-], .grid td [name])");
    if (!control || "kept" in control.form.dataset) return;
    if (performance.getEntriesByType("navigation")[0]?.type !== "back_forward") return;
    const notice = Object.assign(document.createElement("p"), {
      className: "notice warning",
      role: "alert",
      tabIndex: -1,
      textContent: "The browser reloaded this page. If you had unsent changes, enter them again before you answer.",
    });
    document.querySelector(".messages").prepend(notice);
    history.scrollRestoration = "manual";
    notice.focus();
  }

  // The height of the button bar depends on its text. The browser must scroll a focused control above it.
  function reserveSpace(bar) {
    new ResizeObserver(() => { root.style.scrollPaddingBottom = `calc(${bar.offsetHeight}px + 2.5rem)`; }).observe(bar);
  }

  function enableSelectAll(toggle) {
    const boxes = all("input[name=request]:enabled");
    toggle.closest("label").hidden = false;
    toggle.form.addEventListener("change", (event) => {
      if (event.target === toggle) for (const box of boxes) box.checked = toggle.checked;
      const count = boxes.filter((box) => box.checked).length;
      toggle.indeterminate = count > 0 && count < boxes.length;
      toggle.form.querySelector("[data-count]").textContent = `Apply to ${count} selected`;
    });
  }

  // Each value names a question, so a request that has changed is not selected again.
  function keepSelection(form) {
    const key = `handoff-selection:${root.dataset.home}:${form.dataset.owner}`;
    const boxes = [...form.querySelectorAll("[name=request]:enabled")];
    if ("applied" in form.dataset) sessionStorage.removeItem(key);
    const kept = JSON.parse(sessionStorage.getItem(key));
    const selected = boxes.filter((box) => kept?.values.includes(box.value));
    for (const box of selected) box.checked = true;
    if (selected.length) form.elements.comment.value = kept.comment;
    const store = () => {
      const values = boxes.filter((box) => box.checked).map((box) => box.value);
      attempt(() => sessionStorage.setItem(key, JSON.stringify({ values, comment: form.elements.comment.value })));
    };
    for (const type of ["input", "change"]) form.addEventListener(type, store);
    if (selected.length) form.dispatchEvent(new Event("change"));
  }

  function enhanceList(toggle) {
    enableSelectAll(toggle);
    attempt(() => keepSelection(toggle.form));
  }

  // Each arrow key changes a closed list at once, so a keyboard user confirms the choice with Enter.
  function submitOnChoice(select) {
    const initialValue = select.value;
    let isBrowsing = false;
    select.addEventListener("keydown", (event) => {
      isBrowsing = !["Enter", " "].includes(event.key);
      if (event.key !== "Enter" || select.value === initialValue) return;
      event.preventDefault();
      select.form.requestSubmit();
    });
    select.addEventListener("pointerdown", () => { isBrowsing = false; });
    select.addEventListener("change", () => isBrowsing || select.form.requestSubmit());
  }

  // The button of _enter_guard.html sends nothing, but its submit event would lock the page.
  function ignoreEnterGuard(event) {
    if (event.target.matches("[formmethod=dialog]")) event.preventDefault();
  }

  if (attempt(storeZone) && "reloadable" in root.dataset) {
    root.dataset.reloading = "";
    location.reload();
    return;
  }
  cleanUrl();
  attempt(followAirflowTheme);
  root.classList.toggle("embedded", embedded);
  if (embedded) addEventListener("click", openOutsideFrame);
  addEventListener("click", ignoreStrayClick, { capture: true, once: true });
  // Until the page is complete, nothing would store an edit, and a form would lack its last controls.
  root.inert = true;
  addEventListener("click", ignoreEnterGuard);
  addEventListener("keydown", pressOwnButton);
  addEventListener("keydown", keepSingleLine);
  addEventListener("beforetoggle", resetDismissedFilter, { capture: true });
  addEventListener("handoff-list", () => {
    all("[data-all]").forEach(enhanceList);
    if (embedded) attempt(refreshBadge);
  });
  addEventListener("DOMContentLoaded", () => {
    root.inert = "reloading" in root.dataset;
    all("[data-delay]").forEach(countDown);
    all(".actions.sticky").forEach(reserveSpace);
    all("#answer").forEach(watchChanges);
    all("[data-all]").forEach(enhanceList);
    all("[data-submit]").forEach(submitOnChoice);
    // Browsers ignore autofocus in a frame that already has the focus.
    const first = document.querySelector("tr[autofocus][id] :is(input, select, textarea), #notice") ?? document.querySelector("#previous");
    (first ?? document.querySelector("[autofocus]:not([popover] *)"))?.focus();
    if (embedded) warnAfterGoingBack();
    if (embedded && document.querySelector("main.inbox, [data-sent-draft]")) attempt(refreshBadge);
  });
})();
