// The editor's forms: those of the chain, and that of the chosen NF with its parameters as fields or as JSON.

import { find, findAll, setText } from "../dom.js";
import { ADVANCED_FIELDS, CAPACITY_FIELDS, NAME_FIELD, TRAFFIC_FIELDS, modelFields, nfFields } from "./chain_fields.js";
import { textControl } from "./controls.js";
import { folded, holderOf, labelled, showErrors, typedProblems, unfold } from "./fields.js";
import { changeNf, startOf } from "./model.js";
import { JSON_NOTATION } from "./notations.js";
import { warningOf } from "./params.js";
import { objectControl } from "./schema_fields.js";

/**
 * @import { FieldRow } from "./chain_fields.js"
 * @import { Context, Control, Problem } from "./controls.js"
 * @import { NfType } from "./params.js"
 * @typedef {Record<string, any>} Draft
 * @typedef {{draft: Draft, types: Map<string, NfType>, servers: string[], selected: number}} Board
 * @typedef {Control & {path: string}} Field
 * @typedef {object} Listener
 * @property {(change: (draft: Draft) => Draft, words: string, foldKey: string | null) => void} edit
 * @property {() => void} leave A field lost the focus, which ends a step of undo.
 * @property {() => void} recheck The problems of the inputs may have changed.
 */

const UNKNOWN_SERVICE = { mean_us: 100, scv: 1, is_waiting: false };

/** @param {any} object @param {string} path */
const valueAt = (object, path) => path.split(".").reduce((value, name) => value?.[name], object);

/** @param {any} object @param {string} path @param {any} value @returns {any} */
function withValueAt(object, path, value) {
  const [name, ...rest] = path.split(".");
  return { ...object, [name]: rest.length ? withValueAt(object[name], rest.join("."), value) : value };
}

/** Typing in one text field is one step of undo. */
function foldKey() {
  const active = document.activeElement;
  return active?.matches('input[type="text"], textarea') ? active.id || null : null;
}

/** @param {FieldRow[]} rows @param {(row: FieldRow, value: any) => void} set @returns {Field[]} */
const fieldsOf = (rows, set) => rows.map((row) => ({ ...labelled(row, row.control((value) => set(row, value))), path: row.path }));
/** @param {Field[]} fields */
const elementsOf = (fields) => fields.map((field) => field.element);

export class Settings {
  /** @type {Board} */
  board = { draft: {}, types: new Map(), servers: [], selected: -1 };
  /** @type {Field[]} */
  nfFields = [];
  /** @type {Control | null} */
  params = null;
  paramsKey = "";

  /** @param {HTMLElement} root @param {Listener} listener @param {boolean} isNew */
  constructor(root, listener, isNew) {
    this.root = root;
    this.listener = listener;
    this.jsonSwitch = find("#nf-json");
    /** @param {FieldRow} row @param {any} value */
    const set = (row, value) => listener.edit((draft) => withValueAt(draft, row.path, value), row.label.toLowerCase(), foldKey());
    const traffic = fieldsOf(isNew ? [NAME_FIELD, ...TRAFFIC_FIELDS] : TRAFFIC_FIELDS, set);
    const capacity = fieldsOf(CAPACITY_FIELDS, set);
    const advanced = fieldsOf(ADVANCED_FIELDS, set);
    this.chainFields = [...traffic, ...capacity, ...advanced];
    find("#chain-form").replaceChildren(...elementsOf(traffic));
    find("#capacity-form").replaceChildren(...elementsOf(capacity), folded("Advanced settings", elementsOf(advanced)));
    root.addEventListener("focusout", () => listener.leave());
    root.addEventListener("rowsshown", () => listener.recheck());
    root.addEventListener("input", (event) => {
      // A checkbox or a list reports its change only after this event.
      if (/** @type {HTMLElement} */ (event.target).matches('input[type="text"], textarea')) listener.recheck();
    });
    this.jsonSwitch.addEventListener("change", () => this.switchView());
  }

  /** Text that is not in the draft would be lost by a switch, so it must be corrected first. */
  switchView() {
    const [problem] = typedProblems(find("#nf-params"));
    if (problem) {
      this.jsonSwitch.checked = !this.jsonSwitch.checked;
      this.focus(problem.field);
    } else this.listener.recheck();
  }

