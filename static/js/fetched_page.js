// Keeps a server-rendered page current: it is fetched again, and its elements with an ID and data-fetched are updated in place.
//
// data-topic    the live topics that announce changes; by default, "devices"
// data-every-s  also fetch at this interval, for values that change without an event
// data-source   the data-fetched elements inside come from this address instead, and only while it is visible;
//               it may have a data-every-s of its own
// data-method   a button that calls data-url with data-body; data-post and data-delete are short forms.
//               With data-follows, the page of the job that it starts opens.
// data-here     a link to the same page with another query
//
// These requests have the header X-Fetched, so that a view can leave out what is not updated.
// The window gets the event "fetched" after each update. A page's own script subscribes with `stream`, not with openLive.

import { make, stateChip } from "./dom.js";
import { openLive } from "./live_status.js";
import { morphChildren } from "./morph.js";
import { showTimes } from "./page.js";
import { call, failureWords } from "./rest.js";

const LEAST_WAIT_MS = 500;
const TYPING_PAUSE_MS = 150;
const SHARE = 10; // a page that takes long is fetched less often: about a tenth of the time
const MOST_WAIT_MS = 10_000;
const RETRY_MS = 3000;
const OUTDATED_AFTER_MS = 20_000;
const ANYWAY_S = 60; // some things change without an event

/** @type {(selector: string, root?: ParentNode) => HTMLElement[]} */
const all = (selector, root = document) => [...root.querySelectorAll(selector)].filter((each) => each instanceof HTMLElement);

/** The page, or an element with a source of its own. */
class Source {
  /** @param {HTMLElement | null} holder */
  constructor(holder) {
    this.holder = holder;
    this.waitMs = LEAST_WAIT_MS;
    this.timer = 0;
    this.requestCount = 0;
    this.isWaiting = false;
    /** Since when an update is wanted and has not arrived; 0 if the page is current. */
    this.wantedMs = 0;
    const paced = holder ?? all("[data-every-s]:not([data-source])")[0];
    setInterval(() => document.hidden || this.ask(), 1000 * Number(paced?.dataset.everyS ?? ANYWAY_S));
  }

  get address() {
    const url = new URL(this.holder?.dataset.source ?? "", location.href);
    for (const [name, value] of new URLSearchParams(location.search)) {
      if (!url.searchParams.has(name)) url.searchParams.set(name, value);
    }
    return url.pathname + url.search;
  }

  ask() {
    this.wantedMs ||= Date.now();
    this.timer ||= setTimeout(() => this.fetchAfterAnswer(), this.waitMs);
  }

  /** A new request would discard the answer that a slow server is still preparing. */
  fetchAfterAnswer() {
    this.timer = 0;
    if (this.isWaiting) this.ask();
    else this.fetch();
  }

  async fetch() {
    clearTimeout(this.timer);
    this.timer = 0;
    if (this.holder?.closest("[hidden]")) {
      this.wantedMs = 0;
      return;
    }
    this.wantedMs ||= Date.now();
    const startedMs = performance.now();
    this.requestCount += 1;
    const number = this.requestCount;
    this.isWaiting = true;
    const signal = AbortSignal.timeout(1000 * ANYWAY_S);
    const answer = await fetch(this.address, { headers: { "X-Fetched": "1" }, signal }).catch(() => null);
    const text = answer?.ok ? await answer.text().catch(() => "") : "";
    if (number !== this.requestCount) return;
    this.isWaiting = false;
    if (!this.holder && (answer?.status === 404 || answer?.redirected)) location.reload();
    else if (text && !answer?.redirected) this.show(new DOMParser().parseFromString(text, "text/html"));
    this.waitMs = Math.min(MOST_WAIT_MS, Math.max(LEAST_WAIT_MS, SHARE * (performance.now() - startedMs)));
    if (!answer || answer.status >= 500 || (answer.ok && !text)) this.timer ||= setTimeout(() => this.fetchAfterAnswer(), RETRY_MS);
    else this.wantedMs = this.timer ? Date.now() : 0;
  }

  /** @param {Document} page */
  show(page) {
    if (!this.holder && frameOf(page) !== frameOf(document)) {
      location.reload();
      return;
    }
    showTimes(page);
    for (const wanted of this.holder ? outerParts(page) : pageParts(page)) {
      const element = document.getElementById(wanted.id);
      if (element) morphChildren(element, wanted);
    }
    dispatchEvent(new CustomEvent("fetched", { detail: this.holder }));
  }
}

