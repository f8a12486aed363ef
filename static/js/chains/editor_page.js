// The page of one chain: its operations, its charts and the editor. The server renders everything else.

import { find, findAll, make, setText } from "../dom.js";
import { ask, fetchNow, stream } from "../fetched_page.js";
import { clock } from "../format.js";
import { reveal } from "../tabs.js";
import { apply, chainDelete, nfTypes, plan, remove, trace, verify } from "./api.js";
import { showBranches, showHistory, showSpread } from "./charts.js";
import { Editor } from "./editor.js";
import { showHistograms } from "./histograms.js";
import "./history_tab.js";
import { JobsLine } from "./jobs_line.js";
import { LiveChain } from "./live_model.js";
import { draftOf } from "./model.js";
import { fetchPart, isConfirmed, onAction, showFailure } from "./parts.js";
import { confirmPlan } from "./preview.js";
import { Strip } from "./strip.js";

const options = find("#chain").dataset;
const canOperate = options.canOperate === "true";
const { name } = options;
const APPLY_NEXT = "applyNext";
const model = new LiveChain();
const jobsLine = new JobsLine(find("#job-line"), stream);
let chartsQueued = false;
let wantsApply = false;
let types = new Map(); // the catalogue, for those who only look

const fail = (what, error) => showFailure(find("#failure"), what, error);

/** A new chain gets an address with its first save. */
function onSaved(chain) {
  if (name) return;
  editor.history.reset(editor.draft);
  history.replaceState({ [APPLY_NEXT]: wantsApply }, "", `/chains/${encodeURIComponent(chain.name)}/`);
  location.reload();
}

const editor = canOperate ? new Editor({ name, onSaved }) : null;
const strip = canOperate ? null : new Strip(find("#strip"), null);

function showReadOnly() {
  if (model.isLoaded) strip?.show({ draft: draftOf(model.chain), types, selected: -1, badFields: [] });
}

async function loadTypes() {
  try {
    const rows = await nfTypes();
    types = new Map(rows.map((type) => [type.slug, type]));
    editor?.takeTypes(rows);
    showReadOnly();
    drawSample();
  } catch (error) {
    fail("NF types not loaded", error);
    setTimeout(loadTypes, 5000);
  }
}

/** /chains/new/?draw=monitor,ids,... begins with these types; undo takes them back. */
function drawSample() {
  const wanted = new URLSearchParams(location.search).get("draw")?.split(",") ?? [];
  if (name || !editor || editor.draft.nfs.length) return;
  for (const type of wanted) if (editor.types.has(type)) editor.add(type);
}

// Operations: each is a job, shown to its end.

async function runPlan() {
  find("#failure").replaceChildren();
  if (editor.history.isDirty && !(await editor.save())) return;
  await jobsLine.run("Plan", () => plan(name));
}

async function runApply(planId) {
  const job = await jobsLine.run(`Apply plan ${planId}`, () => apply(planId));
  if (job?.state === "succeeded" && !editor.history.isDirty) reveal(find("#live"));
}

async function askApply(wanted) {
  try {
    const planId = await confirmPlan(name, wanted);
    if (planId) await runApply(planId);
  } catch (error) {
    fail("No preview", error);
  }
}

/** A new chain continues on its own page, which its first save opens. */
async function saveAndApply() {
  find("#failure").replaceChildren();
  wantsApply = true;
  const isSaved = !editor.history.isDirty || (await editor.save());
  wantsApply = false;
  if (!isSaved || !name) return;
  find("#job-line").scrollIntoView({ block: "nearest" });
  const job = await jobsLine.run("Plan", () => plan(name));
  if (job?.state === "succeeded") await askApply(job.result.plan);
}

function addSaveAndApply() {
  const button = make("button", { class: "button button-primary button-small", type: "button", id: "save-apply" }, "Save and apply");
  button.addEventListener("click", () => button.ariaDisabled === "true" || saveAndApply());
  find("#save").classList.remove("button-primary");
  find("#save").after(button);
}

async function askRemove() {
  if (await isConfirmed(find("#confirm-remove"))) await jobsLine.run("Undeploy", () => remove(name));
}

async function askDelete() {
  if (!(await isConfirmed(find("#confirm-delete")))) return;
  try {
    await chainDelete(name, model.chain.version);
    editor.history.reset(editor.draft);
    location.assign("/chains/");
  } catch (error) {
    fail("Not deleted", error);
  }
}

async function runVerify() {
  find("#verified").replaceChildren();
  const job = await jobsLine.run(`Verify plan ${model.plan.id}`, () => verify(model.plan.id));
  if (job?.state !== "succeeded") return;
  try {
    find("#verified").replaceChildren(...(await fetchPart({ part: "verified", job: job.id })));
  } catch (error) {
    fail("Rule hits not loaded", error);
  }
}

async function runTrace() {
  const job = await jobsLine.run("Trace a packet", () => trace(name));
  if (job?.state !== "succeeded" || !job.result?.hops) return;
  setText(find("#job-line .job-words"), `packet ${job.result.packet_id ?? "–"}, ${job.result.hops.length} hops`);
  reveal(find("#live"));
  await fetchNow();
  find("#trace")?.scrollIntoView({ block: "nearest" });
}

