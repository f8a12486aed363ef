// The network functions of a slice, with the chain editor's forms. The form's text area holds their JSON.

import { nfTypes } from "../chains/api.js";
import { choiceControl } from "../chains/controls.js";
import { labelled, showErrors } from "../chains/fields.js";
import { RowList } from "../chains/row_list.js";
import { objectControl } from "../chains/schema_fields.js";
import { make } from "../dom.js";
import { call } from "../rest.js";

/**
 * @import { Change, Control } from "../chains/controls.js"
 * @import { NfType } from "../chains/params.js"
 */

const MAX_FUNCTIONS = 8;
const source = /** @type {HTMLTextAreaElement} */ (document.querySelector("textarea[name=functions]"));

/** @param {NfType} type */
const freshOf = (type) => ({ type: type.slug, params: type.defaults.params });

/** A function's type, and the parameters of that type. @param {NfType[]} types @param {Change} change @returns {Control} */
function functionControl(types, change) {
  const typeOf = (/** @type {string} */ slug) => types.find((each) => each.slug === slug);
  const choose = (/** @type {string} */ slug) => change(freshOf(typeOf(slug) ?? types[0]));
  const choice = labelled({ label: "Type" }, choiceControl(() => types.map((each) => [each.slug, each.title]), undefined, choose));
  const holder = make("div", null);
  /** @type {Record<string, any>} */
  let shown = {};
  /** @type {Control | null} */
  let params = null;
  return {
    element: make("div", { class: "slice-function" }, choice.element, holder),
    show(value, path, context) {
      if (!params || value.type !== shown.type) {
        params = objectControl(typeOf(value.type)?.form_schema ?? {}, (changed) => change({ ...shown, params: changed }));
        holder.replaceChildren(params.element);
      }
      shown = value;
      choice.show(value.type, `${path}.type`, context);
      params.show(value.params, `${path}.params`, context);
    },
  };
}

/** @param {string} text JSON, or the names of types. */
function functionsOf(text) {
  return text.startsWith("[") ? JSON.parse(text) : text.split(/[\s,]+/).filter(Boolean).map((type) => ({ type }));
}

async function replaceSource() {
  const [all, choices] = await Promise.all([nfTypes(), call("GET", "/api/v1/chains/form-choices/")]);
  const types = /** @type {NfType[]} */ (all).filter((type) => type.implementation);
  const context = { choices: { ...choices, networks: null }, problems: [] };
  const kind = {
    noun: "function",
    columns: [],
    cells: (/** @type {Change} */ change) => functionControl(types, change),
    fresh: () => freshOf(types.find((type) => type.slug === "monitor") ?? types[0]),
    isOrdered: true,
    most: MAX_FUNCTIONS,
  };
  const list = new RowList(kind, (functions) => {
    source.value = JSON.stringify(functions ?? []);
    list.show(functions, "functions", context);
  });
  list.show(functionsOf(source.value.trim()), "functions", context);
  source.hidden = true;
  source.closest(".field")?.classList.add("field-long");
  document.getElementById(`${source.id}_helptext`)?.replaceChildren("Traffic passes the functions in this order.");
  source.after(make("div", { id: "editor" }, list.element));
  const { errorField, error } = source.dataset;
  if (errorField && error) showErrors(list.element, [{ field: errorField, words: error }]);
}

replaceSource();
