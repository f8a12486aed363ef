// Draws a site pair from its live topic: the link cards and their chart on the summary, or the map and the failovers on the tab WAN.

import { find, setData, setState, setText } from "../dom.js";
import { ask, stream } from "../fetched_page.js";
import { clock, moment, rate, span } from "../format.js";
import { call, failureWords } from "../rest.js";
import { showCards } from "./cards.js";
import { showFailoverChart } from "./failover_chart.js";
import { showFailure } from "./failure.js";
import { GoodputChart, GoodputHistory } from "./goodput.js";
import { showMap } from "./map_picture.js";
import { staleAfterS, WanModel } from "./model.js";
import { pairWords } from "./words.js";

/**
 * @typedef {ReturnType<WanModel["links"]>} Links
 * @typedef {(link: string, does: string, button: HTMLButtonElement) => void} Toggle
 */

const options = find("[data-live-pair]").dataset;
const history = new GoodputHistory();
const model = new WanModel(history);
const chart = find("#goodput") && new GoodputChart(find("#goodput"), find("#goodput-legend"), history);
const isStreamStale = () => stream.state === "stale";
let failoversDrawn = "";

/**
 * @param {HTMLButtonElement} button
 * @param {string} what the heading of its error
 * @param {() => Promise<unknown>} request
 */
async function send(button, what, request) {
  button.disabled = true;
  showFailure();
  try {
    await request();
  } catch (error) {
    showFailure(what, failureWords(error));
  } finally {
    button.disabled = false;
    button.focus();
  }
}

/** @type {Toggle} */
function toggleFault(link, does, button) {
  if (does === "restore") send(button, `Could not restore ${link}`, () => call("DELETE", `/api/v1/lab/faults/${encodeURIComponent(link)}/`));
  else send(button, `Could not black-hole ${link}`, () => call("POST", "/api/v1/lab/faults/", { link, kind: "blackhole" }));
}

/** @type {Toggle} */
function toggleDrain(link, does, button) {
  send(button, `Could not ${does} ${link}`, () => call("POST", `/api/v1/interfaces/actions/wan.${does}_link/`, { link }));
}

const actions = options.canOperate === "true" ? { toggleDrain, toggleFault: options.hasLab === "true" ? toggleFault : null } : null;

/**
 * The line that an operator reads first. Stale data never looks healthy.
 * @param {Links} links
 * @param {number} nowS
 */
function showVerdict(links, nowS) {
  const pair = model.pairNow;
  const { state, chip, words } = pairWords(pair, model.agents, nowS, Math.max(0, ...pair.links.map(staleAfterS)));
  const verdict = find("#pair-verdict");
  const isOld = isStreamStale() || state === "stale";
  const [chipState, label] = isStreamStale() ? ["stale", "stale"] : chip;
  setData(verdict, "state", isOld || state === "pending" ? "unknown" : state === "unknown" ? "degraded" : state);
  setState(find(".state", verdict), chipState, label);
  setText(find(".verdict-words", verdict), isStreamStale() ? `Last update at ${clock(stream.sinceMs / 1000)}: ${words}` : words);
  setText(find(".since", verdict), pair.since_s && !isOld ? `since ${moment(pair.since_s)} (${span(nowS - pair.since_s)})` : "");
  const total = links.reduce((sum, link) => sum + (link.isStale ? 0 : (link.goodputBps ?? 0)), 0);
  const ceiling = links.reduce((sum, link) => sum + (link.isSpare ? 0 : (link.capacityBps ?? 0)), 0);
  setText(find(".total", verdict), links.length && !isOld && state !== "pending" ? `${rate(total)} of ${rate(ceiling)}` : "");
}

/** What must be seen at once. */
function showState() {
  if (!chart) return;
  const nowS = stream.nowS();
  const links = model.links(nowS);
  showCards(find("#link-cards"), links, { nowS, streamStale: isStreamStale(), actions });
  showVerdict(links, nowS);
}

/** Once a second, and after events. */
function showPictures() {
  const nowS = stream.nowS();
  if (chart) {
    setText(find("#goodput-stale"), isStreamStale() ? `Stale since ${clock(stream.sinceMs / 1000)}.` : "");
    find("#goodput-stale").hidden = !isStreamStale();
    if (!isStreamStale()) chart.show(model.links(nowS), nowS);
    return;
  }
  showMap(find("#map-picture"), model.subnets, model.links(nowS));
  setText(find("#map-epoch"), model.epochWords);
  const failovers = JSON.stringify(model.failovers);
  if (failovers !== failoversDrawn) showFailoverChart(find("#failover-chart"), model.failovers);
  failoversDrawn = failovers;
}

function showAll() {
  if (!model.isLoaded) return;
  showState();
  showPictures();
}

/**
 * Marks the frame in which a changed state was painted; the benchmark of painting reads them.
 * @param {string} name
 */
function markPainted(name) {
  performance.mark(`wan:applied:${name}`);
  requestAnimationFrame(() => setTimeout(() => performance.mark(`wan:painted:${name}`)));
}

/** @param {{link: string, moves: {index: number, to: string}[]}} failover */
function announce({ link, moves }) {
  const moved = moves.map((move) => `subnet ${move.index} to ${move.to}`).join(", ");
  setText(find("#announce"), `${link} failed: ${moved ? `moved ${moved}` : "no subnets moved"}.`);
}

/** @param {object} data */
function takeSnapshot(data) {
  model.load(data);
  showAll();
  options.loaded = "true";
}

/** @type {(event: string, data: {removed?: string}, atS: number) => void} */
function takeEvent(event, data, atS) {
  if (data.removed) {
    showFailure("Not found", `The site pair ${data.removed} was deleted or renamed.`);
    return;
  }
  const failover = model.apply(event, data, atS);
  showState();
  if (event === "telemetry") return;
  markPainted(event);
  if (failover) announce(failover);
  showPictures();
  ask();
}

stream.subscribe(`wan_pair:${options.livePair}`, takeSnapshot, takeEvent, (/** @type {any} */ error = {}) => showFailure("No live data", error.message));
setInterval(showAll, 1000);
addEventListener("livechange", showAll);
addEventListener("themechange", () => {
  failoversDrawn = "";
  showAll();
});
