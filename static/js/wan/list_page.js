// All site pairs, worst first.

import { find, make, makeCell, setData, setState, setText, stateChip } from "../dom.js";
import { Filter } from "../filter.js";
import { clock, moment, rate } from "../format.js";
import { openLive } from "../live_status.js";
import { showRows } from "../rows.js";
import { agentOf, linkLabel, pairWords, STATES, throughput } from "./words.js";

const STALE_AFTER_S = 15; // each link tells the list its goodput every five seconds
const SUMMARY = { down: "down", unknown: "without failover", stale: "stale", degraded: "degraded" };
const pairs = new Map();
const agents = new Map();
let isLoaded = false;
let stream = null;

const titleOf = (end) => end.site_title || end.site;
const textOf = ({ pair, shown }) => [pair.name, ...[pair.a, pair.b].flatMap((end) => [titleOf(end), end.site, end.gateway]), shown.chip[1], ...pair.links.map((link) => link.name)].join(" ");
const rank = ({ pair, shown }) => 10 * STATES.indexOf(shown.state) + STATES.indexOf(pair.state);
const isCarrying = (link, nowS) => link.at_s !== null && nowS - link.at_s <= STALE_AFTER_S && ["up", "pausing", "lossy"].includes(link.state);
const SORTERS = { name: ({ pair }) => pair.name, state: rank, links: ({ pair }) => pair.links.length, throughput: ({ totalBps }) => totalBps };

function totalOf(pair, nowS) {
  const links = pair.links.filter((link) => isCarrying(link, nowS));
  return links.length ? links.reduce((sum, link) => sum + throughput(link.goodput_bps, link.capacity_bps), 0) : null;
}

function build({ pair }) {
  return make("tr", { role: "row", "data-pair": pair.name },
    make("th", { role: "rowheader", scope: "row" }, make("a", { href: `/wan/pairs/${pair.name}/` }, pair.name), make("div", { class: "small soft ends" })),
    makeCell("", null, stateChip("unknown"), make("div", { class: "small soft since" })),
    makeCell("", null, make("ul", { class: "link-marks" })),
    makeCell("Throughput", "figure total"),
    makeCell("", "wrap", make("span", { class: "pair-words" })));
}

const buildMark = (link) => make("li", { class: "state" }, make("span", null, link.name), make("span", { class: "visually-hidden" }), make("span", { class: "number" }));

function updateMark(mark, link, nowS) {
  const [, state, goodput] = mark.children;
  setData(mark, "state", link.state);
  setText(state, ` is ${linkLabel(link.state)}, `);
  setText(goodput, isCarrying(link, nowS) ? rate(throughput(link.goodput_bps, link.capacity_bps)) : "");
}

function update(element, { pair, shown, totalBps }, nowS) {
  setData(element, "state", shown.state);
  setText(find(".ends", element), `${titleOf(pair.a)} – ${titleOf(pair.b)}`);
  setState(find("td .state", element), ...shown.chip);
  setText(find(".since", element), pair.since_s ? `since ${moment(pair.since_s)}` : "");
  setText(find(".total", element), rate(totalBps));
  setText(find(".pair-words", element), shown.words);
  showRows(find(".link-marks", element), pair.links, { keyOf: (link) => link.name, build: buildMark, update: (mark, link) => updateMark(mark, link, nowS) });
}

function showVerdict(rows) {
  const counts = Object.keys(SUMMARY).map((state) => [state, rows.filter((row) => row.shown.state === state).length]).filter(([, count]) => count);
  const isOld = stream.state === "stale";
  const worst = counts[0]?.[0];
  const state = !rows.length || isOld ? "unknown" : worst === "down" ? "down" : worst ? "degraded" : "up";
  const wellCount = counts.reduce((left, [, count]) => left - count, rows.length);
  const words = [...counts.map(([name, count]) => `${count} ${SUMMARY[name]}`), `${wellCount} of ${rows.length} site pairs up`].join(", ");
  const holder = find("#verdict");
  holder.hidden = !rows.length;
  setData(holder, "state", state);
  setState(find(".state", holder), isOld ? "stale" : state, isOld ? "stale" : state);
  setText(find(".verdict-words", holder), isOld ? `Last update at ${clock(stream.sinceMs / 1000)}: ${words}.` : `${words}.`);
}

function show() {
  if (!isLoaded) return;
  const nowS = stream.state === "stale" ? stream.sinceMs / 1000 : stream.nowS();
  const rows = [...pairs.values()].map((pair) => ({ pair, shown: pairWords(pair, agents, nowS, STALE_AFTER_S), totalBps: totalOf(pair, nowS) }));
  rows.sort((one, other) => rank(one) - rank(other) || one.pair.name.localeCompare(other.pair.name));
  showVerdict(rows);
  showRows(find("#pairs"), filter.apply(rows, textOf, SORTERS), { keyOf: (row) => row.pair.name, build, update: (element, row) => update(element, row, nowS) });
  find("#pairs-loading").hidden = true;
  find("#pairs-list").hidden = !rows.length;
  find("#pairs-empty").hidden = rows.length > 0;
}

function takeSnapshot(data) {
  pairs.clear();
  for (const pair of data.pairs) pairs.set(pair.name, pair);
  for (const agent of data.agents) agents.set(agent.device, agentOf(agent));
  isLoaded = true;
  show();
}

/** Goodput is shown with the next second: hundreds of links tell theirs all the time. */
function takeGoodput(data) {
  for (const told of Object.values(data)) {
    const link = pairs.get(told.pair)?.links.find((row) => row.name === told.link);
    if (link) Object.assign(link, { at_s: told.at_s, goodput_bps: told.goodput_bps });
  }
}

function takeEvent(event, data) {
  if (event === "telemetry") return takeGoodput(data);
  if (data.pair) pairs.set(data.pair.name, data.pair);
  if (data.removed) pairs.delete(data.removed);
  if (data.agent) agents.set(data.agent.device, agentOf(data.agent));
  return show();
}

const filter = new Filter(show);
stream = openLive((made) => {
  stream = made;
  made.subscribe("wan", takeSnapshot, takeEvent, (error) => find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, error.message)));
});
setInterval(show, 1000);
addEventListener("livechange", show);
