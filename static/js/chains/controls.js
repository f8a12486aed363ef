// The inputs of the editor's forms. A control shows a value and reports edits; the draft alone holds the data.
// It never reports a value that the user did not change, so opening a form changes nothing.

import { find, make, setText } from "../dom.js";
import { isSame } from "./model.js";

/**
 * @typedef {{field: string, words: string}} Problem
 * @typedef {{networks: Record<string, string[]> | null, rule_sets: string[], lists: string[]}} Choices
 * @typedef {{choices: Choices, problems: Problem[]}} Context
 * @typedef {(value: any) => void} Change Takes the new value; undefined for none.
 * @typedef {object} Control
 * @property {HTMLElement} element
 * @property {(value: any, path: string, context: Context) => void} show
 * @property {HTMLElement} [input] What its label names. Without one, the control is a group.
 * @property {boolean} [isWide]
 * @typedef {object} Notation How a value is typed.
 * @property {(text: string) => any} read Throws an Error for text that cannot be put into the draft.
 * @property {(value: any) => string} write
 * @property {string} [placeholder]
 * @property {string} [inputMode]
 * @property {number} [rows] Of a text area.
 * @property {string} [example] Text that a button inserts.
 * @property {(choices: Choices) => string[]} [suggest]
 * @property {(value: any, choices: Choices) => string} [warn]
 */

let lastId = 0;

export function freshId() {
  lastId += 1;
  return `control-${lastId}`;
}

/** @param {string} words @param {() => void} run @returns {HTMLButtonElement} */
export const smallButton = (words, run) => make("button", { class: "button button-small", type: "button", onclick: run }, words);

/** Unreadable text stays in the input, as its validation message says. @param {Notation} notation @param {Change} change @returns {Control} */
export function textControl(notation, change) {
  const list = notation.suggest ? make("datalist", { id: freshId() }) : null;
  const common = { placeholder: notation.placeholder, spellcheck: "false", autocapitalize: "off", autocomplete: "off" };
  const input = notation.rows
    ? make("textarea", { ...common, rows: notation.rows, class: "number" })
    : make("input", { ...common, type: "text", inputmode: notation.inputMode, list: list?.id });
  const warning = make("p", { class: "field-warning small" });
  /** @type {any} */
  let shown;

  input.addEventListener("input", () => {
    try {
      shown = notation.read(input.value);
    } catch (error) {
      input.setCustomValidity(/** @type {Error} */ (error).message);
      return;
    }
    input.setCustomValidity("");
    change(shown);
  });
  const example = smallButton("Insert example", () => {
    input.value = notation.example;
    input.focus();
    input.dispatchEvent(new Event("input", { bubbles: true }));
  });

  return {
    element: make("div", { class: "control" }, input, list, warning, notation.example ? example : null),
    input,
    isWide: Boolean(notation.rows),
    show(value, _path, { choices }) {
      if (!isSame(value, shown)) {
        shown = value;
        input.value = value === undefined || value === null ? "" : notation.write(value);
        input.setCustomValidity("");
      }
      example.hidden = input.value !== "";
      setText(warning, notation.warn?.(value, choices) ?? "");
      if (notation.suggest) setOptions(list, notation.suggest(choices).map((word) => [word, ""]));
    },
  };
}

/** Replace the options of a list if they differ. @param {HTMLElement} list @param {string[][]} options Values with their words. */
function setOptions(list, options) {
  const key = JSON.stringify(options);
  if (list.dataset.options === key) return;
  list.dataset.options = key;
  list.replaceChildren(...options.map(([value, words]) => make("option", { value }, words)));
}

/**
 * One of some values. A stored value that is not among them stays a choice.
 * @param {() => [any, string][]} optionsNow Values with their words.
 * @param {any} fallback Shown while there is no value.
 * @param {Change} change
 * @returns {Control}
 */
export function choiceControl(optionsNow, fallback, change) {
  const input = make("select", null);
  /** @type {[any, string][]} */
  let options = [];
  input.addEventListener("change", () => change(options[input.selectedIndex][0]));
  return {
    element: input,
    input,
    show(value) {
      const chosen = value ?? fallback;
      options = optionsNow();
      if (!options.some(([each]) => isSame(each, chosen))) options = [...options, [chosen, String(chosen)]];
      setOptions(input, options.map(([each, words]) => [String(each ?? ""), words]));
      input.selectedIndex = options.findIndex(([each]) => isSame(each, chosen));
    },
  };
}

/** @param {boolean} fallback @param {Change} change @returns {Control} */
export function switchControl(fallback, change) {
  const input = make("input", { type: "checkbox", onchange: () => change(input.checked) });
  return {
    element: input,
    input,
    show(value) {
      input.checked = value ?? fallback;
    },
  };
}

/**
 * Any of some values, as checkboxes. Stored values that are not offered are listed too.
 * @param {object} source
 * @param {(choices: Choices) => Map<any, string>} source.offer Values, each with a note.
 * @param {(choices: Choices) => string} [source.stray] The note of a value that is not offered.
 * @param {Node | string} [source.none] Shown if there is nothing to choose.
 * @param {string} [source.other] The label of an input for further names.
 * @param {Change} change
 * @returns {Control}
 */
export function checklistControl({ offer, stray, none, other }, change) {
  const boxes = make("div", { class: "checklist" });
  /** @type {any[]} */
  let chosen = [];
  /** @type {any[]} */
  let listed = [];
  /** Strays stay listed when they are unticked, so that the focus stays too. */
  const seen = new Set();
  let key = "";

  /** @param {any} value @param {string} note */
  function box(value, note) {
    const toggle = () => change(chosen.includes(value) ? chosen.filter((each) => each !== value) : [...chosen, value]);
    const input = make("input", { type: "checkbox", onchange: toggle });
    return make("label", { class: "field-check" }, input, String(value), note ? make("span", { class: "small soft" }, ` ${note}`) : null);
  }

  const further = make("input", { type: "text", "aria-label": other, placeholder: other, autocomplete: "off", spellcheck: "false" });
  further.addEventListener("change", () => {
    const names = further.value.toLowerCase().split(/[\s,;]+/).filter(Boolean);
    further.value = "";
    change([...new Set([...chosen, ...names])]);
  });

  return {
    element: make("div", { class: "checklist" }, boxes, other ? further : null),
    isWide: true,
    show(value, _path, { choices }) {
      chosen = value ?? [];
      const offered = offer(choices);
      for (const each of chosen) seen.add(each);
      listed = [...new Set([...offered.keys(), ...seen])];
      const notes = listed.map((each) => offered.get(each) ?? stray?.(choices) ?? "");
      if (JSON.stringify([listed, notes]) !== key) {
        key = JSON.stringify([listed, notes]);
        boxes.replaceChildren(...listed.map((each, index) => box(each, notes[index])));
        if (!listed.length && none) boxes.append(none);
      }
      for (const [index, each] of listed.entries()) find("input", boxes.children[index]).checked = chosen.includes(each);
    },
  };
}

/** The networks of the attachment point. A chain that is rolled out may name those of other sites. @param {Change} change */
export function networksControl(change) {
  return checklistControl(
    {
      offer: ({ networks }) => new Map(Object.entries(networks ?? {}).map(([name, prefixes]) => [name, prefixes.join(", ")])),
      stray: ({ networks }) => (networks ? "not at this attachment point" : ""),
      other: "Add a network by name",
    },
    change,
  );
}
