// The charts of a site's timeline. All have the same time axis and margins, so they line up.

import { baseLayout, draw, localStamp, token } from "../plotting.js";
import { zoomInto } from "../time_range.js";

/**
 * @typedef {{name: string, values: (number | null)[]}} Series
 * @typedef {{name: string, unit: string, series: Series[], limits: number[] | null}} Track
 * @typedef {{kind: string, at_s: number, until_s: number | null, text: string, state: "info" | "warning" | "down"}} Mark
 * @typedef {{since_s: number, until_s: number, times: number[], tracks: Track[], marks: Mark[]}} Timeline
 */

const COLOURS = { info: "--ink-soft", warning: "--warn", down: "--bad" };
const SYMBOLS = { info: "circle", warning: "triangle-up", down: "square" };

/** Plotly reads tags and placeholders in its texts. @param {string} text */
const plain = (text) => text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll("%{", "% {");

/** @param {Series} series @param {Element} sample its entry in the legend @param {Track} track @param {string[]} times */
function line({ name, values }, sample, track, times) {
  const color = token(`--series-${sample.getAttribute("data-series")}`);
  // A point between two gaps has no line.
  const size = values.map((value, at) => (value !== null && (values[at - 1] ?? null) === null && (values[at + 1] ?? null) === null ? 5 : 0));
  return {
    type: "scatter",
    mode: size.includes(5) ? "lines+markers" : "lines",
    x: times,
    y: values,
    line: { color, width: 1.5, dash: sample.getAttribute("data-dash") },
    marker: { color, size, line: { width: 0 } },
    hovertemplate: `${plain(name)}: %{y:.4~g} ${plain(track.unit)}<extra></extra>`,
  };
}

/** @param {Mark} mark */
function shape({ at_s: atS, until_s: untilS, state }) {
  const color = token(COLOURS[state]);
  const place = { xref: "x", yref: "paper", y0: 0, y1: 1, x0: localStamp(atS), x1: localStamp(untilS ?? atS), layer: "below" };
  return untilS ? { ...place, type: "rect", fillcolor: color, opacity: 0.2, line: { color, width: 1 } } : { ...place, type: "line", opacity: 0.6, line: { color, width: 1, dash: "dot" } };
}

/** The symbols above the first chart, which name the marks. @param {Mark[]} marks */
const flags = (marks) => ({
  type: "scatter",
  mode: "markers",
  yaxis: "y2",
  cliponaxis: false,
  x: marks.map((mark) => localStamp(mark.at_s)),
  y: marks.map(() => 1),
  text: marks.map((mark) => plain(`${mark.kind}: ${mark.text}`.slice(0, 120))),
  marker: { size: 8, color: marks.map((mark) => token(COLOURS[mark.state])), symbol: marks.map((mark) => SYMBOLS[mark.state]) },
  hovertemplate: "%{text}<extra></extra>",
});

/** @param {Timeline} timeline */
function paint(timeline) {
  const times = timeline.times.map(localStamp);
  const holders = document.querySelectorAll(".track-chart");
  for (const [at, track] of timeline.tracks.entries()) {
    const holder = /** @type {HTMLElement} */ (holders[at]);
    const base = baseLayout();
    const layout = {
      ...base,
      margin: { l: 48, r: 12, t: 8, b: 36 },
      dragmode: "zoom",
      hovermode: "x unified",
      shapes: timeline.marks.map(shape),
      xaxis: { ...base.xaxis, type: "date", fixedrange: false, automargin: false, tickangle: 0, range: [timeline.since_s, timeline.until_s].map(localStamp) },
      yaxis: { ...base.yaxis, automargin: false, nticks: 4, rangemode: "nonnegative", autorangeoptions: { include: [0] }, ...(track.limits && { range: track.limits }) },
      yaxis2: { overlaying: "y", visible: false, fixedrange: true, range: [0, 1] },
    };
    const samples = document.querySelectorAll(".track")[at].querySelectorAll(".line-sample");
    const lines = track.series.map((series, index) => line(series, samples[index], track, times));
    draw(holder, at ? lines : [...lines, flags(timeline.marks.filter((mark) => mark.at_s >= timeline.since_s))], layout, 0);
    zoomInto(holder);
  }
}

const data = document.querySelector("#timeline-data")?.textContent;
if (data) {
  const repaint = () => paint(JSON.parse(data));
  addEventListener("load", repaint);
  addEventListener("themechange", repaint);
}