/** @param {Document} page */
const outerParts = (page) => all("[data-fetched]:not([data-fetched] *)", page);

/** @param {Document} page */
const pageParts = (page) => outerParts(page).filter((part) => !part.closest("[data-source]"));

/**
 * What must be the same in the new page; otherwise all of it is loaded.
 * @param {Document} page
 */
const frameOf = (page) => [...pageParts(page), ...all(".alarms", page)].map(({ id, dataset }) => `${id} ${dataset.alarms}`).join();

const sources = [...(pageParts(document).length ? [null] : []), ...all("[data-source]")].map((holder) => new Source(holder));

/** Update the page soon. */
export function ask() {
  for (const source of sources) source.ask();
}

/** Update the page now. */
export const fetchNow = () => Promise.all(sources.map((source) => source.fetch()));

/** @param {HTMLElement} button */
async function carryOut(button) {
  const { post, delete: gone, method = gone ? "DELETE" : "POST", url = gone ?? post, body = "{}", follows } = button.dataset;
  if (button.ariaBusy === "true") return;
  button.ariaBusy = "true"; // a disabled one loses the keyboard's focus
  const failure = document.getElementById("failure");
  failure?.replaceChildren();
  try {
    const headers = button.dataset.method && method !== "POST" ? { "If-Match": "*" } : {};
    const answer = await call(method, url, method === "DELETE" ? undefined : JSON.parse(body), { headers });
    if (follows !== undefined) location.assign(`/jobs/${answer.id}/`);
    await fetchNow();
  } catch (error) {
    failure?.replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", "failed"), make("span", null, failureWords(error))));
    failure?.scrollIntoView({ block: "nearest" });
  }
  button.ariaBusy = "false";
}

/** @type {Promise<unknown>} */
let followed = Promise.resolve();

/**
 * One after the other: each page's links hold what was chosen before.
 * @param {HTMLElement | SVGAElement} link
 */
function follow(link) {
  followed = followed.then(() => {
    const now = document.querySelector(`[data-names="${CSS.escape(link.dataset.names ?? "")}"]`) ?? link;
    const address = now.getAttribute("href") ?? "";
    history.pushState(null, "", address.includes("#") ? address : address + location.hash);
    return fetchNow();
  });
}

document.addEventListener("click", (event) => {
  const control = event.target instanceof Element && event.target.closest("[data-method], [data-post], [data-delete], a[data-here]");
  if (!(control instanceof HTMLElement || control instanceof SVGAElement)) return;
  if (!(control instanceof HTMLAnchorElement || control instanceof SVGAElement)) carryOut(control);
  else if (!(event.ctrlKey || event.metaKey || event.shiftKey)) {
    event.preventDefault();
    follow(control);
  }
});

// The filters of a list apply as the user types.
for (const form of all("form[data-list-filters]").filter((each) => each instanceof HTMLFormElement)) {
  let typing = 0;
  form.querySelector("button")?.remove();
  form.addEventListener("submit", (event) => event.preventDefault());
  form.addEventListener("input", () => {
    const given = [...new FormData(form)].filter(([, value]) => value).map(([name, value]) => [name, String(value)]);
    history.replaceState(null, "", `?${new URLSearchParams(given)}${location.hash}`);
    clearTimeout(typing);
    typing = setTimeout(fetchNow, TYPING_PAUSE_MS);
  });
}

const topics = (all("[data-topic]")[0]?.dataset.topic ?? "devices").split(" ").filter(Boolean);
const device = all("[data-device]")[0]?.dataset.device;

/** @type {(event: string, data: {device?: unknown}) => void} */
function takeEvent(_event, data) {
  if (!device || !data.device || String(data.device) === device) ask();
}

const fetchParts = () => sources.filter((source) => source.holder).map((source) => source.fetch());

addEventListener("popstate", fetchNow);
addEventListener("tabshown", fetchParts);
addEventListener("alarmschange", () => topics.includes("alarms") && ask()); // every page follows that topic already
document.addEventListener("visibilitychange", () => document.hidden || ask());
fetchParts();

/** The live stream can stay connected while requests for the page fail or take long. */
const outdatedSinceMs = () => sources.find(({ wantedMs }) => wantedMs && Date.now() - wantedMs > OUTDATED_AFTER_MS)?.wantedMs ?? 0;

/** The page's live stream. */
export const stream = openLive((/** @type {import("./live.js").LiveStream} */ made) => {
  for (const topic of topics.filter((each) => each !== "alarms")) made.subscribe(topic, ask, takeEvent);
}, outdatedSinceMs);
