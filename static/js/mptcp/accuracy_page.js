// The charts of expected and measured accuracy, from the figures in the page.

import { find } from "../dom.js";
import { baseLayout, draw } from "../plotting.js";
import { legendItem, seriesStyle } from "./series.js";

/** @typedef {{data: {name: string}[], layout: {xaxis: object, yaxis: object}}} Figure */

let painted = "";

/** @param {[string, Figure]} entry */
function paintOne([name, figure]) {
  const holder = find(`#${name}`);
  holder.hidden = !figure.data.length; // the table says that nothing was measured
  find(`#${name}-legend`).replaceChildren(...figure.data.map((trace, index) => legendItem(index, trace.name)));
  if (holder.hidden) return;
  const layout = baseLayout();
  Object.assign(layout.xaxis, figure.layout.xaxis, { showgrid: false });
  Object.assign(layout.yaxis, figure.layout.yaxis, { tickformat: ",.0%" });
  const traces = figure.data.map((trace, index) => ({ ...trace, ...seriesStyle(index) }));
  draw(holder, traces, { ...layout, hovermode: "closest" });
}

function paint() {
  painted = find("#figures-data").textContent;
  Object.entries(JSON.parse(painted)).forEach(paintOne);
}

addEventListener("fetched", () => painted === find("#figures-data").textContent || paint());
addEventListener("themechange", paint);
paint();
