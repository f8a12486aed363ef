// What a live chain does now: prediction against measurement, counters per hop, alarms, devices, one traced packet.

import { find, make, setData, setState, setText, stateChip } from "../dom.js";
import { clock, clockFine, span } from "../format.js";
import { graphIn } from "./graph.js";
import { leavesOf } from "./layout.js";
import { nfWordsOf, sloChip } from "./proposal.js";
import { chainState, change, count, duration, nfNameOf, packetRate, predicted, targetOf } from "./words.js";

const COUNTERS = ["in", "out", "drop", "copy", "merge", "timeout", "lost", "late", "conflict"];
const BAD_COUNTERS = new Set(["timeout", "lost", "late", "conflict"]);

/** Names the instances that a plan keeps only for their open connections; "" if there are none. */
function drainingOf({ split }) {
  const numbers = (split?.routes ?? []).flatMap((_, route) => (split.buckets.includes(route) ? [] : [route + 1]));
  if (!numbers.length) return "";
  return `; ${numbers.length > 1 ? `instances ${numbers.join(", ")} drain` : `instance ${numbers[0]} drains`} until open connections end`;
}

/** The one line an operator reads first. */
export function verdictOf(model, nowS, isStreamStale) {
  const { chain, newest, livePlan } = model;
  if (!chain) return { state: "unknown", chip: ["connecting", "loading"], words: "Loading …" };
  const chip = chainState(model.status);
  const target = chain.slo_p99_ms;
  if (!model.isLive) {
    const words = { draft: "Not planned yet.", planned: "Planned, but not deployed.", removed: "Not deployed.", failed: "The last deployment failed.", pending: "Deployment queued.", applying: "Deployment in progress." };
    return { state: model.status === "failed" ? "down" : "unknown", chip, words: `${words[model.status] ?? ""} ${model.deployment?.error ?? ""}`.trim() };
  }
  const worst = model.openAlarms.find((alarm) => alarm.severity === "critical");
  if (worst) return { state: "down", chip: ["failed", worst.title.toLowerCase()], words: worst.words };
  const where = `plan ${livePlan.id}, deployment ${model.deployment?.epoch ?? "–"}, on ${livePlan.servers.join(", ")}${drainingOf(livePlan)}`;
  if (isStreamStale || !model.isFresh(nowS)) {
    const when = newest ? `last measured at ${clock(newest.at_s)}` : "nothing measured yet";
    return { state: "unknown", chip: ["stale", "no data"], words: `Live, ${where}; ${when}.` };
  }
  const { flow } = model;
  if (flow && flow.out <= 0 && flow.dropped > 0) {
    return { state: "degraded", chip: ["degraded", "dropping all packets"], words: `Network functions dropped all ${count(flow.dropped)} packets in the last second; ${where}.` };
  }
  if (flow && flow.in > 0 && flow.out <= 0) {
    const late = flow.timedOut > 0 ? `; ${count(flow.timedOut)} timed out` : "";
    return { state: "down", chip: ["failed", "no output"], words: `${count(flow.in)} packets entered in the last second and none left${late}; ${where}.` };
  }
  if (flow && flow.lost > 0) {
    return { state: "degraded", chip: ["degraded", "packet loss"], words: `${count(flow.lost)} frames were lost at the classifier in the last second (MTU exceeded or overload); ${where}.` };
  }
  const open = model.openAlarms.length;
  const isMissed = typeof target === "number" && newest.latency_us_p99 !== null && newest.latency_us_p99 > target * 1000;
  const state = isMissed ? "down" : open ? "degraded" : "up";
  return { state, chip: isMissed ? ["failed", "above target"] : open ? ["degraded", `live, ${open} alarm${open > 1 ? "s" : ""}`] : chip, words: `${newest.latency_us_p99 === null ? "No traffic" : `p99 ${duration(newest.latency_us_p99)}`}${target === null ? "" : `, target ${targetOf(target)}`}; ${where}.` };
}

