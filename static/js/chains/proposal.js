// Shows the plan that the Advisor fetched for the editor's draft.

import { make } from "../dom.js";
import { morphChildren } from "../morph.js";
import { drawGraphs } from "./graphs.js";
import { byId } from "./parts.js";

/**
 * @param {Element} _panel
 * @param {{part: Element}} result
 */
export function showPlan(_panel, result) {
  morphChildren(byId("plan-shown"), result.part);
  drawGraphs();
}

/**
 * @param {Element} _panel
 * @param {string} text
 */
export function clearPlan(_panel, text) {
  byId("plan-shown").replaceChildren(make("p", { class: "empty" }, text));
}
