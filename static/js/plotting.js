// Plotly in the colours of the page.

import { zone } from "./format.js";

const CONFIG = {
  displayModeBar: false,
  displaylogo: false,
  // The charts never upload anything anywhere.
  modeBarButtonsToRemove: ["sendChartToCloud"],
  responsive: true,
  staticPlot: false,
};

/** A design token's value of now. */
export const token = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

/** A moment on an axis, in the reader's zone: Plotly shows it so only when it is written without one. */
export function localStamp(atS) {
  const at = new Date(atS * 1000);
  return new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().replace("Z", "");
}

/** The layout every chart starts from. */
export function baseLayout() {
  const axis = { gridcolor: token("--line"), linecolor: token("--line-strong"), zeroline: false, tickcolor: token("--line-strong"), fixedrange: true, automargin: true };
  return {
    paper_bgcolor: "rgba(0,0,0,0)",
    plot_bgcolor: "rgba(0,0,0,0)",
    font: { family: getComputedStyle(document.body).fontFamily, size: 12, color: token("--ink-soft") },
    margin: { l: 44, r: 12, t: 8, b: 34 },
    showlegend: false,
    hoverlabel: { bgcolor: token("--surface"), bordercolor: token("--line-strong"), font: { color: token("--ink") } },
    xaxis: { ...axis },
    yaxis: { ...axis },
    dragmode: false,
  };
}

// Redrawing takes 40 to 100 ms, and live charts have news several times a second: they are redrawn only now and then,
// and only near what the reader sees.
const watcher = new IntersectionObserver((changes) => {
  for (const { target, isIntersecting } of changes) {
    target.isNear = isIntersecting;
    if (isIntersecting) paint(target);
  }
}, { rootMargin: "200px" });

function paint(holder) {
  if (!holder.wanted || holder.isWaiting) return;
  const waitMs = (holder.paintedMs ?? -Infinity) + holder.everyMs - performance.now();
  if (waitMs > 0) {
    holder.isWaiting = true;
    setTimeout(() => {
      holder.isWaiting = false;
      if (holder.isNear) paint(holder);
    }, waitMs);
    return;
  }
  globalThis.Plotly.react(holder, ...holder.wanted, CONFIG);
  Object.assign(holder, { wanted: null, paintedMs: performance.now() });
}

/** Name the zone once, in the corner below a time axis that shows its labels. */
function withZone(layout) {
  if (layout.xaxis?.type !== "date" || layout.xaxis.showticklabels === false) return layout;
  const corner = { xref: "paper", yref: "paper", x: 1, y: 0, xanchor: "right", yanchor: "top", yshift: -17 };
  const note = { ...corner, text: zone(), showarrow: false, borderpad: 0, font: { size: 10 } };
  const margin = { ...layout.margin, b: Math.max(layout.margin?.b ?? 0, 34) };
  return { ...layout, margin, annotations: [...(layout.annotations ?? []), note] };
}

/** Draw or redraw a chart in its holder: at most every so often, and when it comes near. */
export function draw(holder, traces, layout, everyMs = 1000) {
  if (!globalThis.Plotly) return;
  Object.assign(holder, { wanted: [traces, withZone(layout)], everyMs });
  const isNew = !holder.classList.contains("js-plotly-plot");
  if (isNew) {
    holder.replaceChildren();
    watcher.observe(holder);
  }
  if (isNew || holder.isNear) paint(holder);
}

/** Remove a chart. */
export function erase(holder) {
  holder.wanted = null;
  if (globalThis.Plotly && holder.classList.contains("js-plotly-plot")) globalThis.Plotly.purge(holder);
}
