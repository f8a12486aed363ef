// What a type's schema says about the parameters of an NF: those that are missing, and what to warn of.

/**
 * @import { Schema } from "./notations.js"
 * @typedef {{implementation: string, form_schema: Schema | null} & Record<string, any>} NfType
 */

/** The names of the properties that the operator must set. @param {Schema | null | undefined} schema @returns {string[]} */
export const requiredOf = (schema) => (schema?.required ?? []).filter((/** @type {string} */ name) => !("default" in (schema?.properties[name] ?? {})));

/** @param {Record<string, any>} params Of a firewall. */
function allowsNothing({ rules, default: fallback }) {
  const actions = [fallback, ...(Array.isArray(rules) ? rules.map((rule) => rule?.action) : [])];
  return !actions.includes("allow");
}

/** What an operator must know before packets meet an NF; "" for nothing. @param {{params: Record<string, any>}} nf @param {NfType | undefined} type @returns {string} */
export function warningOf({ params }, type) {
  if (type?.implementation === "firewall" && allowsNothing(params)) return "drops all traffic: no allow rule";
  return requiredOf(type?.form_schema).some((name) => !(name in params)) ? "needs parameters" : "";
}
