// Form fields for an NF's parameters, from the JSON Schema of its type. An empty field means the default.
// Only the form of a value is checked here; the portal checks its limits.

import { parseJson } from "../text_input.js";
import { changeNf, numberOf } from "./model.js";

const SCALARS = ["string", "integer", "number"];

function scalarOf(schema, text) {
  if (schema.type === "string") return schema.format === "multiline" ? text : text.trim();
  const value = numberOf(text);
  if (!Number.isFinite(value)) throw new Error(`${text.trim()} is not a number`);
  return value;
}

/** How values of a schema are typed and shown. */
function notationOf(schema) {
  if (SCALARS.includes(schema.type)) return { read: (text) => scalarOf(schema, text), show: String, isLong: schema.format === "multiline", rows: 10 };
  const { items } = schema;
  if (!SCALARS.includes(items?.type) || items.format === "multiline") return { read: parseJson, show: (value) => JSON.stringify(value, null, 2), isLong: true, hint: "JSON." };
  const isFreeText = items.type === "string" && !items.format;
  return {
    read: (text) => (text.trim() === "[]" ? [] : text.split(isFreeText ? "\n" : /[\s,;]+/).filter((part) => part.trim()).map((part) => scalarOf(items, part))),
    show: (value) => [value].flat().join(isFreeText ? "\n" : ", ") || "[]",
    isLong: isFreeText, rows: 3,
    hint: `${isFreeText ? "One per line" : "Separated by commas"}${schema.default?.length && !schema.minItems ? "; [] for none" : ""}.`,
  };
}

function textField(schema, valueOf, set) {
  const { read, show, ...layout } = notationOf(schema);
  const parse = (text) => {
    try {
      return { value: text.trim() ? read(text) : null };
    } catch (error) {
      return { error: error.message };
    }
  };
  const hasDefault = "default" in schema && schema.default.length !== 0;
  const placeholder = hasDefault ? show(schema.default) : schema.examples?.length ? `Example: ${show(schema.examples[0])}` : null;
  return { ...layout, parse, placeholder, format: (value) => (value === null ? "" : show(value)), get: (draft) => valueOf(draft) ?? null, set };
}

function choiceField(schema, valueOf, set) {
  const choices = Object.fromEntries([...("default" in schema ? [] : [["", "not set"]]), ...schema.enum.map((value) => [JSON.stringify(value), String(value)])]);
  return { choices, get: (draft) => JSON.stringify(valueOf(draft) ?? schema.default) ?? "", set: (draft, text) => set(draft, text ? JSON.parse(text) : null) };
}

function inputOf(schema, valueOf, set) {
  if (schema.enum) return choiceField(schema, valueOf, set);
  if (schema.type !== "boolean") return textField(schema, valueOf, set);
  if (!("default" in schema)) return choiceField({ enum: [true, false] }, valueOf, set);
  return { isSwitch: true, get: (draft) => Boolean(valueOf(draft) ?? schema.default), set };
}

/** The rows that settings.js shows for the NF at an index. */
export function schemaFields(index, parameters) {
  return Object.entries(parameters?.properties ?? {}).map(([name, schema]) => {
    const set = (draft, value) => {
      const params = { ...draft.nfs[index].params, [name]: value };
      if (value === null) delete params[name];
      return changeNf(draft, index, { params });
    };
    const input = inputOf(schema, (draft) => draft.nfs[index].params[name], set);
    const help = [requiredOf(parameters).includes(name) && "Required.", schema.description, input.hint].filter(Boolean).join(" ");
    return { ...input, field: `nfs[${index}].params.${name}`, label: schema.title ?? name, help, isParameter: true };
  });
}

/** The names of the parameters that the operator must set. */
export const requiredOf = (parameters) => (parameters?.required ?? []).filter((name) => !("default" in parameters.properties[name]));
