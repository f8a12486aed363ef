// What a type's schema says about the parameters of an NF: those to start with, and those that are missing.

/**
 * @import { Schema } from "./notations.js"
 * @typedef {{implementation: string, form_schema: Schema | null} & Record<string, any>} NfType
 */

/** @param {Schema | null | undefined} schema @returns {[string, Schema][]} */
const propertiesOf = (schema) => Object.entries(schema?.properties ?? {});

/** The names of the properties that the operator must set. @param {Schema | null | undefined} schema @returns {string[]} */
export const requiredOf = (schema) => (schema?.required ?? []).filter((/** @type {string} */ name) => !("default" in (schema?.properties[name] ?? {})));

/** The properties of a new NF or row. @param {Schema | null | undefined} schema @returns {Record<string, any>} */
export function preselectedOf(schema) {
  const preselected = propertiesOf(schema).filter(([, each]) => "x-preselected" in each);
  return Object.fromEntries(preselected.map(([name, each]) => [name, each["x-preselected"]]));
}

/** @param {Record<string, any>} params Of a firewall. */
function allowsNothing({ rules, default: fallback }) {
  const actions = [fallback, ...(Array.isArray(rules) ? rules.map((rule) => rule?.action ?? "allow") : [])];
  return !actions.includes("allow");
}

/** What an operator must know before packets meet an NF; "" for nothing. @param {{params: Record<string, any>}} nf @param {NfType | undefined} type @returns {string} */
export function warningOf({ params }, type) {
  if (type?.implementation === "firewall" && allowsNothing(params)) return "drops all traffic: no allow rule";
  if (requiredOf(type?.form_schema).some((name) => !(name in params))) return "needs parameters";
  const lacking = propertiesOf(type?.form_schema).find(([name, each]) => each["x-without"] && !(name in params));
  return lacking?.[1]["x-without"] ?? "";
}
