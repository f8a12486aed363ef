// The chain as a row of cards, in the order packets meet them, and the palette they come from.

import { find, findAll, make, setData, setText } from "../dom.js";
import { draggable } from "./dragging.js";
import { warningOf } from "./params.js";
import { duration } from "./words.js";

const hidden = (words) => make("span", { class: "visually-hidden" }, words);
const hazardOf = (type) => (type?.warning ? make("span", { class: "field-warning small" }, `▲ ${type.warning}`) : "");

function tool(name, symbol, words, run, isOff = false) {
  return make("button", { class: "button button-quiet nf-tool", type: "button", "data-tool": name, disabled: isOff, onclick: run },
    make("span", { "aria-hidden": true }, symbol), hidden(words));
}

function factsOf(nf, type) {
  const service = nf.service ?? type?.service;
  const facts = [service ? `${duration(service.mean_us)}${nf.service ? " (override)" : ""}` : "unknown type"];
  if (nf.pinned_server) facts.push(`on ${nf.pinned_server}`);
  if (nf.is_mptcp_aware) facts.push("MPTCP-aware");
  if (nf.params.releases_flows === true) facts.push("releases flows");
  if (nf.is_state_advisory) facts.push("state advisory");
  return facts.join(" · ");
}

/** Shows cards; `actions` is null for those who only look. */
export class Strip {
  constructor(holder, actions) {
    Object.assign(this, { holder, actions, key: "" });
    if (actions) holder.addEventListener("keydown", (event) => this.keys(event));
  }

  show({ draft, types, selected, badFields }) {
    const key = JSON.stringify([draft.nfs, selected, [...types.keys()].length, badFields]);
    if (key === this.key) return;
    this.key = key;
    const focused = this.holder.contains(document.activeElement) ? [document.activeElement.closest(".nf-card")?.dataset.nf, document.activeElement.dataset.tool ?? "main"] : null;
    this.holder.replaceChildren(...draft.nfs.map((nf, index) => this.card(nf, index, { draft, types, selected, badFields })));
    if (!draft.nfs.length) this.holder.append(make("li", { class: "empty" }, this.actions ? "Drag a network function here, or select Add." : "This chain has no network function."));
    if (focused?.[0]) this.focus(focused[0], focused[1]);
  }

  focus(name, toolName = "main") {
    const card = find(`.nf-card[data-nf="${CSS.escape(name)}"]`, this.holder);
    const target = card && (find(`[data-tool="${toolName}"]:not([disabled])`, card) ?? find('[data-tool="main"], .nf-main', card));
    target?.focus();
  }

  card(nf, index, { draft, types, selected, badFields }) {
    const type = types.get(nf.type);
    const isBad = badFields.some((field) => field.startsWith(`nfs[${index}]`));
    const words = [make("span", { class: "nf-number number" }, String(index + 1)), make("strong", null, nf.name), make("span", { class: "small soft" }, type?.title ?? nf.type), hazardOf(type),
      make("span", { class: "small number" }, factsOf(nf, type)), isBad && make("span", { class: "field-error" }, "✕ not valid"), !isBad && warningOf(nf, type) && make("span", { class: "field-warning small" }, `▲ ${warningOf(nf, type)}`)];
    const card = make("li", { class: "nf-card", "data-nf": nf.name, "data-bad": isBad || false, "data-selected": index === selected || false });
    if (!this.actions) {
      card.append(make("div", { class: "nf-main" }, ...words.filter(Boolean)));
      return card;
    }
    const main = make("button", { class: "nf-main", type: "button", "aria-pressed": String(index === selected), "aria-keyshortcuts": "Alt+ArrowLeft Alt+ArrowRight Delete", onclick: () => this.actions.select(index) },
      make("span", { class: "nf-grip", "aria-hidden": true }, "⠿"), ...words.filter(Boolean), hidden(`, position ${index + 1} of ${draft.nfs.length}; Alt and arrow keys move it, Delete removes it, Enter shows its settings`));
    card.append(main, make("div", { class: "nf-tools" },
      tool("earlier", "◀", `Move ${nf.name} earlier`, () => this.actions.move(index, index - 1), index === 0),
      tool("later", "▶", `Move ${nf.name} later`, () => this.actions.move(index, index + 1), index === draft.nfs.length - 1),
      tool("remove", "✕", `Remove ${nf.name}`, () => this.actions.remove(index))));
    draggable(card, this.holder, (to) => this.actions.move(index, to), ".nf-grip");
    return card;
  }

  keys(event) {
    const card = event.target.closest(".nf-card");
    if (!card || event.ctrlKey || event.metaKey) return;
    const index = findAll(".nf-card", this.holder).indexOf(card);
    const step = { ArrowLeft: -1, ArrowUp: -1, ArrowRight: 1, ArrowDown: 1 }[event.key];
    if (event.altKey && step) {
      event.preventDefault();
      this.actions.move(index, index + step);
    } else if (!event.altKey && event.key === "Delete") {
      event.preventDefault();
      this.actions.remove(index);
    } else if (!event.altKey && step) {
      event.preventDefault();
      const next = findAll(".nf-card", this.holder)[index + step];
      if (next) this.focus(next.dataset.nf);
    }
  }
}

/** The types to choose from, those that run first: each can be dragged, and has an Add button. */
export function showPalette(holder, types, strip, add) {
  const rowOf = (type) => {
    const row = make("li", { class: "palette-item", "data-type": type.slug, title: type.description || null },
      make("span", { class: "palette-title" }, make("strong", null, type.title), make("span", { class: "small soft number" }, duration(type.service?.mean_us), type.can_run ? "" : " · model only"), hazardOf(type)),
      make("button", { class: "button button-small", type: "button", "data-tool": "add", onclick: () => add(type.slug) }, "Add", hidden(` ${type.title}`)));
    draggable(row, strip, (at) => add(type.slug, at));
    return row;
  };
  const groupOf = (kind, title, belongs) => {
    const rows = [...types.values()].filter(belongs).map(rowOf);
    return rows.length ? make("li", { class: "palette-group", "data-kind": kind }, make("p", { class: "small soft" }, title), make("ul", { "aria-label": title }, ...rows)) : "";
  };
  holder.replaceChildren(
    groupOf("real", "Types that run", (type) => type.can_run && !type.is_for_tests),
    groupOf("test", "Types for tests", (type) => type.is_for_tests),
    groupOf("model", "Models for planning only", (type) => !type.can_run));
  if (!types.size) holder.append(make("li", { class: "empty" }, "No NF types."));
}

/** Show only types whose title or slug holds the words, and models and test types only on request. Returns whether the words match only those. */
export function filterPalette(holder, words, showsAll) {
  const wanted = words.trim().toLowerCase();
  const rows = findAll(".palette-item", holder);
  const matching = rows.filter((row) => `${row.dataset.type} ${row.textContent}`.toLowerCase().includes(wanted));
  const shown = matching.filter((row) => showsAll || row.closest(".palette-group").dataset.kind === "real");
  for (const row of rows) row.hidden = !shown.includes(row);
  for (const group of findAll(".palette-group", holder)) group.hidden = !find(".palette-item:not([hidden])", group);
  return matching.length > 0 && !shown.length;
}

export function showHistoryButtons(undo, redo, history) {
  for (const [button, can, words, name] of [[undo, history.canUndo, history.undoWords, "Undo"], [redo, history.canRedo, history.redoWords, "Redo"]]) {
    button.disabled = !can;
    setText(find(".history-words", button), can ? `${name}: ${words}` : name);
    setData(button, "can", String(can));
  }
}