  /** @param {Board} board @param {Context} context */
  show(board, context) {
    this.board = board;
    const { draft, types, selected } = board;
    for (const field of this.chainFields) field.show(valueAt(draft, field.path), field.path, context);
    const nf = draft.nfs[selected];
    const type = types.get(nf?.type);
    find("#nf-settings").hidden = !nf;
    this.makeNfForms(nf, type);
    if (!nf) return;
    for (const field of this.nfFields) {
      const value = valueAt(nf, field.path);
      field.show(field.path === "service" ? Boolean(value) : value, `nfs[${selected}].${field.path}`, context);
      field.element.hidden = field.path.startsWith("service.") && !nf.service;
    }
    this.params?.show(nf.params, `nfs[${selected}].params`, context);
    const warning = warningOf(nf, type);
    setText(find("#nf-title"), `${selected + 1} ${nf.name}`);
    setText(find("#nf-warning"), warning ? `▲ This NF ${warning}.` : "");
  }

  /** Forms are made again only for another NF, type or view, so that typing is never interrupted. @param {Draft | undefined} nf @param {NfType | undefined} type */
  makeNfForms(nf, type) {
    const { selected } = this.board;
    const key = nf ? JSON.stringify([selected, this.jsonSwitch.checked, type?.form_schema]) : "";
    if (key === this.paramsKey) return;
    const isOtherNf = !key.startsWith(`[${selected},`) || !this.paramsKey.startsWith(`[${selected},`);
    this.paramsKey = key;
    if (isOtherNf) this.makeNfFields(Boolean(nf));
    this.params = nf ? this.makeParams(type) : null;
    find("#nf-params").replaceChildren(this.params?.element ?? "");
  }

  /** @param {(nf: Draft) => Draft} change @param {string} words */
  editNf(change, words) {
    const { selected } = this.board;
    this.listener.edit((draft) => changeNf(draft, selected, change(draft.nfs[selected])), words, foldKey());
  }

  /** An NF with the defaults of another type in place of those of its own. @param {Draft} nf @param {string} type @returns {Draft} */
  withType(nf, type) {
    const { draft, types } = this.board;
    const former = startOf(draft, types.get(nf.type)?.defaults);
    const start = startOf(draft, types.get(type)?.defaults);
    const kept = Object.entries(nf.params).filter(([name]) => name in start.params || !(name in former.params));
    return { ...nf, ...start, type, params: { ...start.params, ...Object.fromEntries(kept) } };
  }

  /** @param {boolean} isChosen */
  makeNfFields(isChosen) {
    /** @param {FieldRow} row @param {any} value */
    const set = (row, value) => this.editNf((nf) => (row.path === "type" ? this.withType(nf, value) : withValueAt(nf, row.path, value)), row.label.toLowerCase());
    /** @returns {[string, string][]} */
    const types = () => [...this.board.types.values()].map((type) => [type.slug, type.title]);
    const catalogued = () => this.board.types.get(this.board.draft.nfs[this.board.selected].type)?.service ?? UNKNOWN_SERVICE;
    const common = isChosen ? fieldsOf(nfFields(types, () => this.board.servers), set) : [];
    const model = isChosen ? fieldsOf(modelFields(catalogued), set) : [];
    this.nfFields = [...common, ...model];
    find("#nf-form").replaceChildren(...elementsOf(common), folded("Planning model", elementsOf(model)));
  }

  /** @param {NfType | undefined} type @returns {Control} */
  makeParams(type) {
    const set = (/** @type {object} */ params) => this.editNf((nf) => ({ ...nf, params }), "parameters");
    if (this.jsonSwitch.checked) return labelled({ label: "Parameters (JSON)" }, textControl(JSON_NOTATION, set));
    const schema = type?.form_schema ?? {};
    const hasFields = Object.keys(schema.properties ?? {}).length > 0 || schema.additionalProperties;
    return labelled({ label: "Parameters", help: hasFields || !type ? "" : "This type has no parameters." }, objectControl(schema, set));
  }

  /** @returns {Problem[]} */
  get problems() {
    return typedProblems(this.root);
  }

  /** @param {Problem[]} problems */
  showErrors(problems) {
    showErrors(this.root, problems);
  }

  /** Focus a field, or the first input of the part that holds it. @param {string} field */
  focus(field) {
    for (const list of findAll(".row-list", this.root)) list.dispatchEvent(new Event("showproblem"));
    this.listener.recheck();
    const holder = holderOf(this.root, field);
    if (!holder) return;
    unfold(holder);
    findAll("input, select, textarea, button", holder).find((each) => each.checkVisibility())?.focus();
  }
}
