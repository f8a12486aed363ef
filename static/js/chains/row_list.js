// A list as rows that are added, moved and removed. A long list is searched and shown in pages.

import { find, make, setData, setText } from "../dom.js";
import { smallButton } from "./controls.js";
import { errorLine } from "./fields.js";

/**
 * @import { Change, Context, Control } from "./controls.js"
 * @typedef {object} RowKind
 * @property {string} noun What a row is called, such as "rule".
 * @property {{title: string, isNarrow?: boolean}[]} columns None if the cells have visible labels.
 * @property {(change: Change) => Control} cells
 * @property {() => any} fresh Returns the item of a new row.
 * @property {boolean} isOrdered
 * @property {(item: any) => string} [keyOf] What follows the list's path in an item's; by default its index.
 * @property {(item: any) => any} [searched] What the search looks at; by default the item.
 * @property {(before: any, after: any) => any} [edited] Returns what to store of an edited item.
 * @property {number} [most]
 */

const PAGE_SIZE = 25;

/** @param {any} value @returns {string} */
const textOf = (value) => (value && typeof value === "object" ? Object.values(value).map(textOf).join(" ") : String(value ?? ""));

/** @implements {Control} */
export class RowList {
  isWide = true;
  /** @type {any[]} */
  items = [];
  /** @type {Map<number, {element: HTMLElement, cells: Control}>} */
  rows = new Map();
  /** The indexes that the search found when it was typed; an edit does not take a row out of sight. @type {number[] | null} */
  found = null;
  page = 0;
  path = "";
  /** @type {Context} */
  context = { choices: { networks: null, rule_sets: [], lists: [] }, problems: [] };
  faultyIndex = -1;

  /** @param {RowKind} kind @param {Change} change */
  constructor(kind, change) {
    this.kind = kind;
    this.change = change;
    this.search = make("input", { type: "search", "aria-label": `Find a ${kind.noun}`, placeholder: `Find a ${kind.noun}` });
    this.search.addEventListener("input", () => {
      this.page = 0;
      this.runSearch();
      this.redraw();
    });
    this.range = make("span", { class: "small soft", role: "status" });
    this.previous = smallButton("Previous", () => this.turn(-1));
    this.next = smallButton("Next", () => this.turn(1));
    this.pager = make("div", { class: "row-pager" }, this.search, this.previous, this.next, this.range);
    const titles = make("div", { class: "row-cells" }, ...kind.columns.map(({ title }) => make("span", null, title)));
    const position = kind.isOrdered ? make("span", { class: "row-position" }, "No.") : null;
    this.head = make("div", { class: "list-row list-head", "aria-hidden": "true" }, position, titles, make("span", { class: "row-tools" }));
    this.body = make("div", { class: "list-body" });
    this.addButton = smallButton(`Add ${kind.noun}`, () => this.add());
    const traits = { class: "row-list", "data-columns": kind.columns.length > 0 };
    this.element = make("div", traits, this.pager, this.head, this.body, this.addButton);
    this.element.style.setProperty("--columns", kind.columns.map(({ isNarrow }) => `minmax(0, ${isNarrow ? 3 : 5}fr)`).join(" "));
    this.element.addEventListener("showproblem", () => {
      if (this.faultyIndex < 0) return;
      this.turnTo(this.faultyIndex);
      this.draw();
    });
  }

  /** @param {any[] | undefined} value @param {string} path @param {Context} context */
  show(value, path, context) {
    const hasOtherSize = (value ?? []).length !== this.items.length;
    this.items = value ?? [];
    this.path = path;
    this.context = context;
    if (hasOtherSize) this.runSearch();
    this.followProblem();
    this.draw();
  }

  /** Turn to the row of a new problem, unless the user is working in the list. */
  followProblem() {
    const start = `${this.path}[`;
    const problem = this.context.problems.find(({ field }) => field.startsWith(start));
    const index = problem ? Number.parseInt(problem.field.slice(start.length), 10) : -1;
    if (index >= 0 && index !== this.faultyIndex && !this.element.contains(document.activeElement)) this.turnTo(index);
    this.faultyIndex = index;
  }

  runSearch() {
    const wanted = this.search.value.trim().toLowerCase();
    const matches = (/** @type {number} */ index) => {
      const item = this.items[index];
      return textOf(this.kind.searched?.(item) ?? item).toLowerCase().includes(wanted);
    };
    this.found = wanted ? [...this.items.keys()].filter(matches) : null;
  }

  /** @param {number} step */
  turn(step) {
    this.page += step;
    this.redraw();
  }

