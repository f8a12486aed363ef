// What an operator reads of connections: states, evidence, confidence, sizes.

import { make, makeSvg } from "../dom.js";
import { percent } from "../format.js";

export const EVIDENCE = {
  token: "MP_JOIN token",
  key: "same key",
  idsn: "initial DSN",
  data_fin: "same DATA_FIN",
  both_spaces: "DSN overlap, both directions",
  one_space_64: "DSN overlap, one direction",
  aligned_32: "32-bit DSN alignment",
  equal_32: "same 32-bit DSN",
  coverage: "coverage",
};
const HARD = new Set(["token"]); // a join proves that it knows both keys; numbers may be chosen
const STATES = { active: "live", idle: "idle", ended: "idle", gone: "idle", closed: "idle" };

export const evidenceWords = (kind) => EVIDENCE[kind] ?? kind.replaceAll("_", " ");
export const isHard = (kind) => HARD.has(kind);
export const connectionChip = (state) => [STATES[state] ?? "unknown", state];

/** A confidence never rounds up to certainty. */
export function confidence(value) {
  if (typeof value !== "number") return "–";
  if (value > 0.9999) return "> 99.99 %";
  return percent(Math.floor(value * 10000) / 10000);
}

/** A probability that something holds by chance. */
export function chance(value) {
  if (typeof value !== "number") return "–";
  if (value === 0) return "0";
  if (value >= 0.001) return percent(value);
  return value.toExponential(1);
}

export function size(bytes) {
  if (typeof bytes !== "number") return "–";
  if (bytes >= 2 ** 30) return `${(bytes / 2 ** 30).toFixed(2)} GiB`;
  if (bytes >= 2 ** 20) return `${(bytes / 2 ** 20).toFixed(1)} MiB`;
  return bytes >= 1024 ? `${(bytes / 1024).toFixed(1)} KiB` : `${bytes} B`;
}

export const count = (value) => (typeof value === "number" ? value.toLocaleString("en") : "–");

/** How many of what: 1 alarm, 2 alarms. */
export const many = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** The coverage of each direction for which there is an estimate. */
export const coverages = (row) => [row.coverage_ratio_ab, row.coverage_ratio_ba].filter((value) => typeof value === "number");
export const coverage = (row) => coverages(row).map((value) => percent(value)).join(" / ") || "–";

export const evidenceTags = (kinds) => make("span", { class: "tags" }, kinds.map((kind) => make("span", { class: "tag", title: isHard(kind) ? "hard evidence" : "statistical evidence" }, `${isHard(kind) ? "◆" : "◇"} ${evidenceWords(kind)}`)));

export const connectionLink = (row) => make("a", { href: `/mptcp/connections/${row.id}/`, class: "ends number" }, make("span", null, row.client), make("span", { class: "small" }, `→ ${row.server}`));

/** The options of an analysis. */
export function optionWords(options) {
  const words = [];
  if (options.sample < 1) words.push(`${percent(options.sample)} of the packets`);
  if (options.start_after_s > 0) words.push(`first ${options.start_after_s} s skipped`);
  if (options.direction) words.push(options.direction === "c2s" ? "client to server only" : "server to client only");
  if (options.without_tokens) words.push("without keys and tokens");
  if (options.width32) words.push("32-bit DSNs");
  return words.join(", ") || "all";
}

const CAPTURE_STATES = { waiting: "queued", reading: "running", ready: "ok", failed: "failed" };
export const captureState = (state) => [CAPTURE_STATES[state] ?? "unknown", state];

const MARKS = ["circle", "square", "triangle-up", "diamond", "x"];
const DASHES = ["solid", "dash", "dot", "longdash", "dashdot"];
const SHAPES = ["M8 0a4 4 0 1 0 .01 0Z", "M4 0h8v8H4Z", "M8 0 12 8H4Z", "M8 0 12 4 8 8 4 4Z", "M4 0l4 4 4-4-4 4 4 4-4-4-4 4 4-4Z"];
export const markOf = (index) => MARKS[index % MARKS.length];
export const dashOf = (index) => DASHES[Math.floor(index / MARKS.length) % DASHES.length];

/** The mark of a subflow beside its name: shape and colour as in the picture. */
export const seriesMark = (index) =>
  makeSvg("svg", { viewBox: "0 0 16 8", class: "series-mark", "data-series": index % 5, "aria-hidden": "true" }, makeSvg("path", { d: SHAPES[index % SHAPES.length], fill: "currentColor", stroke: "currentColor", "stroke-width": index % SHAPES.length === 4 ? 1.5 : 0 }));
