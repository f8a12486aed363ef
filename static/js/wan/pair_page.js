// The page of a site pair: one model, kept by snapshot and events; every part is shown from it.

import { find, make, setData, setState, setText, stateChip } from "../dom.js";
import { clock, moment, rate, span } from "../format.js";
import { openLive } from "../live_status.js";
import { call, failureWords } from "../rest.js";
import { showCards } from "./cards.js";
import { openClassSwitches, showClasses } from "./classes.js";
import { showDisjointPaths } from "./disjoint_paths.js";
import { openDrillForm, showDrills } from "./drills.js";
import { announceWords, latestWords, showFailoverChart, showFailoverTable } from "./failovers.js";
import { GoodputChart, GoodputHistory } from "./goodput.js";
import { showInternet } from "./internet.js";
import { showMap } from "./map_picture.js";
import { staleAfterS, WanModel } from "./model.js";
import { openProxySwitch, showProxy } from "./proxy.js";
import { openReservations } from "./reservations.js";
import { pairWords } from "./words.js";

const options = find("#wan").dataset;
const canOperate = options.canOperate === "true";
const history = new GoodputHistory();
const model = new WanModel(history);
const chart = new GoodputChart(find("#goodput"), find("#goodput-legend"), history);
let stream = null;
let chartKey = "";

function fail(what, words) {
  find("#failure").replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", what), make("span", null, words)));
}

/** Send the request of a button; what is the heading of its error. */
async function send(button, what, ...request) {
  button.disabled = true;
  find("#failure").replaceChildren();
  try {
    await call(...request);
  } catch (error) {
    fail(what, failureWords(error));
  } finally {
    button.disabled = false;
    button.focus();
  }
}

function toggleFault(link, does, button) {
  if (does === "restore") send(button, `Could not restore ${link}`, "DELETE", `/api/v1/lab/faults/${encodeURIComponent(link)}/`);
  else send(button, `Could not black-hole ${link}`, "POST", "/api/v1/lab/faults/", { link, kind: "blackhole" });
}

function toggleDrain(link, does, button) {
  send(button, `Could not ${does} ${link}`, "POST", `/api/v1/interfaces/actions/wan.${does}_link/`, { link });
}

function toggleDisjointPaths({ currentTarget: button }) {
  const body = { has_disjoint_paths: !model.hasDisjointPaths };
  send(button, "Could not change disjoint paths", "PATCH", `/api/v1/wan/site-pairs/${options.pairId}/`, body, { headers: { "If-Match": "*" } });
}

const actions = canOperate ? { toggleDrain, toggleFault: options.hasLab === "true" ? toggleFault : null } : null;

/** The one line an operator reads first. What is not fresh never looks well. */
function showVerdict(links, nowS, streamStale) {
  const { state, chip, words } = pairWords(model.pairNow, model.agents, nowS, Math.max(0, ...model.pairNow.links.map(staleAfterS)));
  const verdict = find("#verdict");
  const isOld = streamStale || state === "stale";
  setData(verdict, "state", isOld ? "unknown" : state === "unknown" ? "degraded" : state);
  setState(find(".state", verdict), ...(streamStale ? ["stale", "stale"] : chip));
  setText(find(".verdict-words", verdict), streamStale ? `Last update at ${clock(stream.sinceMs / 1000)}: ${words}` : words);
  setText(find(".since", verdict), model.pair.since_s && !isOld ? `since ${moment(model.pair.since_s)} (${span(nowS - model.pair.since_s)})` : "");
  const total = links.reduce((sum, link) => sum + (link.isStale ? 0 : link.goodputBps ?? 0), 0);
  const ceiling = links.reduce((sum, link) => sum + (link.capacityBps ?? 0), 0);
  setText(find(".total", verdict), links.length && !isOld ? `${rate(total)} of ${rate(ceiling)}` : "");
}

function showFailovers() {
  showFailoverTable(find("#failovers"), find("#failovers-empty"), model.failovers);
  find("#latest").hidden = !model.failovers.length;
  if (model.failovers.length) setText(find("#latest-words"), latestWords(model.failovers[0]));
  const key = JSON.stringify(model.failovers.map((failover) => [failover.id, failover.detectionMs, failover.actionMs, failover.transportMs, failover.lostMs]));
  if (key === chartKey) return;
  chartKey = key;
  (globalThis.requestIdleCallback ?? setTimeout)(() => showFailoverChart(find("#failover-chart"), model.failovers));
}

/** What must be seen at once: links and the verdict. */
function showState() {
  const nowS = stream.nowS();
  const links = model.links(nowS);
  const streamStale = stream.state === "stale";
  showCards(find("#links"), links, { nowS, streamStale, actions });
  showVerdict(links, nowS, streamStale);
  return { links, nowS };
}

/** Everything else, once a second and after events. */
function showRest({ links, nowS }) {
  showMap(find("#map-picture"), model.subnets, links);
  showProxy(model.proxy);
  if (model.internet) showInternet(model.internet, model.agents.get(model.pair.a.gateway)?.status === "offline");
  showDisjointPaths(model.hasDisjointPaths, links);
  showClasses(model.classes, links);
  showFailovers();
  showDrills(model.drills, links);
  setText(find("#map-epoch"), model.epochWords);
  const stale = stream.state === "stale";
  setText(find("#goodput-stale"), stale ? `Stale since ${clock(stream.sinceMs / 1000)}.` : "");
  find("#goodput-stale").hidden = !stale;
}

/** Marks the frame in which a changed state was painted; the benchmark of painting reads them. */
function markPainted(name) {
  performance.mark(`wan:applied:${name}`);
  requestAnimationFrame(() => setTimeout(() => performance.mark(`wan:painted:${name}`)));
}

function takeSnapshot(data, atS) {
  model.load(data, atS);
  const shown = showState();
  showRest(shown);
  chart.show(shown.links, shown.nowS);
  setData(find("#wan"), "loaded", "true");
}

function takeEvent(event, data, atS) {
  if (data.removed) {
    fail("Not found", `The site pair ${data.removed} was deleted or renamed.`);
    return;
  }
  const failover = model.apply(event, data, atS);
  const shown = showState();
  if (event === "telemetry") return;
  markPainted(event);
  if (failover) setText(find("#announce"), announceWords(failover));
  showRest(shown);
}

function tick() {
  if (!model.isLoaded) return;
  const shown = showState();
  showRest(shown);
  if (stream.state !== "stale") chart.show(shown.links, shown.nowS);
}

function redraw() {
  chartKey = "";
  tick();
  if (model.isLoaded) chart.show(model.links(stream.nowS()), stream.nowS());
}

stream = openLive((made) => {
  stream = made;
  made.subscribe(`wan_pair:${options.pair}`, takeSnapshot, takeEvent, (error) => fail("No live data", error.message));
});
openProxySwitch(options.pairId, () => model.proxy.is_on, (error) => fail("Could not change the TCP proxy", failureWords(error)));
openClassSwitches(options, () => model.classes, (error) => fail("Could not change QoS", failureWords(error)));
openDrillForm();
openReservations(options.pair);
find("#disjoint-switch")?.addEventListener("click", toggleDisjointPaths);
setInterval(tick, 1000);
addEventListener("livechange", tick);
addEventListener("themechange", redraw);
addEventListener("tabshown", redraw);
