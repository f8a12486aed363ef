// Pages that the server writes: devices, one device, clusters. After a change the page is fetched again, and what differs
// takes the place of what was there. "data-topic" names the live topics that tell of changes; without it "devices".
// A button with "data-post" sends "data-body" there, one with "data-delete" deletes; with "data-follows" the page of the
// job that this starts opens. A link with "data-here" leads to the same page with another query: only what differs changes.

import { find, findAll, make, stateChip } from "./dom.js";
import { Filter } from "./filter.js";
import { openLive } from "./live_status.js";
import { showTimes } from "./page.js";
import { call, failureWords } from "./rest.js";
import { showRows } from "./rows.js";

const LEAST_WAIT_MS = 500;
const TYPING_PAUSE_MS = 150;
const SHARE = 10; // a page that takes long is fetched less often: at most a tenth of the time
const ANYWAY_MS = 60_000; // some things change without an event: an answer is late

/** What must be the same in the new page; else all of it is loaded. */
const frameOf = (page) => findAll("[data-fetched], .alarms", page).map(({ id, dataset }) => `${id} ${dataset.alarms}`).join();

/** Id of each part that is kept fresh -> its rows; the same text is the same row. */
const readParts = (page) => new Map(findAll("[data-fetched]", page).map(({ id, children }) => [id, [...children].map((element) => ({ key: element.outerHTML, element }))]));

const textOf = ({ element }) => `${element.textContent} ${element.dataset.find}`;

showTimes();
let parts = readParts(document);
let waitMs = LEAST_WAIT_MS;
let timer = null;
let went = Promise.resolve();

async function carryOut(button) {
  const { post, body, delete: gone, follows } = button.dataset;
  if (button.ariaBusy === "true") return;
  button.ariaBusy = "true"; // a disabled one loses the keyboard's focus
  find("#failure").replaceChildren();
  try {
    const answer = gone ? await call("DELETE", gone) : await call("POST", post, JSON.parse(body));
    if (follows !== undefined) location.assign(`/jobs/${answer.id}/`);
    ask();
  } catch (error) {
    find("#failure").replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", "failed"), make("span", null, failureWords(error))));
  }
  button.ariaBusy = "false";
}

function showPart(id, rows) {
  const focused = document.activeElement?.getAttribute("href");
  const pressed = document.activeElement?.dataset.names;
  const holder = find(`#${id}`);
  showRows(holder, rows, { keyOf: (row) => row.key, build: (row) => row.element, update: () => {} });
  if (document.activeElement !== document.body) return;
  if (focused) find(`a[href="${CSS.escape(focused)}"]`, holder)?.focus();
  if (pressed) find(`[data-names="${CSS.escape(pressed)}"]`, holder)?.focus();
}

function show() {
  for (const [id, rows] of parts) showPart(id, filter && "filtered" in document.getElementById(id).dataset ? filter.apply(rows, textOf) : rows);
}

async function fetchPage() {
  timer = null;
  const startedMs = performance.now();
  const address = location.pathname + location.search;
  const answer = await fetch(address).catch(() => null); // away: the live stream says so, and asks when it is back
  if (address !== location.pathname + location.search) return undefined; // a newer request is under way
  if (answer?.status === 404 || answer?.redirected) return location.reload();
  if (answer?.ok) {
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (frameOf(page) !== frameOf(document)) return location.reload();
    showTimes(page);
    parts = readParts(page);
    show();
  }
  waitMs = Math.max(LEAST_WAIT_MS, SHARE * (performance.now() - startedMs));
  return undefined;
}

export const ask = () => {
  timer ??= setTimeout(fetchPage, waitMs);
};
const filter = find("#filter") && new Filter(show);
for (const [id, rows] of parts) showPart(id, rows); // all as they came, then what the filter leaves
const topics = (find("[data-topic]")?.dataset.topic ?? "devices").split(" ");
const own = find("[data-device]")?.dataset.device;
show();
setInterval(ask, ANYWAY_MS);
document.addEventListener("click", ({ target }) => {
  const button = target.closest("[data-post], [data-delete]");
  if (button) carryOut(button);
});
document.addEventListener("click", (event) => {
  const link = event.target.closest("a[data-here]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  // One after the other: each page's links hold what was chosen before.
  went = went.then(() => {
    const now = find(`[data-names="${CSS.escape(link.dataset.names)}"]`) ?? link;
    history.pushState(null, "", now.getAttribute("href") + (now.hash ? "" : location.hash));
    return fetchPage();
  });
});
// The filters of a server-rendered list apply as the user types.
const listFilters = find("form[data-list-filters]");
let typing = null;
listFilters?.querySelector("button").remove();
listFilters?.addEventListener("submit", (event) => event.preventDefault());
listFilters?.addEventListener("input", () => {
  const query = new URLSearchParams([...new FormData(listFilters)].filter(([, value]) => value));
  history.replaceState(null, "", `?${query}${location.hash}`);
  clearTimeout(typing);
  typing = setTimeout(fetchPage, TYPING_PAUSE_MS);
});
addEventListener("popstate", fetchPage);
const onEvent = (event, data) => (!own || !data.device || String(data.device) === own) && ask();
addEventListener("alarmschange", () => topics.includes("alarms") && ask()); // every page follows that topic already
openLive((stream) => topics.filter((topic) => topic !== "alarms").forEach((topic) => stream.subscribe(topic, ask, onEvent)));
