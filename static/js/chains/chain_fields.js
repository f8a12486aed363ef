// The fields of a chain, and those that every NF has besides its parameters.

import { choiceControl, networksControl, switchControl, textControl } from "./controls.js";
import { PROTOCOLS, REPLANS, numberOf, portsOf } from "./model.js";

/**
 * @import { Change, Control } from "./controls.js"
 * @typedef {(change: Change) => Control} Maker
 * @typedef {{path: string, label: string, unit?: string, help?: string, control: Maker}} FieldRow
 */

/** @param {(text: string) => any} read @param {object} [more] @returns {Maker} */
const typed = (read, more) => (change) => textControl({ read, write: String, ...more }, change);
/** @param {() => [any, string][]} options @returns {Maker} */
const choice = (options) => (change) => choiceControl(options, "", change);
/** @type {Maker} */
const flag = (change) => switchControl(false, change);
const text = typed((words) => words.trim());
const prefix = typed((words) => words.trim().replace(/^any$/i, ""), { placeholder: "any" });

/** @param {string} words @param {number} low @param {string} limit */
function numberAbove(words, low, limit) {
  const value = numberOf(words);
  if (value > low && Number.isFinite(value)) return value;
  throw new Error(/\d,\d{3}$/.test(words.trim()) ? "the comma is ambiguous: write 1000, or 1.0" : limit);
}

/** @param {(text: string) => number | null} read */
const decimal = (read) => typed(read, { inputMode: "decimal" });
const positive = decimal((words) => numberAbove(words, 0, "must be above 0"));
const target = decimal((words) => (words.trim() ? numberAbove(words, 0, "must be above 0, or empty for no target") : null));
const variability = decimal((words) => numberAbove(words, -1e-9, "must be 0 or more"));
const rate = decimal((words) => {
  if (/^[1-9]\d{0,2}\.\d\d0$/.test(words.trim())) throw new Error("the point is ambiguous: write 1000, or 1.0");
  return numberAbove(words, 0, "must be above 0");
});

/** @param {number} low @param {number} high */
function whole(low, high) {
  const read = (/** @type {string} */ words) => {
    const value = numberOf(words);
    if (Number.isInteger(value) && value >= low && value <= high) return value;
    throw new Error(`must be a whole number from ${low} to ${high}`);
  };
  return typed(read, { inputMode: low < 0 ? undefined : "numeric" });
}

/** @param {string} words */
function readPorts(words) {
  const ports = portsOf(words);
  if (!ports) throw new Error("must be ports from 1 to 65535, or ranges such as 20-23 of up to 16 ports");
  return ports;
}

const ports = typed(readPorts, { write: (/** @type {number[]} */ list) => list.join(", "), placeholder: "any" });
const chainNames = typed((words) => words.split(/[\s,]+/).filter(Boolean), { write: (/** @type {string[]} */ list) => list.join(", "), placeholder: "none" });
/** @param {() => string[]} names */
const place = (names) => choice(() => [["", "automatic"], ...names().map((name) => /** @type {[string, string]} */ ([name, name]))]);
const ATTACHMENT_POINTS = JSON.parse(document.getElementById("attachment-points")?.textContent ?? "[]");

/** @type {FieldRow} */
export const NAME_FIELD = { path: "name", label: "Name", control: text, help: "Lowercase letters, digits and hyphens. Cannot be changed later." };

/** @type {FieldRow[]} */
export const TRAFFIC_FIELDS = [
  { path: "title", label: "Display name", control: text },
  { path: "attachment", label: "Attachment point", control: place(() => ATTACHMENT_POINTS), help: "The device whose traffic the chain takes. Required if there are several." },
  { path: "match.networks", label: "Site networks", control: networksControl, help: "Takes the traffic from these networks, instead of a source prefix." },
  { path: "match.src", label: "Source", control: prefix, help: "A prefix such as 10.0.0.0/8." },
  { path: "match.dst", label: "Destination", control: prefix },
  { path: "match.proto", label: "Protocol", control: choice(() => PROTOCOLS.map((name) => [name, name || "any"])) },
  { path: "match.dst_port", label: "Destination ports", control: ports, help: "Such as 80, 443, 20-23." },
];

/** @type {FieldRow[]} */
export const CAPACITY_FIELDS = [
  { path: "rate_pps", label: "Rate", unit: "packets/s", control: rate, help: "The load to plan for. It is no limit." },
  { path: "slo_p99_ms", label: "p99 latency target", unit: "ms", control: target, help: "Empty: no target." },
  { path: "instances", label: "Instances per NF", control: whole(1, 8), help: "Connections are distributed over the instances." },
  { path: "fails_over", label: "Server failover", control: flag, help: "Moves the chain when a server is lost. NFs that move lose their state." },
];

/** @type {FieldRow[]} */
export const ADVANCED_FIELDS = [
  { path: "priority", label: "Priority", control: whole(-100, 100), help: "Traffic passes each chain that matches it, the highest priority first. Chains with a NAT or proxy come last." },
  { path: "skips", label: "Skips chains", control: chainNames, help: "This chain's traffic does not pass these chains, including their firewalls." },
  { path: "is_one_way", label: "One way", control: flag, help: "Return traffic bypasses the chain." },
  { path: "keeps_awake", label: "Busy polling", control: flag, help: "Lowers latency at low rates. Uses one core per device while traffic flows." },
  { path: "replan", label: "On drift", control: choice(() => Object.entries(REPLANS)) },
  { path: "packet_bytes", label: "Mean packet size", unit: "bytes", control: positive },
];

/** @param {() => [string, string][]} types @param {() => string[]} servers @returns {FieldRow[]} */
export const nfFields = (types, servers) => [
  { path: "name", label: "Name in this chain", control: text },
  { path: "type", label: "Type", control: choice(types) },
  { path: "pinned_server", label: "Server", control: place(servers) },
  { path: "is_mptcp_aware", label: "MPTCP-aware", control: flag, help: "The NF sees all subflows of a connection as one TCP stream. A drop blocks the whole connection." },
];

/** @param {() => object} catalogued Returns the service time of the NF's type. @returns {FieldRow[]} */
export const modelFields = (catalogued) => [
  { path: "is_state_advisory", label: "Advisory state", control: flag, help: "Lets it run in parallel with an NF that drops. Its counters may then include dropped packets." },
  { path: "service", label: "Override service time", control: (change) => flag((isOwn) => change(isOwn ? { ...catalogued() } : null)) },
  { path: "service.mean_us", label: "Service time, mean", unit: "µs", control: positive },
  { path: "service.scv", label: "Variability (SCV)", control: variability, help: "0: constant, 1: exponential." },
  { path: "service.is_waiting", label: "Waits without using CPU", control: flag },
];
