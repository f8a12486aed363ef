// The form for any value of a JSON Schema. What the schema does not describe stays in the value, and is listed.

import { make, setText } from "../dom.js";
import { checklistControl, choiceControl, networksControl, smallButton, switchControl, textControl } from "./controls.js";
import { folded, labelled } from "./fields.js";
import { isSame } from "./model.js";
import { isObject, listHint, notationOf, servicesOf } from "./notations.js";
import { requiredOf } from "./params.js";
import { RowList } from "./row_list.js";

/**
 * @import { Change, Control } from "./controls.js"
 * @import { Schema } from "./notations.js"
 */

// The portal sends this in place of a value with such a name, and keeps the value if it gets this back.
const HIDDEN = "secret";
const SECRET_NAME = /key|secret|token|password/i;
/** By format: the key in the choices, the noun, and the page that adds one. @type {Record<string, ["rule_sets" | "lists", string, string]>} */
const STORED = { "rule-set": ["rule_sets", "rule set", "/chains/suricata/rule-sets/"], "block-list": ["lists", "block list", "/lists/"] };

/** @param {string} name @param {any} value */
const isSecret = (name, value) => value === HIDDEN && SECRET_NAME.test(name);
/** @param {Schema} schema */
const isNested = (schema) => schema.type === "object" || schema.type === "array" || schema.format === "multiline";
/** @param {Schema} schema */
const isShort = (schema) => Boolean(schema.enum) || schema.type !== "string";
/** @param {Schema} items */
const isChosen = (items) => Boolean(items.enum) || items.format === "network" || items.format in STORED;
/** @param {Schema} schema */
const isTypedList = ({ type, items }) => type === "array" && !isChosen(items) && !isNested(items) && items.type !== "boolean";
/** @param {any} value */
const wordsOf = (value) => (typeof value === "object" ? JSON.stringify(value) : String(value));

/** Whether the control of a schema can show a value. @param {Schema} schema @param {any} value @returns {boolean} */
function fits(schema, value) {
  if (value === undefined || value === null) return true;
  if (schema.type === "object") return isObject(value);
  if (schema.type === "array") return Array.isArray(value) && value.every((item) => item !== null && fits(schema.items, item));
  if (schema.type === "boolean") return typeof value === "boolean";
  return typeof value !== "object" || (schema.format === "ports" && Array.isArray(value));
}

/** The value of a new row. @param {Schema} schema */
function freshOf(schema) {
  if (schema.type === "object") return {};
  if (schema.type === "array") return [];
  return schema.default ?? schema.enum?.[0] ?? (schema.type === "boolean" ? false : "");
}

/** @param {Schema} schema @param {Change} change @returns {Control} */
function enumControl(schema, change) {
  /** @type {[any, string][]} */
  const options = schema.enum ? schema.enum.map((/** @type {any} */ value) => [value, wordsOf(value)]) : [[true, "yes"], [false, "no"]];
  return choiceControl(() => ("default" in schema ? options : [[undefined, "not set"], ...options]), schema.default, change);
}

/** @param {Schema} schema @param {Change} change @returns {Control} */
function chosenListControl({ items }, change) {
  if (items.format === "network") return networksControl(change);
  if (items.enum) return checklistControl({ offer: () => new Map(items.enum.map((/** @type {any} */ value) => [value, ""])) }, change);
  const [key, noun, href] = STORED[items.format];
  const none = make("span", { class: "small" }, `There is no ${noun} yet. `, make("a", { href }, "Add one"), ".");
  return checklistControl({ offer: (choices) => new Map(choices[key].map((name) => [name, ""])), stray: () => "does not exist", none }, change);
}

/** A cell for an item that is no object. @param {Schema} schema @param {Change} change */
function valueCell(schema, change) {
  const empty = schema.enum ? schema.enum[0] : freshOf({ type: schema.type });
  const control = controlOf(schema.enum ? { default: empty, ...schema } : schema, (value) => change(value ?? empty));
  return labelled({ label: schema.title ?? "Value" }, control);
}

/** The portal finds a row's secrets by its other values, so those of an edited row must be entered again. @param {any} before @param {any} after */
function withoutLostSecrets(before, after) {
  if (!isObject(after)) return after;
  return without(after, Object.keys(after).filter((name) => isSecret(name, after[name]) && before[name] === HIDDEN));
}

