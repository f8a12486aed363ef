// Starts the jobs of the placement page: a placement, and applying or rolling back its chains.

import { ask, fetchNow, stream } from "../fetched_page.js";
import { apply, place, plan } from "./api.js";
import { JobsLine } from "./jobs_line.js";
import { byId, onAction, showFailure } from "./parts.js";
import { confirmPlan } from "./preview.js";

const line = new JobsLine(byId("job"), stream);
const input = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (byId(id));

/**
 * Preview a plan and apply it; resolve to whether it is live.
 * @param {string} name
 * @param {number | string} wanted see `confirmPlan`
 */
async function askApply(name, wanted) {
  try {
    const planId = await confirmPlan(name, wanted);
    return planId !== null && (await line.run(`Apply ${name}`, () => apply(planId)))?.state === "succeeded";
  } catch (error) {
    showFailure(byId("failure"), "No preview", error);
    return false;
  }
}

/**
 * Plan and apply chains as they are placed, up to the first that fails or is not confirmed.
 * @param {string} names separated by spaces
 */
async function applyChains(names) {
  const placement = Number(document.querySelector("[data-placement]")?.getAttribute("data-placement"));
  for (const name of names.split(" ")) {
    const planned = await line.run(`Plan ${name}`, () => plan(name, { placement }));
    if (!planned?.result?.is_feasible || !(await askApply(name, planned.result.plan))) return;
  }
}

/** @param {Event} event */
async function placeAll(event) {
  event.preventDefault();
  const body = { instance_cores: input("instance-cores").valueAsNumber, is_fresh: input("is-fresh").checked };
  const job = await line.run("Placement", () => place(body));
  if (job?.state !== "succeeded") return;
  history.replaceState(null, "", location.pathname);
  await fetchNow();
}

onAction("apply", applyChains);
onAction("rollback", (name) => askApply(name, "previous"));
document.getElementById("place-form")?.addEventListener("submit", placeAll);
stream.subscribe("chains", ask, (/** @type {string} */ event) => event === "placement_ready" && ask());
