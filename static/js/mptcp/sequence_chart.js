// Data sequence numbers over time, with a line for each subflow, from the address in #picture's data-chart.

import { make } from "../dom.js";
import { baseLayout, draw, erase, localStamp } from "../plotting.js";
import { call, failureWords, ProblemError } from "../rest.js";
import { legendItem, seriesStyle } from "./series.js";

/** @typedef {{name: string, x: string[], meta: {subflow: number, side: number}}} Trace */

const LOAD_EVERY_MS = 3000;
const holder = /** @type {HTMLElement} */ (document.getElementById("picture"));
const legend = /** @type {HTMLElement} */ (document.getElementById("picture-legend"));
const direction = /** @type {HTMLSelectElement | null} */ (document.getElementById("side"));
/** @type {{data: Trace[], layout: {yaxis: {title?: object}}}} */
let figure = { data: [], layout: { yaxis: {} } };
/** @type {number | undefined} */
let side;
let isWaiting = false;

/** @param {number} asked */
const tracesOf = (asked) => figure.data.filter((trace) => trace.meta.side === asked);

/** @param {number} asked */
const pointCount = (asked) => tracesOf(asked).reduce((sum, trace) => sum + trace.x.length, 0);

/** @param {string} text */
function showText(text) {
  erase(holder);
  holder.replaceChildren(make("p", { class: "empty" }, text));
  legend.replaceChildren();
}

function paint() {
  const shown = tracesOf(side ?? 0);
  if (!shown.length) {
    showText(figure.data.length ? "No data in this direction." : "No data sequence numbers sampled yet.");
    return;
  }
  // A subflow has the mark of its row, if the page lists subflows.
  const listed = [...document.querySelectorAll("#subflows tr")].map((row) => Number(row.getAttribute("data-key")));
  const order = [...new Set([...listed, ...figure.data.map((trace) => trace.meta.subflow)])];
  const indexOf = (/** @type {Trace} */ trace) => order.indexOf(trace.meta.subflow);
  const traces = shown.map((trace) => ({
    ...trace,
    ...seriesStyle(indexOf(trace)),
    x: trace.x.map((time) => localStamp(Date.parse(time) / 1000)),
    hoverlabel: { namelength: -1 },
  }));
  const layout = baseLayout();
  Object.assign(layout.xaxis, { type: "date", nticks: innerWidth < 640 ? 3 : 6, tickangle: 0, showgrid: false });
  Object.assign(layout.yaxis, { title: figure.layout.yaxis.title });
  draw(holder, traces, { ...layout, hovermode: "closest" });
  holder.dataset.traces = String(traces.length);
  legend.replaceChildren(...shown.map((trace) => legendItem(indexOf(trace), trace.name)));
}

async function load() {
  try {
    figure = await call("GET", holder.dataset.chart);
  } catch (error) {
    const isGone = error instanceof ProblemError && error.status === 404;
    if (!isGone && !figure.data.length) showText(`The chart could not be loaded: ${failureWords(error)}`);
    return;
  }
  if (side === undefined && figure.data.length) {
    side = Number(pointCount(1) > pointCount(0));
    if (direction) direction.value = String(side);
  }
  paint();
}

function loadSoon() {
  if (isWaiting) return;
  isWaiting = true;
  setTimeout(() => {
    isWaiting = false;
    if (!document.hidden) load();
  }, LOAD_EVERY_MS);
}

direction?.addEventListener("change", () => {
  side = Number(direction.value);
  paint();
});
if ("live" in holder.dataset) addEventListener("fetched", loadSoon);
addEventListener("themechange", paint);
load();
