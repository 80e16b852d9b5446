// Keep a page current while the user waits. Polling slows down, pauses in a hidden tab, and ends.
(() => {
  "use strict";
  const MIN_DELAY_MS = 1000;
  const MAX_DELAY_MS = 15 * 1000;
  const LIFETIME_MS = 10 * 60 * 1000;
  const root = document.documentElement;
  // handoff.js removes the confirmation of an answer from the URL.
  const confirmation = new URL(location.href).searchParams.get("sent");
  let hasTyped = false;
  // Some browsers cancel a poll as soon as a navigation starts.
  let isLeaving = false;
  // A finger does not hover, so it may be aiming at any row.
  let usesTouch = matchMedia("(pointer: coarse)").matches;
  // The row under the pointer. It loses :hover for a moment whenever replaceList() puts it back.
  let pointedRow = null;

  // Call *check* until it returns true. The time starts again when the user returns to the page, and at each of the *activities*.
  function poll(check, firstDelay = MIN_DELAY_MS, activities = []) {
    let startedAt = Date.now();
    let timer = null;
    let isChecking = false;
    let isDone = false;
    const schedule = () => {
      clearTimeout(timer);
      const elapsed = Date.now() - startedAt;
      if (isDone || document.hidden) return;
      root.classList.toggle("stale", elapsed > LIFETIME_MS);
      if (elapsed <= LIFETIME_MS) timer = setTimeout(run, Math.max(firstDelay, Math.min(elapsed / 5, MAX_DELAY_MS)));
    };
    const run = async () => {
      if (isChecking || isDone) return;
      isChecking = true;
      isLeaving = false;
      try {
        isDone = await check();
        document.querySelector("#offline").hidden = true;
      } catch (error) {
        document.querySelector("#offline").hidden = isLeaving;
        console.warn("This page could not be updated.", error);
      }
      isChecking = false;
      schedule();
    };
    document.addEventListener("visibilitychange", () => {
      clearTimeout(timer);
      if (document.hidden) return;
      startedAt = Date.now();
      run();
    });
    const extendLifetime = () => {
      const hasStopped = Date.now() - startedAt > LIFETIME_MS;
      startedAt = Date.now();
      if (hasStopped) run();
    };
    for (const type of activities) addEventListener(type, extendLifetime, { capture: true, passive: true });
    schedule();
  }

  // A redirect means that the login has expired, which ends the polling.
  async function fetchUpdate(url, headers = {}) {
    const response = await fetch(url, { headers, redirect: "manual", signal: AbortSignal.timeout(60 * 1000) });
    if (response.status >= 500 || response.status === 429) throw new Error(`HTTP ${response.status}`);
    root.classList.toggle("stale", !response.ok);
    return response;
  }

  const parsePage = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");

  const hasSelection = () => Boolean(document.querySelector("[name=request]:checked")) || !getSelection().isCollapsed;
  const isSubmitting = () => Boolean(document.querySelector("main[inert], [data-retry]"));
  const hasInput = () => hasTyped || Boolean(document.querySelector("#unsent"));
  const hasFormInput = () => hasInput() || Boolean(document.querySelector("#comment")?.value)
    || Boolean(document.querySelector("#answer:is([data-unsent], :has([name=confirmed])), :root:not([data-reloadable]) #options :checked"));
  const mayLeave = () => !hasInput() && !hasSelection() && !isSubmitting() && !document.hidden;

  // Open the user's next request of the run that they have just answered, or link to it.
  function followRun(element) {
    const text = element.querySelector("[data-waiting]");
    poll(async () => {
      const response = await fetchUpdate(element.dataset.progress);
      if (!response.ok || !element.isConnected) return true;
      const { next, ending, taken } = await response.json();
      const status = ending ?? taken ?? "";
      if (text.textContent !== status) text.textContent = status;
      if (!next) return ending !== undefined;
      const link = Object.assign(document.createElement("a"), { href: next.url, textContent: next.subject, dir: "auto" });
      text.replaceChildren("Next for you: ", link, ".");
      text.classList.remove("if-current");
      if (!("opens" in element.dataset) || !mayLeave() || document.querySelector(".list tr:hover")) return true;
      const url = new URL(element.dataset.opens, location.href);
      if (confirmation) url.searchParams.set("sent", confirmation);
      root.dataset.reloading = "";
      location.assign(url);
      return true;
    });
  }

  // Replace the list, unless that would move a row that the user may be about to select.
  function replaceList(list, newList) {
    const hasFocus = list.contains(document.activeElement);
    const hasComment = list.querySelector("[name=comment]")?.value;
    if (hasFocus || hasComment || hasSelection() || isSubmitting()) return false;
    const isAimedAt = (row) => usesTouch || row.matches(":hover") || row.dataset.key === pointedRow?.dataset.key;
    const aimedAt = [...list.querySelectorAll("tr[data-key]")].filter(isAimedAt);
    const measureTop = (row) => Math.round(row?.getBoundingClientRect().top);
    const tops = aimedAt.map((row) => [row.dataset.key, measureTop(row)]);
    list.replaceWith(newList);
    if (tops.every(([key, top]) => measureTop(newList.querySelector(`[data-key="${key}"]`)) === top)) return true;
    newList.replaceWith(list);
    return false;
  }

  function watchList(initialList) {
    const offer = document.querySelector("#list-changed");
    let list = initialList;
    let update = null;
    const isEager = "expectsChange" in list.dataset;
    const showUpdate = () => {
      if (!update) return;
      offer.hidden = replaceList(list, update);
      if (!offer.hidden) return;
      // What a receipt says is left is outdated now. Removing it would move the rows.
      const remainders = update.dataset.total === list.dataset.total ? [] : document.querySelectorAll("#remainder, #filled");
      for (const remainder of remainders) remainder.style.visibility = "hidden";
      [list, update] = [update, null];
      document.querySelector(".tabs .badge").textContent = list.dataset.total;
      document.querySelector("#review")?.toggleAttribute("hidden", !list.querySelector(".review"));
      list.dispatchEvent(new Event("handoff-list", { bubbles: true }));
    };
    for (const type of ["pointerout", "change", "focusout"]) addEventListener(type, () => setTimeout(showUpdate, 500));
    poll(async () => {
      const response = await fetchUpdate(list.dataset.url, { "Handoff-List-Version": (update ?? list).dataset.version });
      if (response.status === 200) update = (await parsePage(response)).querySelector("#requests");
      showUpdate();
      return !response.ok;
    }, isEager ? MIN_DELAY_MS : MAX_DELAY_MS);
  }

  const readState = (page) => JSON.parse(page.querySelector("#request-changed")?.dataset.state ?? "null");

  // Show the message of a new page. What concerns the input on this one stays, unless that is outdated.
  function replaceMessage(newPage, keepsLocal) {
    const [box, newBox] = [document, newPage].map((page) => page.querySelector(".messages > [data-message]"));
    const local = keepsLocal && box && box.id !== "taken" ? [...box.querySelectorAll(":scope > [data-local]")] : [];
    if (local.length && (!newBox || (local[0] === box.firstElementChild && box.id === "notice"))) {
      if (newBox && newBox.id !== "notice") newBox.firstElementChild.id = newBox.id;
      box.replaceChildren(...local, ...newBox?.children ?? []);
      return;
    }
    box?.remove();
    if (!newBox) return;
    newBox.append(...local);
    newBox.role = "status";
    newBox.autofocus = false;
    document.querySelector(".messages").prepend(newBox);
  }

  function replaceStatus(newPage) {
    const [first, ...others] = document.querySelectorAll("[data-status]");
    first?.replaceWith(...newPage.querySelectorAll("[data-status]"));
    others.forEach((element) => element.remove());
  }

  // The offer ends the page's message. If there is none in sight, it floats above the page, so that nothing moves.
  function offerVersion(offer, text) {
    const [link, button] = ["a", "button"].map((name) => offer.querySelector(name));
    const box = document.querySelector(".messages > [data-message]:not(#taken, .if-not-sent)");
    const chooseControl = () => {
      link.hidden = Boolean(button) && hasFormInput();
      if (button) button.hidden = !link.hidden;
      if (hasInput()) link.target = "_blank";
    };
    link.href = buildOwnUrl(offer);
    chooseControl();
    addEventListener("input", chooseControl, { once: true });
    offer.querySelector("span").textContent = text;
    offer.className = box?.getBoundingClientRect().bottom > 0 ? box.className : "notice warning progress";
    offer.hidden = false;
    document.querySelector(".follow")?.remove();
  }

  // A user who can answer must not get another question unnoticed. One whose answer stands gets its outcome.
  function mayReplacePage(shown, current) {
    if (!mayLeave() || document.querySelector(".change-answer[open]")) return false;
    if (document.querySelector("#unconfirmed:not([hidden])") && current.form !== "open") return true;
    if (hasFormInput()) return false;
    return !shown.form || shown.question === current.question || (shown.form === "answered" && current.form !== "open");
  }

  // Keep the message and the status as a new page has them. The states come from changes.py.
  function watchRequest(offer) {
    const shown = readState(document);
    let latest = shown;
    if (shown.is_final) return;
    const isEager = shown.is_eager || document.querySelector("#unconfirmed:not([hidden])");
    poll(async () => {
      const response = await fetchUpdate(buildOwnUrl(offer), { "Handoff-Poll": latest.version || "any" });
      if (response.status === 204 || "reloading" in root.dataset) return false;
      const newPage = await parsePage(response);
      if (isSubmitting()) return false; // The change may be the user's own answer.
      const current = readState(newPage);
      if (!current) {
        // The request was deleted, or its link has ended. After an expired login, nothing is known.
        if (response.status) offerVersion(offer, "This page is out of date.");
        return true;
      }
      const isOutdated = current.question !== shown.question || current.layout !== shown.layout;
      if (isOutdated && mayReplacePage(shown, current)) {
        root.dataset.reloading = "";
        location.replace(buildOwnUrl(offer, confirmation));
        return true;
      }
      if (current.words !== latest.words) {
        replaceMessage(newPage, current.question === shown.question);
        replaceStatus(newPage);
      }
      latest = current;
      if (!isOutdated) offer.hidden = true;
      else if (shown.is_pending && !current.is_pending) offerVersion(offer, "This request is no longer waiting for an answer.");
      else if (current.question !== shown.question) offerVersion(offer, "This request has changed since you opened it.");
      else offerVersion(offer, "This page is out of date.");
      return current.is_final;
    }, isEager ? 2 * MIN_DELAY_MS : MAX_DELAY_MS, ["input", "pointerdown", "scroll"]);
  }

  // The page may be the response to a POST, which must not be sent again.
  function buildOwnUrl(offer, sent = null) {
    const url = new URL("reloadable" in root.dataset ? location.href : offer.dataset.url, location.href);
    const token = document.querySelector("#answer [name=token]")?.value ?? history.state?.token;
    url.hash = "";
    if (token) url.searchParams.set("token", token);
    if (sent) url.searchParams.set("sent", sent);
    return url;
  }

  addEventListener("beforeunload", () => { isLeaving = true; });
  addEventListener("pointerover", ({ pointerType, target }) => {
    usesTouch = pointerType === "touch";
    pointedRow = target.closest?.("tr[data-key]");
  });
  root.addEventListener("pointerleave", () => { pointedRow = null; });
  addEventListener("input", ({ target }) => { hasTyped ||= target.type !== "checkbox" || Boolean(target.closest("#answer")); });
  addEventListener("DOMContentLoaded", () => {
    if ("reloading" in root.dataset) return;
    root.classList.add("polls");
    document.querySelectorAll("[data-progress]").forEach(followRun);
    document.querySelectorAll("#requests[data-version]").forEach(watchList);
    document.querySelectorAll("#request-changed").forEach(watchRequest);
  });
})();
