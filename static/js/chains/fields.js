// A control with its label, help and error. Its attribute data-field holds the path by which the portal names it in errors.

import { find, findAll, make, setData, setText } from "../dom.js";
import { freshId } from "./controls.js";

/** @import { Control, Problem } from "./controls.js" */

// A field with more characters of help takes a whole line.
const LONG_HELP = 130;

/** @returns {HTMLElement} Where showErrors writes the error of the element that holds it. */
export const errorLine = () => make("p", { class: "field-error", id: freshId() });

/**
 * @param {{label: string, unit?: string, help?: string}} words
 * @param {Control} control
 * @returns {Control}
 */
export function labelled({ label, unit, help }, control) {
  const { input } = control;
  const error = errorLine();
  const hint = help ? make("span", { class: "help", id: freshId() }, help) : null;
  const title = [label, unit ? make("span", { class: "soft" }, `, ${unit}`) : null];
  const kind = { class: control.isWide || (help?.length ?? 0) > LONG_HELP ? "field field-long" : "field" };
  let element;
  if (input) {
    input.id = freshId();
    const name = make("label", { for: input.id }, ...title);
    const head = input.matches('[type="checkbox"]') ? [make("div", { class: "field-check" }, input, name)] : [name, control.element];
    element = make("div", kind, ...head, error, hint);
  } else {
    element = make("fieldset", kind, make("legend", null, ...title), hint, control.element, error);
  }
  (input ?? element).setAttribute("aria-describedby", hint ? `${error.id} ${hint.id}` : error.id);
  return {
    element,
    input,
    show(value, path, context) {
      setData(element, "field", path);
      control.show(value, path, context);
    },
  };
}

/** @param {string} summary @param {HTMLElement[]} elements @returns {HTMLElement} */
export function folded(summary, elements) {
  return make("details", { class: "field-long" }, make("summary", null, summary), make("div", { class: "fields" }, ...elements));
}

/** The inputs whose text could not be put into the draft. @param {HTMLElement} root @returns {Problem[]} */
export function typedProblems(root) {
  return findAll("input:invalid, textarea:invalid", root)
    .filter((input) => input.validity.customError && !input.closest(".field[hidden]"))
    .map((input) => ({ field: input.closest("[data-field]").dataset.field, words: input.validationMessage }));
}

/** The innermost element that holds a field. @param {HTMLElement} root @param {string} field @returns {HTMLElement | null} */
export function holderOf(root, field) {
  for (let path = field; path; path = path.slice(0, Math.max(path.lastIndexOf("."), path.lastIndexOf("["), 0))) {
    const found = findAll(`[data-field="${CSS.escape(path)}"]`, root).at(-1);
    if (found) return found;
  }
  return null;
}

/** "[2].src" as "item 3, src". @param {string} path */
export function pathWords(path) {
  const parts = path.replace(/\[(\d+)\]/g, (_, index) => `.item ${Number(index) + 1}`).split(".");
  return parts.filter(Boolean).join(", ");
}

/** Write each problem at its field, and unfold that field when the problem is new. @param {HTMLElement} root @param {Problem[]} problems */
export function showErrors(root, problems) {
  const wanted = new Map();
  for (const { field, words } of problems) {
    const holder = holderOf(root, field);
    if (!holder || wanted.has(holder)) continue;
    const part = pathWords(field.slice(holder.dataset.field?.length));
    wanted.set(holder, part ? `${part}: ${words}` : words);
  }
  for (const holder of new Set([...findAll("[data-has-error]", root), ...wanted.keys()])) {
    const words = wanted.get(holder) ?? "";
    if (words && !holder.hasAttribute("data-has-error")) unfold(holder);
    holder.toggleAttribute("data-has-error", Boolean(words));
    setText(find(":scope > .field-error", holder), words);
    const input = find(":scope > label, :scope > .field-check > label", holder)?.control;
    if (input) input.ariaInvalid = words ? "true" : null;
  }
}

/** @param {HTMLElement} element */
export function unfold(element) {
  for (let fold = element.closest("details"); fold; fold = fold.parentElement?.closest("details") ?? null) fold.open = true;
}
