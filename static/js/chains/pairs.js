// Pointing at a pair of network functions shows its reason, and marks both in the plan's graph.

import { setText } from "../dom.js";
import { morphChildren } from "../morph.js";
import { graphIn } from "./graph.js";
import "./graphs.js";

/** @param {Event} event */
function point({ target }) {
  const element = target instanceof Element ? target.closest("[data-pair], :is(#reasons, #obligations) > tr") : null;
  const { pair, key, reason } = element instanceof HTMLElement ? element.dataset : {};
  if (reason) setText(document.getElementById("pair-told"), `${element?.firstElementChild?.textContent}. ${reason}`);
  const graph = document.querySelector("#proposal .graph");
  if (graph) graphIn(graph, {}).markPair(...((pair ?? key)?.split("-") ?? []));
}

/**
 * Show the pairs that the Advisor fetched.
 * @param {Element} holder
 * @param {Element} pairs
 */
export function showPairs(holder, pairs) {
  morphChildren(holder, pairs);
}

for (const type of ["focusin", "mouseover"]) document.addEventListener(type, point);