export function showVerdict(holder, verdict, rateWords) {
  setData(holder, "state", verdict.state);
  setState(find(".state", holder), ...verdict.chip);
  setText(find(".verdict-words", holder), verdict.words);
  setText(find(".total", holder), rateWords);
}

function measuredRow(words, predictedUs, measuredUs, extra = null) {
  return make("tr", null, make("th", { scope: "row" }, words), make("td", { class: "figure" }, predicted(predictedUs)), make("td", { class: "figure", "data-measured": words }, duration(measuredUs)), make("td", { class: "figure" }, change(predictedUs, measuredUs) || "–"), make("td", null, extra));
}

/** Prediction against measurement. */
export function showMeasured(holder, model, nowS) {
  const { livePlan, newest, chain } = model;
  if (!livePlan) return;
  const isFresh = model.isFresh(nowS);
  const now = isFresh ? newest : {};
  const key = JSON.stringify([livePlan.id, now, chain.slo_p99_ms]);
  if (holder.measuredKey === key) return;
  holder.measuredKey = key;
  const slo = typeof now.latency_us_p99 === "number" && chain.slo_p99_ms !== null ? stateChip(...sloChip(now.latency_us_p99, chain.slo_p99_ms * 1000)) : null;
  find("tbody", holder).replaceChildren(
    measuredRow("p50", livePlan.prediction.p50_us, now.latency_us_p50),
    measuredRow("p99", livePlan.prediction.p99_us, now.latency_us_p99, slo),
    make("tr", null, make("th", { scope: "row" }, "rate"), make("td", { class: "figure" }, packetRate(livePlan.rate_pps)), make("td", { class: "figure" }, packetRate(now.rate_pps)), make("td", { class: "figure" }, change(livePlan.rate_pps, now.rate_pps) || "–"), make("td")));
}

const hopName = (hop) => (hop.kind === "nf" ? nfNameOf(hop.nf) || "network function" : hop.kind ?? "–");

/** The classifier's own counters, as a hop: where packets come in, wait for the whole chain, and leave in order. */
function classifierHop({ newest, deployment }) {
  if (!newest?.counters || newest.epoch !== deployment?.epoch) return null;
  const { in: into, out, dropped, timed_out: timeout, in_flight: queue, lost } = newest.counters;
  const device = Object.keys(deployment.devices ?? {}).find((name) => !(deployment.servers ?? []).includes(name));
  return { operator: "", kind: "classifier", device, in: into, out, drop: dropped, timeout, lost, queue, rate_pps: newest.rate_pps, latency_us_p50: newest.latency_us_p50, latency_us_p99: newest.latency_us_p99 };
}

/** The same of replies, where they meet functions. */
function repliesHop(classifier, { newest }) {
  const { replies } = newest?.counters ?? {};
  return classifier && replies ? { operator: "", is_return: true, kind: "classifier", device: classifier.device, in: replies.in, out: replies.out, drop: replies.dropped, timeout: replies.timed_out, queue: replies.in_flight } : null;
}

function hopLabel(hop) {
  if (hop.kind === "classifier") return hop.is_return ? "return path, all deployments" : "whole chain, all deployments";
  return `${hop.is_return ? "return: " : ""}${hop.operator} ${hopName(hop)}`;
}

/** A counter of the classifier, summed over both directions. */
const bothDirections = (counters, name) => (counters?.[name] ?? 0) + (counters?.replies?.[name] ?? 0);

/** Shows how many of the dropped packets got a reply from an NF. */
function showNfReplies(counters) {
  const [sent, suppressed] = ["replies_sent", "replies_suppressed"].map((name) => bothDirections(counters, name));
  setText(find("#hops-replies"), `Replies to dropped packets: ${count(sent)} sent, ${count(suppressed)} suppressed (rate limit, or packets such as multicast that get none).`);
  find("#hops-replies").hidden = !sent && !suppressed;
}

