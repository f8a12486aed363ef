// The hourly chart of one link in the monthly report.

import { make } from "../dom.js";
import { baseLayout, draw, localStamp, token } from "../plotting.js";
import { call, failureWords } from "../rest.js";
import { zoomInto } from "../time_range.js";

/**
 * @typedef {{link: string, capacity_bps: number, since_s: number, until_s: number, failures: {began_s: number, ended_s: number}[]}} Link
 * @typedef {"rx_bps" | "tx_bps" | "rtt_ms" | "loss_ratio"} Metric
 * @typedef {{at_s: number} & Record<Metric, number | null>} Hour
 */

const HOUR_S = 3600;
const holder = /** @type {HTMLElement} */ (document.getElementById("hours"));
/** @type {Link} */
const link = JSON.parse(document.getElementById("link-data")?.textContent ?? "");
/** @type {Map<number, Hour>} */
let hours = new Map();

const timesS = Array.from({ length: Math.ceil((link.until_s - link.since_s) / HOUR_S) }, (_, index) => link.since_s + index * HOUR_S);
const megabits = (/** @type {number} */ bps) => Math.min(bps, link.capacity_bps) / 1e6;

/** @type {{name: string, metric: Metric, axis: string, unit: string, scale: (value: number) => number}[]} */
const LINES = [
  { name: "Received", metric: "rx_bps", axis: "y", unit: "Mbit/s", scale: megabits },
  { name: "Sent", metric: "tx_bps", axis: "y", unit: "Mbit/s", scale: megabits },
  { name: "RTT", metric: "rtt_ms", axis: "y2", unit: "ms", scale: (value) => value },
  { name: "Loss", metric: "loss_ratio", axis: "y3", unit: "%", scale: (value) => 100 * value },
];

function traces() {
  return LINES.map(({ name, metric, axis, unit, scale }, index) => ({
    type: "scatter",
    mode: "lines",
    name,
    yaxis: axis,
    x: timesS.map(localStamp),
    // An hour without a measurement is a gap.
    y: timesS.map((atS) => hours.get(atS)?.[metric]).map((value) => (typeof value === "number" ? scale(value) : null)),
    line: { color: token(`--series-${index}`), width: 1.5 },
    hovertemplate: `%{y:.2f} ${unit}<extra>${name}</extra>`,
  }));
}

function paint() {
  const base = baseLayout();
  /** @type {(title: string, from: number, to: number) => object} */
  const axis = (title, from, to) => ({ ...base.yaxis, title: { text: title }, domain: [from, to], rangemode: "tozero", nticks: 4 });
  const shade = { type: "rect", xref: "x", yref: "paper", y0: 0, y1: 1, fillcolor: token("--bad"), opacity: 0.25, line: { color: token("--bad"), width: 1 } };
  draw(holder, traces(), {
    ...base,
    xaxis: { ...base.xaxis, type: "date", anchor: "y3", range: [link.since_s, link.until_s].map(localStamp), showgrid: false, fixedrange: false },
    yaxis: axis("Mbit/s", 0.7, 1),
    yaxis2: axis("RTT, ms", 0.36, 0.64),
    yaxis3: axis("Loss, %", 0, 0.3),
    hovermode: "x unified",
    dragmode: "zoom",
    shapes: link.failures.map((failure) => ({ ...shade, x0: localStamp(failure.began_s), x1: localStamp(failure.ended_s) })),
  });
  zoomInto(holder);
}

try {
  const query = new URLSearchParams({ link: link.link, since: String(link.since_s), resolution: "1h" });
  const { samples } = await call("GET", `/api/v1/wan/samples/?${query}`);
  hours = new Map(samples.map((/** @type {Hour} */ hour) => [hour.at_s, hour]));
} catch (error) {
  holder.before(make("p", { class: "notice", "data-level": "error", role: "alert" }, failureWords(error)));
}
paint();
addEventListener("themechange", paint);
