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
  const mayLeave = () => !hasInput() && !hasSelection() && !isSubmitting() && !document.hidden;

  // Open the user's next request of the run that they have just answered, or link to it.
  function followRun(element) {
    const text = element.querySelector("[data-waiting]");
    poll(async () => {
      const response = await fetchUpdate(element.dataset.progress);
      if (!response.ok) return true;
      const { next, ending, taken } = await response.json();
      const status = ending ?? taken ?? "";
      if (text.textContent !== status) text.textContent = status;
      if (!next) return Boolean(ending);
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

  // Load the page again once the request has another status.
  function watchStatus(url) {
    const readStatus = (page) => page.querySelector("[data-status]")?.dataset.status;
    if (!readStatus(document)) return;
    poll(async () => {
      const response = await fetchUpdate(url, { "Handoff-Poll": "1" });
      if (!response.ok) return true;
      if (readStatus(await parsePage(response)) === readStatus(document) || "reloading" in root.dataset) return false;
      if (mayLeave()) location.replace(url);
      else root.classList.add("stale");
      return true;
    }, 2 * MIN_DELAY_MS);
  }

  // Say when the request closes or changes. The form stays as it is, so that the user can still copy from it.
  function watchRequest(notice) {
    const text = notice.querySelector("span");
    const link = notice.querySelector("a");
    const keepPageOpen = () => { link.target = "_blank"; };
    if (document.querySelector("#answer[data-unsent], #unsent") || document.querySelector("#comment")?.value) keepPageOpen();
    addEventListener("input", keepPageOpen, { once: true });
    poll(async () => {
      const response = await fetchUpdate(notice.dataset.url);
      if (!response.ok) return true;
      const change = await response.json();
      if (isSubmitting()) return false; // The change may be the user's own answer.
      if (text.textContent !== change.text) text.textContent = change.text;
      notice.hidden = !change.text;
      return change.is_final;
    }, MAX_DELAY_MS, ["input", "pointerdown", "scroll"]);
  }

  // A link's page may be the response to a POST, which must not be sent again.
  function buildOwnUrl() {
    const url = new URL(location.href);
    url.hash = "";
    if (history.state?.token) url.searchParams.set("token", history.state.token);
    if (confirmation) url.searchParams.set("sent", confirmation);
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
    if (document.querySelector("[data-refresh]")) watchStatus(buildOwnUrl());
    const unconfirmed = document.querySelector("[data-state-url]");
    if (unconfirmed) watchStatus(unconfirmed.dataset.stateUrl);
  });
})();
