// The preview of a plan, which the user confirms before it is applied.

import { byId, fetchPart, isConfirmed } from "./parts.js";

/**
 * The attachment point may take seconds to respond, so the preview does not wait for this.
 * @param {Element} holder
 * @param {string} plan
 */
async function showEnded(holder, plan) {
  try {
    holder.replaceChildren(...(await fetchPart({ part: "ended", plan })));
  } catch {
    holder.textContent = "Could not check which open connections would end.";
  }
}

/**
 * Show the preview, and resolve to whether the user confirmed it.
 * @param {number | string} planId
 */
export async function confirmPlan(planId) {
  const plan = String(planId);
  const dialog = byId("confirm-apply");
  dialog.replaceChildren(...(await fetchPart({ part: "preview", plan })));
  const ended = dialog.querySelector(".confirm-ended");
  if (ended) showEnded(ended, plan);
  return isConfirmed(dialog);
}