  /** @param {number} index */
  turnTo(index) {
    this.search.value = "";
    this.found = null;
    this.page = Math.floor(index / PAGE_SIZE);
  }

  /** Show other rows of the same list. The event lets the form write their errors. */
  redraw() {
    this.draw();
    this.element.dispatchEvent(new Event("rowsshown", { bubbles: true }));
  }

  draw() {
    const listed = this.found ?? [...this.items.keys()];
    const lastPage = Math.max(0, Math.ceil(listed.length / PAGE_SIZE) - 1);
    this.page = Math.max(0, Math.min(this.page, lastPage));
    const first = this.page * PAGE_SIZE;
    const shown = listed.slice(first, first + PAGE_SIZE);
    if (shown.join() !== [...this.rows.keys()].join()) {
      this.rows = new Map(shown.map((index) => [index, this.makeRow(index)]));
      this.body.replaceChildren(...[...this.rows.values()].map((row) => row.element));
    }
    for (const [index, { element, cells }] of this.rows) {
      const path = this.path + (this.kind.keyOf?.(this.items[index]) ?? `[${index}]`);
      setData(element, "field", path);
      cells.show(this.items[index], path, this.context);
    }
    this.head.hidden = !shown.length || !this.kind.columns.length;
    this.pager.hidden = this.items.length <= PAGE_SIZE && !this.found;
    // A disabled button would lose the focus.
    this.previous.ariaDisabled = String(this.page === 0);
    this.next.ariaDisabled = String(this.page === lastPage);
    setText(this.range, shown.length ? `${first + 1} to ${first + shown.length} of ${listed.length}` : "Nothing found");
    this.addButton.disabled = this.items.length >= (this.kind.most ?? Infinity);
  }

  /** @param {number} index */
  makeRow(index) {
    const { noun, isOrdered } = this.kind;
    const name = `${noun} ${index + 1}`;
    const cells = this.kind.cells((item) => this.change(this.items.with(index, this.kind.edited?.(this.items[index], item) ?? item)));
    const tool = (/** @type {string} */ action, /** @type {string} */ symbol, /** @type {string} */ label, /** @type {() => void} */ run) =>
      make("button", { class: "button button-small", type: "button", "data-row-action": action, "aria-label": label, onclick: run }, symbol);
    const tools = make(
      "span",
      { class: "row-tools" },
      isOrdered && tool("up", "↑", `Move ${name} up`, () => this.move(index, index - 1, '[data-row-action="up"]')),
      isOrdered && tool("down", "↓", `Move ${name} down`, () => this.move(index, index + 1, '[data-row-action="down"]')),
      tool("remove", "×", `Remove ${name}`, () => this.remove(index)),
    );
    const label = name[0].toUpperCase() + name.slice(1);
    const element = make("div", { class: "list-row", role: "group", "aria-label": label }, isOrdered && this.positionInput(index), cells.element, tools, errorLine());
    return { element, cells };
  }

  /** Typing another position moves a row there. @param {number} index */
  positionInput(index) {
    const input = make("input", { class: "row-position", inputmode: "numeric", "aria-label": "Position", value: index + 1, autocomplete: "off" });
    input.addEventListener("change", () => {
      const wanted = Number.parseInt(input.value, 10);
      input.value = index + 1;
      // The move may remove this input, which is not allowed while it is losing the focus.
      if (Number.isInteger(wanted)) setTimeout(() => this.move(index, wanted - 1, ".row-position"));
    });
    return input;
  }

  /** Take a new list, and focus a part of one row. @param {any[]} items @param {number} index @param {string} selector */
  update(items, index, selector) {
    this.change(items);
    if (!this.rows.has(index)) {
      this.turnTo(index);
      this.redraw();
    }
    const row = this.rows.get(index);
    ((row && find(selector, row.element)) ?? this.addButton).focus();
  }

  add() {
    this.update([...this.items, this.kind.fresh()], this.items.length, ".row-cells :is(input, select, textarea, button)");
  }

  /** @param {number} from @param {number} to @param {string} selector */
  move(from, to, selector) {
    const target = Math.max(0, Math.min(to, this.items.length - 1));
    if (target === from) return;
    this.turnTo(target);
    this.update(this.items.toSpliced(from, 1).toSpliced(target, 0, this.items[from]), target, selector);
  }

  /** @param {number} index */
  remove(index) {
    const place = [...this.rows.keys()].indexOf(index);
    this.change(this.items.toSpliced(index, 1));
    const rows = [...this.rows.values()];
    const row = rows[place] ?? rows.at(-1);
    (row ? find('[data-row-action="remove"]', row.element) : this.addButton).focus();
  }
}
