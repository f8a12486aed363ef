// Draws the graphs that the server describes in data-graph; see apps/chains/views/graphs.py.

import { graphIn } from "./graph.js";

/** Draw all graphs of the page. One that has not changed is left alone. */
export function drawGraphs() {
  for (const holder of document.querySelectorAll("[data-graph]")) {
    const { label, root, notes, marks } = JSON.parse(holder.getAttribute("data-graph") ?? "");
    const { path = [], dropped = [], ...classes } = marks;
    const graph = graphIn(holder.firstElementChild, { label });
    graph.notes = notes;
    graph.show(root, classes);
    graph.markPath(path, dropped[0] ?? null);
  }
}

drawGraphs();
addEventListener("fetched", drawGraphs);
