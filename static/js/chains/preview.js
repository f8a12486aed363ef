// The preview of a plan, which the user confirms before it is applied.

import { byId, fetchPart, isConfirmed } from "./parts.js";

/**
 * The attachment point may take seconds to respond, so the preview does not wait for this.
 * @param {Element} holder
 * @param {string} plan
 * @param {string} path
 */
async function showEnded(holder, plan, path) {
  try {
    holder.replaceChildren(...(await fetchPart({ part: "ended", plan }, { path })));
  } catch {
    holder.textContent = "Could not check which open connections would end.";
  }
}

/**
 * Show the preview, and resolve to the ID of the plan that the user confirmed, or to null.
 * @param {string} chain
 * @param {number | string} wanted the ID of a plan, or "previous" for a rollback
 */
export async function confirmPlan(chain, wanted) {
  const path = `/chains/${encodeURIComponent(chain)}/`;
  const dialog = byId("confirm-apply");
  dialog.replaceChildren(...(await fetchPart({ part: "preview", plan: String(wanted) }, { path })));
  const plan = dialog.querySelector("form")?.dataset.plan ?? "";
  const ended = dialog.querySelector(".confirm-ended");
  if (ended) showEnded(ended, plan, path);
  return (await isConfirmed(dialog)) ? plan : null;
}
