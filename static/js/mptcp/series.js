// Colour, marker and dash of a chart's lines. The markers have the shapes of .series-mark in mptcp.css.

import { make } from "../dom.js";
import { token } from "../plotting.js";

const MARKERS = ["circle", "square", "triangle-up", "diamond", "x"];
const DASHES = ["solid", "dash", "dot", "longdash", "dashdot"];

/** @param {number} index */
export function seriesStyle(index) {
  const color = token(`--series-${index % MARKERS.length}`);
  return {
    mode: "lines+markers",
    line: { color, width: 1.5, dash: DASHES[Math.floor(index / MARKERS.length) % DASHES.length] },
    marker: { color, size: 6, symbol: MARKERS[index % MARKERS.length] },
  };
}

/** @type {(index: number, name: string) => HTMLElement} */
export const legendItem = (index, name) => make("li", null, make("span", { class: "series-mark", "data-series": index % MARKERS.length }), name);