const OPERATIONS = {
  plan: runPlan,
  apply: () => askApply(model.plan.id),
  verify: runVerify,
  rollback: () => askApply("previous"),
  trace: runTrace,
  remove: askRemove,
  delete: askDelete,
};

/** Whether a change of this chain is on its way to the devices. */
const isApplying = () => ["pending", "applying"].includes(model.deployment?.status);

/** Which operations make sense now. */
function showOperations() {
  if (!canOperate) return;
  const { deployment, plan: newest } = model;
  const isBusy = jobsLine.isBusy || isApplying();
  find("#save-apply").ariaDisabled = String(isBusy || editor.isSaving || editor.problems().length > 0);
  if (!name) return;
  const can = {
    plan: editor.version !== null && !editor.problems().length,
    apply: newest?.kind === "plan" && newest.id !== model.livePlan?.id,
    verify: newest?.kind === "plan",
    rollback: Boolean(deployment?.is_active && deployment.previous),
    trace: model.isLive,
    remove: model.isLive,
    delete: model.isLoaded && !model.isLive,
  };
  for (const [operation, isPossible] of Object.entries(can)) {
    const button = find(`[data-operation="${operation}"]`);
    button.disabled = false; // a disabled one loses the keyboard's focus
    button.ariaDisabled = String(isBusy || !isPossible);
  }
  setText(find('[data-operation="plan"] .words'), editor.history.isDirty ? "Save and plan" : "Plan");
  setText(find('[data-operation="apply"] .words'), newest?.kind === "plan" ? `Apply plan ${newest.id}` : "Apply");
}

// What is shown.

function drawCharts() {
  chartsQueued = false;
  if (!model.isLive || document.visibilityState === "hidden") return;
  const sloMs = model.chain.slo_p99_ms;
  // A hidden chart has no size yet.
  if (!find("#status").hidden) showHistory(find("#latency-history"), model.history, sloMs);
  if (find("#counters").hidden) return;
  if (!showSpread(find("#spread"), model.newest, model.livePlan, sloMs)) setText(find("#spread .empty"), "No packets measured yet.");
  showBranches(find("#branches"), model.hopsThere, model.livePlan);
  if (!showHistograms(find("#histograms"), model.hopsThere)) setText(find("#histograms .empty"), "No packets measured in the last second.");
}

function showStaleness() {
  const isOld = model.newest !== null && (stream.state === "stale" || !model.isFresh(stream.nowS()));
  find("#charts-stale").hidden = !isOld;
  setText(find("#charts-stale"), isOld ? `Stale: last measured at ${clock(model.newest.at_s)}.` : "");
}

function queueCharts() {
  if (chartsQueued || !model.isLive) return;
  chartsQueued = true;
  (globalThis.requestIdleCallback ?? setTimeout)(drawCharts, { timeout: 500 });
}

/** Show what a snapshot or an event changed, and let the server render the rest. */
function show() {
  setText(find("#chain-title"), model.chain.title || model.chain.name);
  for (const part of findAll("[data-when-live]")) part.hidden = part.dataset.whenLive !== String(model.isLive);
  showReadOnly();
  showOperations();
  queueCharts();
  ask();
}

function takeSnapshot(data) {
  const before = model.chain?.version;
  model.load(data);
  if (editor?.version === null) editor.takeChain(data.chain);
  else if (before !== data.chain.version) editor?.takeNews(data.chain);
  show();
  fetchNow();
  find("#chain").dataset.loaded = "true";
  if (editor && history.state?.[APPLY_NEXT]) {
    history.replaceState(null, "");
    saveAndApply();
  }
}

/** Hidden parts are no longer fetched. The editor stays, so that nothing typed is lost. */
function showDeleted() {
  fail("Deleted", new Error("this chain has been deleted"));
  for (const part of findAll("[data-source], .operations")) part.hidden = true;
}

function takeEvent(event, data) {
  model.apply(event, data);
  if (event === "chain_changed") editor?.takeNews(data.chain);
  if (event === "chain_removed") showDeleted();
  else if (["telemetry", "hops", "latency"].includes(event)) queueCharts();
  else show();
}

function start() {
  for (const [operation, run] of Object.entries(OPERATIONS)) find(`[data-operation="${operation}"]`)?.addEventListener("click", ({ currentTarget }) => currentTarget.ariaDisabled === "true" || run());
  onAction("apply", askApply);
  if (editor) addSaveAndApply();
  if (name) {
    stream.subscribe(`chain:${name}`, takeSnapshot, takeEvent, (error) => fail("No live data", new Error(error.message)));
    setInterval(showStaleness, 1000);
  } else {
    editor.offerKept();
    editor.changed();
    find("#chain").dataset.loaded = "true";
  }
  loadTypes();
  showOperations();
  for (const event of ["chainbusy", "chaindraft"]) addEventListener(event, showOperations);
  for (const event of ["themechange", "tabshown"]) addEventListener(event, drawCharts);
}

start();