/** Says what the kernel carries, or why not, and explains why NFs count fewer packets than the whole chain. */
function showOffload(counters) {
  const total = (name) => bothDirections(counters, name);
  const sentences = [
    total("kernel_stages") && "The kernel steers packets through this chain's programs and appliances.",
    total("offloaded") && `Flow offload, both directions. Flows in the kernel: ${count(total("offloaded_flows"))}. Packets forwarded there: ${count(total("offloaded"))}.`,
    counters?.kernel_problem && `Packets pass user space, because ${counters.kernel_problem}.`,
    total("processed") > 0 && total("processed") < total("in") && "NFs count the frames that they process; one frame can stand for many packets.",
  ].filter(Boolean);
  setText(find("#hops-offload"), sentences.join(" "));
  find("#hops-offload").hidden = !sentences.length;
}

function showNfCounters(hops) {
  const rows = hops.flatMap((hop) => Object.keys(hop.nf_counters ?? {}).sort().map((name) => make("tr", null,
    make("th", { scope: "row" }, hopLabel(hop)), make("td", null, hop.device), make("td", null, make("code", null, name)), make("td", { class: "figure" }, count(hop.nf_counters[name])))));
  const errors = hops.filter((hop) => hop.nf_error).map((hop) => make("p", { class: "notice", "data-level": "error" }, stateChip("error", "failed"), make("span", null, `${hopLabel(hop)} on ${hop.device}: ${hop.nf_error}`)));
  find("#nf-errors").replaceChildren(...errors);
  find("#nf-counters").hidden = !rows.length && !errors.length;
  find("#nf-counters tbody").replaceChildren(...rows);
}

/** Counters per hop since the epoch began, latencies of the last second. */
export function showHops(body, model, nowS) {
  showOffload(model.newest?.counters);
  showNfReplies(model.newest?.counters);
  const classifier = classifierHop(model);
  const back = model.hops.filter((hop) => hop.is_return);
  const rows = [classifier, ...model.hopsThere, repliesHop(classifier, model), ...back].filter((hop) => hop !== null);
  const key = JSON.stringify(rows);
  const newest = Math.max(...model.hops.map((hop) => hop.at_s ?? 0), 0);
  const isOld = model.hops.length > 0 && nowS - newest > 5;
  setText(find("#hops-stale"), isOld ? `Stale: updated ${span(nowS - newest)} ago, at ${clock(newest)}.` : "");
  find("#hops-stale").hidden = !isOld;
  if (body.hopsKey === key) return;
  body.hopsKey = key;
  showNfCounters(model.hopsThere);
  find("#hops-empty").hidden = rows.length > 0;
  body.replaceChildren(...rows.map((hop) => make("tr", { "data-operator": hop.operator, "data-return": hop.is_return ? "" : null },
    make("th", { scope: "row" }, hopLabel(hop)), make("td", null, hop.kind ?? "–"), make("td", null, hop.device ?? "–"),
    make("td", { class: "figure", "data-rate": "" }, count(hop.rate_pps)),
    ...COUNTERS.map((name) => make("td", { class: "figure", "data-counter": name, "data-bad": BAD_COUNTERS.has(name) && hop[name] > 0 }, count(hop[name]))),
    make("td", { class: "figure" }, duration(hop.latency_us_p50)), make("td", { class: "figure" }, duration(hop.latency_us_p99)), make("td", { class: "figure" }, count(hop.queue)))));
}

const TOLD = [["held_packets", (value) => `${count(value)} packets held`], ["waited_ms", (value) => `waited ${value} ms`], ["lost", (value) => `${count(value)} lost`]];
const toldWords = (told) => TOLD.filter(([name]) => typeof told?.[name] === "number").map(([name, words]) => words(told[name])).join(", ");