/** @param {Schema} schema @param {Change} change @returns {Control} */
function listControl(schema, change) {
  const { items } = schema;
  const columns = items.type === "object" ? fieldsOf(items) : [];
  const isTable = !items.additionalProperties && columns.length <= 6 && !columns.some(([, each]) => isNested(each));
  /** @param {Change} changeItem @returns {Control} */
  function cells(changeItem) {
    if (items.type === "object") return objectControl(items, changeItem, isTable ? "row-cells" : "row-cells fields");
    const cell = valueCell(items, changeItem);
    return { element: make("div", { class: "row-cells" }, cell.element), show: cell.show };
  }
  const kind = {
    noun: schema["x-item"] ?? "row",
    columns: isTable ? columns.map(([name, each]) => ({ title: each.title ?? name, isNarrow: isShort(each) })) : [],
    cells,
    fresh: () => freshOf(items),
    searched: (/** @type {any} */ item) => (items.properties?.services ? [item, servicesOf(item)] : item),
    edited: withoutLostSecrets,
    isOrdered: true,
    most: schema.maxItems,
  };
  return new RowList(kind, change);
}

/** Rows of a key and a value. A row without a key, or with the key of another, is an error. @param {Schema} schema @param {Change} change @returns {Control} */
function mapControl(schema, change) {
  const values = { title: schema["x-value"] ?? "Value", ...schema.additionalProperties };
  const keyTitle = schema["x-key"] ?? "Name";
  /** In the order in which they were typed, which an object does not keep for numbers. @type {[string, any][]} */
  let entries = [];
  let sent = {};

  /** @param {Change} changeEntry @returns {Control} */
  function cells(changeEntry) {
    /** @type {[string, any]} */
    let entry = ["", undefined];
    const key = labelled({ label: keyTitle }, textControl({ read: (text) => text.trim(), write: String }, (name) => changeEntry([name, entry[1]])));
    const value = valueCell(values, (each) => changeEntry([entry[0], each]));
    return {
      element: make("div", { class: "row-cells" }, key.element, value.element),
      show(shown, path, context) {
        entry = shown;
        key.show(entry[0], `${path}.key`, context);
        value.show(fits(values, entry[1]) ? entry[1] : undefined, path, context);
        const isRepeated = entries.find(([name]) => name === entry[0]) !== entry;
        /** @type {HTMLInputElement} */ (key.input).setCustomValidity(entry[0] ? (isRepeated ? "is already listed" : "") : "is required");
      },
    };
  }

  const kind = {
    noun: schema["x-item"] ?? "entry",
    columns: isNested(values) ? [] : [{ title: keyTitle }, { title: values.title }],
    cells,
    fresh: () => ["", freshOf(values)],
    keyOf: (/** @type {[string, any]} */ [name]) => `.${name}`,
    isOrdered: false,
  };
  const list = new RowList(kind, (changed) => {
    entries = changed;
    // Of two rows with one key, the first counts.
    sent = Object.fromEntries(entries.filter(([name]) => name).reverse());
    change(sent);
  });
  return {
    element: list.element,
    isWide: true,
    show(value, path, context) {
      if (!isSame(value ?? {}, sent)) {
        sent = value ?? {};
        entries = Object.entries(sent);
      }
      list.show(entries, path, context);
    },
  };
}

/** The properties that get a field. @param {Schema} schema @returns {[string, Schema][]} */
function fieldsOf(schema) {
  const all = Object.entries(/** @type {Record<string, Schema>} */ (schema.properties ?? {}));
  const replaced = all.flatMap(([, each]) => each["x-replaces"] ?? []);
  return all.filter(([name]) => !replaced.includes(name));
}

/** A line for a value that no input shows, with a button that removes it. @param {string} name @param {() => void} remove */
function keptLine(name, remove) {
  const words = make("span", null);
  const button = smallButton("Remove", remove);
  button.ariaLabel = `Remove ${name}`;
  return { words, element: make("div", { class: "kept small" }, words, button) };
}

