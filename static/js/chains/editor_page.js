// The page of one chain: what it does now, the drawing board, the proposal, and its past.

import { find, findAll, make, setText, stateChip } from "../dom.js";
import { clock } from "../format.js";
import { openLive } from "../live_status.js";
import { failureWords } from "../rest.js";
import { reveal } from "../tabs.js";
import { AlertsPanel } from "./alerts_panel.js";
import { apply, chainDelete, nfTypes, plan, remove, rollback, trace, verify } from "./api.js";
import { followBaseline } from "./baseline.js";
import { showBranches, showHistory, showSpread } from "./charts.js";
import { showHistograms } from "./histograms.js";
import { Editor } from "./editor.js";
import { JobsLine } from "./jobs_line.js";
import { LiveChain } from "./live_model.js";
import { showDeployment, showHops, showLiveGraph, showMeasured, showTrace, showVerdict, verdictOf } from "./live_panel.js";
import { PastPanel } from "./past_panel.js";
import { confirmPlan } from "./preview.js";
import { showMet } from "./proposal.js";
import { readOnlyChain } from "./read_only.js";
import { packetRate } from "./words.js";

const options = find("#chain").dataset;
const canOperate = options.canOperate === "true";
const { name } = options;
const APPLY_NEXT = "applyNext";
const model = new LiveChain();
let stream = null;
let jobsLine = null;
let chartsQueued = false;
let wantsApply = false;
let types = new Map(); // the catalogue, for those who only look

function fail(what, error) {
  find("#failure").replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", what), make("span", null, failureWords(error))));
}

/** A new chain gets an address with its first save. */
function onSaved(chain) {
  if (name) return;
  editor.history.reset(editor.draft);
  history.replaceState({ [APPLY_NEXT]: wantsApply }, "", `/chains/${encodeURIComponent(chain.name)}/`);
  location.reload();
}

const editor = canOperate ? new Editor({ name, onSaved }) : null;
const alerts = name ? new AlertsPanel(name) : null;
const past = name ? new PastPanel(name, canOperate ? { apply: askApply, restored: (chain) => editor.takeNews(chain) } : null) : null;

