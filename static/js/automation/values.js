// Inputs for the values of declared fields. The portal validates, so text that does not parse is sent as it is.

import { make } from "../dom.js";

const REFERENCE = /^\{\w+(\.[\w-]+)*\}$/;
let listCount = 0;

function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

/** The value of an input's text, or null if it is empty. A list is JSON or separated by commas. */
export function valueOf(field, typed) {
  const text = typed.trim();
  if (text === "") return null;
  if (REFERENCE.test(text)) return text;
  if (field.type === "object" || (field.is_list && text.startsWith("["))) return parsed(text);
  if (field.is_list) return text.split(",").map((item) => valueOf({ type: field.type }, item)).filter((item) => item !== null);
  return ["string", "address"].includes(field.type) ? text : parsed(text);
}

/** The inverse of valueOf. */
export function textOf(value) {
  if (value === null || value === undefined) return "";
  if (Array.isArray(value) && value.every((item) => !/[,[{]/.test(JSON.stringify(item)))) return value.join(", ");
  return typeof value === "string" ? value : JSON.stringify(value);
}

/** A select of [value, label] pairs. It keeps a chosen value that is no longer offered. */
export function select(options, chosen, attributes) {
  const all = options.some(([value]) => value === chosen) ? options : [[chosen, chosen], ...options];
  return make("select", attributes, all.map(([value, label]) => make("option", { value, selected: value === chosen }, label)));
}

/** The elements that edit one value: a select if it has fixed choices, else a text input with suggestions. */
export function valueInput(field, value, attributes, onChange, references = []) {
  const choices = field.type === "boolean" ? ["true", "false"] : field.choices;
  const offered = [...references, ...choices, ...field.suggestions];
  const common = { ...attributes, oninput: ({ target }) => onChange(valueOf(field, target.value)) };
  if (choices.length && !field.is_list) return [select([["", ""], ...offered.map((each) => [each, each])], textOf(value), common)];
  const list = `suggestions-${(listCount += 1)}`;
  const hint = field.keys.length ? `JSON with ${field.keys.join(", ")}` : field.is_list && "Comma-separated";
  return [
    make("input", { ...common, type: "text", value: textOf(value), list, spellcheck: "false", placeholder: textOf(field.default) || hint }),
    make("datalist", { id: list }, offered.map((each) => make("option", { value: each }))),
  ];
}
