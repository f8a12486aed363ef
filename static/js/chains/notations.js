// How the values of a schema are typed. Text that is no such value goes into the draft as it is, and the portal says why.

import { parseJson } from "../text_input.js";
import { numberOf } from "./model.js";

/**
 * @import { Choices, Notation } from "./controls.js"
 * @typedef {Record<string, any>} Schema See apps/chains/engine/nfs/parameters.py.
 */

/** @type {[string, number][]} */
const RATE_UNITS = [["Tbit/s", 1e12], ["Gbit/s", 1e9], ["Mbit/s", 1e6], ["kbit/s", 1e3]];
/** @type {Record<string, string>} */
const PROTOCOL_NAMES = { 6: "tcp", 17: "udp", 132: "sctp" };

/** @param {any} value @returns {value is Record<string, any>} */
export const isObject = (value) => typeof value === "object" && value !== null && !Array.isArray(value);

/** @param {string} text */
const wholeOrText = (text) => (/^(0|[1-9]\d{0,14})$/.test(text) ? Number(text) : text);

/** @param {string} text */
function numberOrText(text) {
  const value = numberOf(text);
  return Number.isFinite(value) ? value : text.trim();
}

/** A rate with the largest unit that shows it exactly. @param {number | string} rate */
export function rateText(rate) {
  if (typeof rate !== "number") return rate;
  const [unit, factor] = RATE_UNITS.find(([, each]) => rate >= each && (rate * 100) % each === 0) ?? ["bit/s", 1];
  return `${rate / factor} ${unit}`;
}

/** @param {string} text */
function portsOf(text) {
  const parts = text.replace(/\s*[-–]\s*/g, "-").split(/[\s,;]+/).filter(Boolean);
  if (text.trim().toLowerCase() === "any") return undefined;
  if (!parts.length || !parts.every((part) => /^[1-9]\d*(-\d+)?$/.test(part))) return text.trim();
  return parts.length > 1 ? parts.map(wholeOrText) : wholeOrText(parts[0]);
}

/** The services of a rule that has proto and dst_port; undefined for any. @param {Record<string, any>} rule */
export function servicesOf({ proto, dst_port: ports }) {
  const name = typeof proto === "number" ? (PROTOCOL_NAMES[proto] ?? `ip:${proto}`) : proto || "any";
  const listed = [ports ?? []].flat().join(",");
  if (listed) return `${name}:${listed}`;
  return name === "any" ? undefined : String(name);
}

/** @param {any} end @param {Choices} choices */
function unknownNetwork(end, { networks }) {
  const name = /^network:\s*(.+)$/.exec(String(end).toLowerCase())?.[1];
  return name && networks && !Object.hasOwn(networks, name) ? `▲ The attachment point has no network ${name}, so this matches nothing.` : "";
}

/** @type {Record<string, Partial<Notation>>} */
const FORMATS = {
  multiline: { read: (text) => text, rows: 8 },
  verbatim: { read: (text) => text },
  "bit-rate": { read: (text) => wholeOrText(text.trim()), write: rateText },
  ports: { read: portsOf, write: (ports) => [ports].flat().join(", ") },
  protocol: { read: (text) => wholeOrText(text.trim().toLowerCase()) },
  endpoint: {
    suggest: ({ networks }) => ["any", ...Object.keys(networks ?? {}).map((name) => `network:${name}`)],
    warn: unknownNetwork,
  },
};

/** @param {Schema} schema @returns {Notation} */
function scalarNotation(schema) {
  const isNumber = schema.type === "integer" || schema.type === "number";
  return {
    read: isNumber ? numberOrText : (text) => text.trim(),
    write: String,
    suggest: schema.format === "protocol" ? () => schema.examples : undefined,
    example: schema.format === "multiline" ? schema.examples?.[0] : undefined,
    ...FORMATS[schema.format],
  };
}

/** @param {Schema} items */
const isOnLines = (items) => items.type === "string" && (!items.format || items.format === "website");

/** @param {Schema} schema @returns {Notation} */
function listNotation({ items }) {
  const { read } = scalarNotation(items);
  // Free text may hold spaces and commas. The portal reads a line of websites as it reads that of a list.
  const between = isOnLines(items) ? "\n" : /[\s,;]+/;
  return {
    read: (text) => (text.trim() === "[]" ? [] : text.split(between).filter((part) => part.trim()).map(read)),
    write: (list) => list.join(isOnLines(items) ? "\n" : ", "),
    rows: isOnLines(items) ? (items.format ? 8 : 3) : undefined,
  };
}

/** How to separate the items of a list. @param {Schema} schema */
export function listHint(schema) {
  const none = schema.default?.length && !schema.minItems ? "; [] for none" : "";
  return `${isOnLines(schema.items) ? "One per line" : "Separated by commas"}${none}.`;
}

/** The notation of a scalar or a list of scalars. An empty input means the default. @param {Schema} schema @returns {Notation} */
export function notationOf(schema) {
  const notation = schema.type === "array" ? listNotation(schema) : scalarNotation(schema);
  const fallback = "default" in schema ? notation.write(schema.default) : "";
  const example = schema.examples?.length && !notation.example ? `e.g. ${notation.write(schema.examples[0])}` : "";
  const unset = schema["x-unset"] === "empty" ? "" : schema["x-unset"];
  return {
    ...notation,
    read: (text) => (text.trim() ? notation.read(text) : undefined),
    write: (value) => notation.write(value) || (fallback && Array.isArray(value) ? "[]" : ""),
    placeholder: fallback || unset || example || undefined,
  };
}

/** @type {Notation} */
export const JSON_NOTATION = {
  read(text) {
    let value;
    try {
      value = text.trim() ? parseJson(text) : {};
    } catch (error) {
      throw new Error(`invalid JSON: ${/** @type {Error} */ (error).message}`);
    }
    if (!isObject(value)) throw new Error('must be a JSON object, such as {"rules": []}');
    return value;
  },
  write: (value) => JSON.stringify(value, null, 2),
  rows: 16,
};
