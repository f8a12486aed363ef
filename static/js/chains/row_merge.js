// Two operators changed one list, such as a firewall's rules. A row is known by its content. Pure.

import { canonical } from "./model.js";

/**
 * @typedef {object} Changes What one operator did to a list.
 * @property {Set<string>} removed An edited row counts as removed, and as added.
 * @property {Map<number, any[]>} added By the position in the original before which they stand.
 * @property {Set<string>} addedKeys
 */

/** Null where rows were moved or are not unique. @param {any[]} base @param {any[]} edited @returns {Changes | null} */
function changesOf(base, edited) {
  const positions = new Map(base.map((row, index) => [canonical(row), index]));
  const keys = new Set(edited.map(canonical));
  if (positions.size < base.length || keys.size < edited.length) return null;
  const added = new Map();
  let next = 0;
  for (const row of edited) {
    const position = positions.get(canonical(row));
    if (position === undefined) {
      if (!added.has(next)) added.set(next, []);
      added.get(next).push(row);
    } else if (position < next) return null;
    else next = position + 1;
  }
  const removed = new Set([...positions.keys()].filter((key) => !keys.has(key)));
  return { removed, added, addedKeys: new Set([...keys].filter((key) => !positions.has(key))) };
}

/** The list with the changes of both, or null where a person must choose. @param {any} base @param {any} mine @param {any} theirs */
export function mergedList(base, mine, theirs) {
  const [before, ...edited] = [base, mine, theirs].map((list) => list ?? []);
  if (![before, ...edited].every(Array.isArray)) return null;
  const [ours, others] = edited.map((list) => changesOf(before, list));
  if (!ours || !others) return null;
  // Both may have edited the same row, or one has edited what the other has removed.
  const hasSharedRow = [...ours.removed].some((key) => others.removed.has(key));
  if (hasSharedRow && ours.added.size + others.added.size > 0) return null;
  const merged = [];
  for (let position = 0; position <= before.length; position += 1) {
    const key = position < before.length ? canonical(before[position]) : "";
    const own = (ours.added.get(position) ?? []).filter((row) => !others.addedKeys.has(canonical(row)));
    const other = others.added.get(position) ?? [];
    // What is inserted before a row also stands before the row that replaces it.
    merged.push(others.removed.has(key) ? [...own, ...other] : [...other, ...own]);
    if (key && !ours.removed.has(key) && !others.removed.has(key)) merged.push([before[position]]);
  }
  return merged.flat();
}

/** The rows that a list has lost and gained, as lines. @param {any[]} base @param {any[]} edited */
export function listChangeWords(base, edited) {
  const [before, after] = [base, edited].map((list) => new Set(list.map(canonical)));
  const lost = base.filter((row) => !after.has(canonical(row))).map((row) => `− ${rowWords(row)}`);
  const gained = edited.filter((row) => !before.has(canonical(row))).map((row) => `+ ${rowWords(row)}`);
  const unchanged = canonical(base) === canonical(edited) ? "unchanged" : "rows moved or repeated";
  return [...lost, ...gained].join("\n") || unchanged;
}

/** @param {any} row */
function rowWords(row) {
  if (row === null || typeof row !== "object") return String(row);
  return Object.entries(row).map(([name, value]) => `${name} ${typeof value === "object" ? JSON.stringify(value) : value}`).join(", ");
}