async function loadTypes() {
  try {
    const rows = await nfTypes();
    types = new Map(rows.map((type) => [type.slug, type]));
    editor?.takeTypes(rows);
    if (!editor && model.isLoaded) readOnlyChain(model.chain, model.plan, types);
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
  const job = await jobsLine.run("Plan", () => plan(name));
  if (job?.state === "succeeded") find("#planned").scrollIntoView({ block: "nearest" });
}

async function runApply(planId) {
  const job = await jobsLine.run(`Apply plan ${planId}`, () => apply(planId));
  if (job?.state === "succeeded" && !editor.history.isDirty) reveal(find("#live"));
}

async function askApply(planId) {
  try {
    if (await confirmPlan(planId)) await runApply(planId);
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

function askRemove() {
  const dialog = find("#confirm-remove");
  dialog.returnValue = "";
  dialog.onclose = () => dialog.returnValue === "yes" && jobsLine.run("Undeploy", () => remove(name));
  dialog.showModal();
}

function askDelete() {
  const dialog = find("#confirm-delete");
  dialog.returnValue = "";
  dialog.onclose = async () => {
    if (dialog.returnValue !== "yes") return;
    try {
      await chainDelete(name, model.chain.version);
      editor.history.reset(editor.draft);
      location.assign("/chains/");
    } catch (error) {
      fail("Not deleted", error);
    }
  };
  dialog.showModal();
}

async function runVerify() {
  const job = await jobsLine.run(`Verify plan ${model.plan.id}`, () => verify(model.plan.id));
  showMet(find("#verified"), job?.result?.met);
}

async function runTrace() {
  const job = await jobsLine.run("Trace a packet", () => trace(name));
  if (job?.state !== "succeeded" || !job.result?.hops) return;
  setText(find("#job-line .job-words"), `packet ${job.result.packet_id ?? "–"}, ${job.result.hops.length} hops`);
  model.takeTrace({ packet_id: null, at_s: stream.nowS(), ...job.result });
  show();
  reveal(find("#trace"));
  find("#trace").scrollIntoView({ block: "nearest" });
}

const OPERATIONS = {
  plan: runPlan,
  apply: () => askApply(model.plan.id),
  verify: runVerify,
  rollback: () => jobsLine.run("Roll back", () => rollback(name)),
  trace: runTrace,
  remove: askRemove,
  delete: askDelete,
};

/** Whether a change of this chain is on its way to the devices. */
const isApplying = () => ["pending", "applying"].includes(model.status);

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

function showPlanned() {
  const { plan: newest } = model;
  const holder = find("#planned");
  const hasFailed = model.deployment?.status === "failed" && model.deployment.plan === newest?.id;
  const isShown = Boolean(newest) && newest.id !== model.livePlan?.id && !isApplying() && !hasFailed;
  holder.hidden = !isShown;
  if (!isShown) return;
  const key = JSON.stringify([newest.id, model.chain.version]);
  if (holder.plannedKey === key) return;
  holder.plannedKey = key;
  const isOld = newest.chain_version !== model.chain.version;
  const isPlan = newest.kind === "plan";
  const link = make("a", { href: `/chains/plans/${newest.id}/` }, `Plan ${newest.id}`);
  const words = isPlan ? ` is ready to apply${newest.note ? ` (${newest.note})` : ""}.` : `: ${newest.message}`;
  holder.replaceChildren(make("div", { class: "notice", "data-level": isPlan ? (isOld ? "warning" : "ok") : "error", "data-planned": newest.kind },
    stateChip(isPlan ? (isOld ? "warning" : "info") : "failed", isPlan ? (isOld ? "outdated plan" : "planned") : "no plan"), make("span", null, link, words)));
}

function drawCharts() {
  chartsQueued = false;
  if (!model.isLive || document.visibilityState === "hidden") return;
  const sloMs = model.chain.slo_p99_ms;
  const isDrawn = showSpread(find("#spread"), model.newest, model.livePlan, sloMs);
  if (!isDrawn) setText(find("#spread .empty"), "No packets measured yet.");
  showBranches(find("#branches"), model.hopsThere, model.livePlan);
  if (!showHistograms(find("#histograms"), find("#histograms-table"), model.hopsThere)) setText(find("#histograms .empty"), "No packets measured in the last second.");
  showHistory(find("#latency-history"), model.history, sloMs);
  const isOld = stream.state === "stale" || !model.isFresh(stream.nowS());
  find("#charts-stale").hidden = !isOld;
  setText(find("#charts-stale"), isOld && model.newest ? `Stale: last measured at ${clock(model.newest.at_s)}.` : "");
}

function queueCharts() {
  if (chartsQueued || !model.isLive) return;
  chartsQueued = true;
  (globalThis.requestIdleCallback ?? setTimeout)(drawCharts, { timeout: 500 });
}

function show() {
  if (!model.isLoaded) return;
  const nowS = stream.nowS();
  const isStale = stream.state === "stale";
  const isFresh = !isStale && model.isFresh(nowS);
  const rate = isFresh ? `${packetRate(model.newest.rate_pps)}, planned for ${packetRate(model.livePlan?.rate_pps ?? model.chain.rate_pps)}` : `planned for ${packetRate(model.chain.rate_pps)}`;
  showVerdict(find("#verdict"), verdictOf(model, nowS, isStale), rate);
  for (const part of findAll("[data-when-live]")) part.hidden = part.dataset.whenLive !== String(model.isLive);
  showDeployment(find("#deployment"), model.deployment);
  if (model.isLive) {
    showLiveGraph(find("#live-graph"), model);
    showMeasured(find("#measured"), model, isStale ? Infinity : nowS);
    showHops(find("#hops"), model, nowS);
  }
  showTrace(find("#trace"), find("#live-graph"), model);
  showPlanned();
  showOperations();
  past?.refresh(JSON.stringify([model.plan?.id, model.proposedId, model.chain.version, model.livePlan?.id]), model.livePlan?.id);
}

function takeSnapshot(data) {
  const before = model.chain?.version;
  model.load(data);
  alerts.load();
  setText(find("#chain-title"), data.chain.title || data.chain.name);
  if (!editor) readOnlyChain(data.chain, model.plan, types);
  else if (editor.version === null) editor.takeChain(data.chain);
  else if (before !== data.chain.version) editor.takeNews(data.chain);
  show();
  queueCharts();
  find("#chain").dataset.loaded = "true";
  if (editor && history.state?.[APPLY_NEXT]) {
    history.replaceState(null, "");
    saveAndApply();
  }
}

function takeEvent(event, data) {
  if (event === "nf_alert") {
    alerts.add([data.alert]);
    return;
  }
  model.apply(event, data);
  if (event === "chain_changed") {
    setText(find("#chain-title"), data.chain.title || data.chain.name);
    if (editor) editor.takeNews(data.chain);
    else readOnlyChain(data.chain, model.plan, types);
  }
  if (event === "plan_ready" && !editor) readOnlyChain(model.chain, model.plan, types);
  if (model.isRemoved) fail("Deleted", new Error("this chain has been deleted"));
  show();
  queueCharts();
}

function redraw() {
  if (model.isLive) drawCharts();
}

function start() {
  stream = openLive((made) => {
    stream = made;
    const refused = (error) => fail("No live data", new Error(error.message));
    if (name) made.subscribe(`chain:${name}`, takeSnapshot, takeEvent, refused);
    else made.subscribe("chains", () => {}, () => {}, refused);
    followBaseline(made);
  });
  jobsLine = new JobsLine(find("#job-line"), stream);
  for (const [operation, run] of Object.entries(OPERATIONS)) find(`[data-operation="${operation}"]`)?.addEventListener("click", ({ currentTarget }) => currentTarget.ariaDisabled === "true" || run());
  if (editor) addSaveAndApply();
  if (editor && !name) {
    editor.offerKept();
    editor.changed();
    find("#chain").dataset.loaded = "true";
  }
  loadTypes();
  setInterval(show, 1000);
  for (const event of ["livechange", "chainbusy", "chaindraft"]) addEventListener(event, () => (event === "livechange" ? show() : showOperations()));
  showOperations();
  addEventListener("themechange", redraw);
  addEventListener("tabshown", redraw);
}

start();