/** Where the deployment stands, device by device. */
export function showDeployment(holder, deployment) {
  const key = JSON.stringify(deployment);
  if (holder.deploymentKey === key) return;
  holder.deploymentKey = key;
  if (!deployment) {
    holder.replaceChildren(make("p", { class: "empty" }, "Never deployed."));
    return;
  }
  const devices = Object.entries(deployment.devices ?? {});
  const told = toldWords(deployment.switchover);
  holder.replaceChildren(
    make("p", null, stateChip(...chainState(deployment.status)), ` deployment ${deployment.epoch}, plan ${deployment.plan}, ${deployment.reason || `by ${deployment.created_by || "the portal"}`}`, deployment.live_at ? make("span", null, ", live since ", make("time", { datetime: deployment.live_at }, clock(Date.parse(deployment.live_at) / 1000))) : null),
    deployment.error ? make("p", { class: "notice", "data-level": "error" }, deployment.error) : "",
    told ? make("p", { class: "small soft" }, `Switchover: ${told}.`) : "",
    devices.length ? make("ul", { class: "device-list" }, ...devices.map(([name, facts]) => make("li", { "data-device": name },
      make("a", { href: `/chains/fabric/devices/?find=${encodeURIComponent(name)}` }, name), stateChip(...deviceChip(facts)), make("span", { class: "small soft" }, facts.error || `revision ${facts.revision}`)))) : make("p", { class: "small soft" }, `On ${(deployment.servers ?? []).join(", ")}.`));
}

/** A device has not answered yet while ok is null. */
function deviceChip({ ok }) {
  if (ok === null || ok === undefined) return ["running", "waiting"];
  return ok ? ["ok", "applied"] : ["failed", "rejected"];
}

const FATES = { passed: "passed", released: "forwarded" };
const isDropped = (hop) => /^drop/.test(hop.fate ?? "");

/** Draw the way of one packet in the graph and list its hops. */
export function showTrace(holder, graphHolder, { trace, traceEpoch, livePlan, deployment }) {
  const isOld = traceEpoch !== (deployment?.epoch ?? null);
  const key = JSON.stringify([trace, isOld, livePlan?.id]);
  if (holder.traceKey === key) return;
  holder.traceKey = key;
  holder.hidden = !trace;
  if (!trace || !livePlan) return;
  const leaves = leavesOf(livePlan.root);
  const indexOf = (hop) => leaves.find((leaf) => leaf.name === nfNameOf(hop.nf))?.index;
  const sorted = [...trace.hops].sort((one, other) => (one.at_us ?? Infinity) - (other.at_us ?? Infinity));
  const start = sorted[0]?.at_us ?? 0;
  const met = sorted.filter((hop) => hop.kind === "nf").map(indexOf).filter((index) => index !== undefined);
  const dropped = sorted.find((hop) => hop.kind === "nf" && isDropped(hop));
  graphIn(graphHolder).markPath(isOld ? [] : met, dropped && !isOld ? indexOf(dropped) : null);
  setText(find(".trace-words", holder), `Packet ${trace.packet_id ?? "–"}, traced at ${clockFine(trace.at_s)}: ${sorted.length} hops${dropped ? `, dropped by ${hopName(dropped)}` : ""}.${isOld ? ` The trace is from epoch ${traceEpoch}, which is no longer live.` : ""}`);
  find("tbody", holder).replaceChildren(...sorted.map((hop, index) => make("tr", null,
    make("td", { class: "figure" }, String(index + 1)), make("th", { scope: "row" }, hopName(hop)), make("td", null, hop.kind), make("td", null, hop.server ?? "–"),
    make("td", { class: "figure" }, typeof hop.at_us === "number" ? `+${duration(hop.at_us - start)}` : "–"), make("td", { class: "figure" }, duration(hop.took_us)),
    make("td", null, isDropped(hop) ? stateChip("failed", "dropped") : FATES[hop.fate] ?? hop.fate ?? "–"))));
}

/** The graph of the live plan; network functions with an alarm are marked. */
export function showLiveGraph(holder, model) {
  if (!model.livePlan) return;
  const leaves = leavesOf(model.livePlan.root);
  const named = new Set(model.openAlarms.map((alarm) => nfNameOf(alarm.data?.nf).split(".")[0]));
  const alarmed = leaves.filter((leaf) => named.has(leaf.name)).map((leaf) => leaf.index);
  const graph = graphIn(holder, { label: "Live chain" });
  graph.nfWords = nfWordsOf(model.livePlan);
  graph.show(model.livePlan.root, { alarmed });
}

export const timeOf = (isoText) => make("time", { datetime: isoText }, clock(Date.parse(isoText) / 1000));