/** The field of one property. @param {string} name @param {Schema} schema @param {string} help @param {Change} change @returns {Control} */
function propertyField(name, schema, help, change) {
  const hasNoDefault = !schema.default || !Object.keys(schema.default).length;
  const isEmpty = (/** @type {any} */ value) => hasNoDefault && typeof value === "object" && !Object.keys(value).length;
  /** @type {any} */
  let typed;
  const control = controlOf(schema, (value) => {
    typed = value;
    change(isEmpty(value) ? undefined : value);
  });
  const field = labelled({ label: schema.title ?? name, unit: schema["x-unit"], help }, control);
  const kept = keptLine(name, () => change(undefined));
  return {
    element: field.element,
    show(value, path, context) {
      const isHidden = isSecret(name, value) && value !== typed;
      const isKept = isHidden || !fits(schema, value);
      if (!isKept) kept.element.remove();
      else if (!kept.element.parentNode) field.element.append(kept.element);
      if (isKept) setText(kept.words, isHidden ? "A value is stored, and not shown. Enter a new one to replace it." : `Cannot be shown here: ${JSON.stringify(value).slice(0, 200)}`);
      // A text field without a value shows the default as its placeholder.
      const fallback = schema.type === "object" || (schema.type === "array" && !isTypedList(schema)) ? schema.default : undefined;
      field.show(isKept ? undefined : (value ?? fallback), path, context);
    },
  };
}

/** @param {Schema} parent @param {string} name @param {Schema} schema */
function helpOf(parent, name, schema) {
  const parts = [requiredOf(parent).includes(name) && "Required.", schema.description, isTypedList(schema) && listHint(schema)];
  return parts.filter(Boolean).join(" ");
}

/** The properties that a schema does not know. @param {Change} change @returns {Control} */
function unknownControl(change) {
  const element = make("div", { class: "field-long" });
  let shown = {};
  return {
    element,
    show(others) {
      element.hidden = !Object.keys(others).length;
      if (isSame(others, shown)) return;
      shown = others;
      const lines = Object.entries(others).map(([name, value]) => {
        const line = keptLine(name, () => change(without(others, [name])));
        line.words.append("Not in this form: ", make("code", null, `${name}: ${JSON.stringify(value).slice(0, 200)}`));
        return line.element;
      });
      element.replaceChildren(...lines);
    },
  };
}

/** @param {Record<string, any>} object @param {string[]} names */
const without = (object, names) => Object.fromEntries(Object.entries(object).filter(([name]) => !names.includes(name)));

/**
 * The fields of an object's properties.
 * @param {Schema} schema
 * @param {Change} change
 * @param {string} [layout] The class of its element. The cells of a table's row have no help.
 * @returns {Control}
 */
export function objectControl(schema, change, layout = "fields") {
  /** @type {Record<string, any>} */
  let object = {};
  /** @type {Record<string, any>} */
  let others = {};
  const fields = fieldsOf(schema).map(([name, each]) => {
    /** @type {string[]} */
    const replaced = each["x-replaces"] ?? [];
    const set = (/** @type {any} */ value) => change(value === undefined ? without(object, [name, ...replaced]) : { ...without(object, replaced), [name]: value });
    const help = layout === "row-cells" ? "" : helpOf(schema, name, each);
    return { name, replaced, isAdvanced: each["x-advanced"], control: propertyField(name, each, help, set) };
  });
  const setOthers = (/** @type {object} */ changed) => change({ ...without(object, Object.keys(others)), ...changed });
  const rest = schema.additionalProperties ? mapControl(schema, setOthers) : unknownControl(setOthers);
  if (schema.additionalProperties) rest.element.classList.add("field", "field-long");
  const advanced = fields.filter((field) => field.isAdvanced).map((field) => field.control.element);
  const plain = fields.filter((field) => !field.isAdvanced).map((field) => field.control.element);
  return {
    element: make("div", { class: layout }, ...plain, rest.element, advanced.length ? folded("More parameters", advanced) : null),
    isWide: true,
    show(value, path, context) {
      object = value ?? {};
      others = without(object, fields.flatMap(({ name, replaced }) => (name in object ? [name] : replaced)));
      for (const { name, replaced, control } of fields) {
        control.show(object[name] ?? (replaced.length ? servicesOf(object) : undefined), `${path}.${name}`, context);
      }
      rest.show(others, path, context);
    },
  };
}

/** @param {Schema} schema @param {Change} change @returns {Control} */
function controlOf(schema, change) {
  if (schema.enum) return enumControl(schema, change);
  if (schema.type === "boolean") return "default" in schema ? switchControl(schema.default, change) : enumControl(schema, change);
  if (schema.type === "object") return objectControl(schema, change);
  if (schema.type !== "array" || isTypedList(schema)) return textControl(notationOf(schema), change);
  return isChosen(schema.items) ? chosenListControl(schema, change) : listControl(schema, change);
}
