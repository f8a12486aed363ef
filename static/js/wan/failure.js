// The page's message about an action that failed.

import { make, stateChip } from "../dom.js";

/** Show what failed and why; without arguments, remove the message. */
export function showFailure(what = "", why = "") {
  const holder = document.getElementById("failure");
  holder?.replaceChildren();
  if (!what) return;
  holder?.append(make("div", { class: "notice", "data-level": "error" }, stateChip("error", what), make("span", null, why)));
  holder?.scrollIntoView({ block: "nearest" });
}
