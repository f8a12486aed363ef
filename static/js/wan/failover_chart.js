// Failovers as a chart of their phases.

import { clockFine, milliseconds } from "../format.js";
import { baseLayout, draw, token } from "../plotting.js";

/**
 * As in apps/wan/events.py.
 * @typedef {{link: string, detected_at_s: number, stall_ms: number | null} & Record<Phase, number | null>} Failover
 * @typedef {"detection_ms" | "action_ms" | "transport_ms"} Phase
 */

const CHART_LIMIT = 12;
/** @type {{key: Phase, name: string, colour: string, pattern: string}[]} */
const PHASES = [
  { key: "detection_ms", name: "Detection", colour: "--part-detection", pattern: "" },
  { key: "action_ms", name: "Reroute", colour: "--part-action", pattern: "" },
  { key: "transport_ms", name: "Recovery", colour: "--part-transport", pattern: "/" },
];

/**
 * The length of a phase's bar. Recovery counts from the failure, so its bar is what remains after the other two.
 * @param {Failover} failover
 * @param {Phase} key
 */
function barMs(failover, key) {
  const before = key === "transport_ms" ? (failover.detection_ms ?? 0) + (failover.action_ms ?? 0) : 0;
  return Math.max(0, (failover[key] ?? 0) - before);
}

/** @param {Failover[]} failovers */
function traces(failovers) {
  const names = failovers.map((failover) => `${clockFine(failover.detected_at_s).slice(0, 10)} ${failover.link}`);
  return PHASES.map((phase) => ({
    type: "bar",
    orientation: "h",
    name: phase.name,
    y: names,
    x: failovers.map((failover) => barMs(failover, phase.key)),
    customdata: failovers.map((failover) => milliseconds(failover[phase.key])),
    marker: { color: token(phase.colour), pattern: { shape: phase.pattern, fillmode: "replace", solidity: 0.6 }, line: { width: 0 } },
    hovertemplate: `${phase.name} %{customdata}<extra>%{y}</extra>`,
  }));
}

/**
 * @param {Failover} failover
 * @param {number} index
 */
const annotation = (failover, index) => ({
  x: PHASES.reduce((sum, phase) => sum + barMs(failover, phase.key), 0),
  y: index,
  xanchor: "left",
  showarrow: false,
  text: failover.stall_ms === null ? "" : ` stall ${milliseconds(failover.stall_ms)}`,
  font: { color: token("--ink") },
});

/**
 * Draw the chart; the newest failover is on top.
 * @param {HTMLElement} holder
 * @param {Failover[]} failovers
 */
export function showFailoverChart(holder, failovers) {
  const shown = failovers.slice(0, CHART_LIMIT).reverse();
  holder.hidden = shown.length === 0;
  if (!shown.length) return;
  const base = baseLayout();
  const annotations = shown.map(annotation);
  const longestMs = Math.max(...annotations.map((note) => note.x), 1);
  draw(holder, traces(shown), {
    ...base,
    barmode: "stack",
    bargap: 0.35,
    height: 70 + shown.length * 30,
    xaxis: { ...base.xaxis, title: { text: "ms" }, range: [0, longestMs * (holder.clientWidth < 500 ? 2 : 1.25)] },
    yaxis: { ...base.yaxis, type: "category", showgrid: false, ticksuffix: " " },
    annotations,
  });
}
