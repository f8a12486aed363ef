// The drawing board: one draft, every edit undoable, saved with the version it was made from.

import { find, findAll, make, setData, setText, stateChip } from "../dom.js";
import { failureWords } from "../rest.js";
import { reveal } from "../tabs.js";
import { Advisor } from "./advisor.js";
import { pathWords } from "./fields.js";
import { FormService } from "./form_service.js";
import { EditHistory, NFS_MAX, addNf, draftOf, isSame, moveNf, problemsOf, removeNf } from "./model.js";
import { showPairs } from "./pairs.js";
import { clearPlan, showPlan } from "./proposal.js";
import { keptDrafts, mergeWith, saveDraft } from "./saving.js";
import { Settings } from "./settings.js";
import { Strip, filterPalette, showHistoryButtons, showPalette } from "./strip.js";

// ?attachment=NAME preselects that of a new chain, and ?nf=NAME opens the form of an NF.
const QUERY = new URLSearchParams(location.search);

const say = (words) => setText(find("#said"), words);

export class Editor {
  /** Args: name, "" for a new chain; onSaved(chain). */
  constructor({ name, onSaved }) {
    Object.assign(this, { name, onSaved, version: null, selected: -1, types: new Map(), servers: [], serverErrors: [], isSaving: false, isOffering: false });
    this.history = new EditHistory(draftOf({ attachment: name ? "" : QUERY.get("attachment") }));
    this.advisor = new Advisor((news) => this.takeAdvice(news));
    this.strip = new Strip(find("#strip"), { select: (index) => this.select(index), move: (from, to) => this.move(from, to), remove: (index) => this.remove(index) });
    this.formService = new FormService(name, () => this.show());
    const listener = { edit: (...edit) => this.formEdit(...edit), leave: () => this.history.breakFold(), recheck: () => this.show() };
    this.settings = new Settings(find("#editor"), listener, name === "");
    this.wire();
  }

  wire() {
    find("#undo").addEventListener("click", () => this.undo());
    find("#redo").addEventListener("click", () => this.redo());
    find("#save").addEventListener("click", () => this.save());
    for (const control of findAll("#palette-search, #palette-all")) control.addEventListener("input", () => this.filterTypes());
    find("#palette-search").addEventListener("keydown", (event) => {
      const first = findAll(".palette-item:not([hidden])", find("#palette"))[0];
      if (event.key === "Enter" && first) this.add(first.dataset.type);
    });
    document.addEventListener("keydown", (event) => this.keys(event));
    addEventListener("beforeunload", (event) => this.history.isDirty && event.preventDefault());
  }

  get draft() {
    return this.history.present;
  }

  keys(event) {
    if (!(event.ctrlKey || event.metaKey) || event.altKey || find("dialog[open]")) return;
    const key = event.key.toLowerCase();
    const run = key === "z" ? (event.shiftKey ? () => this.redo() : () => this.undo()) : key === "y" ? () => this.redo() : key === "s" ? () => this.save() : null;
    if (!run) return;
    event.preventDefault();
    run();
  }

  takeTypes(types) {
    this.types = new Map(types.map((type) => [type.slug, type]));
    showPalette(find("#palette"), this.types, find("#strip"), (slug, at) => this.add(slug, at));
    this.filterTypes();
    this.show();
  }

  filterTypes() {
    find("#palette-hint").hidden = !filterPalette(find("#palette"), find("#palette-search").value, find("#palette-all").checked);
  }

  /** Take the portal's version of the chain: at the start, after a save, or when somebody else saved and nothing here is unsaved. */
  takeChain(chain) {
    if (this.version === null) this.selected = Math.max(0, chain.nfs.findIndex((nf) => nf.name === QUERY.get("nf")));
    this.version = chain.version;
    this.history.reset(draftOf(chain));
    if (this.selected >= this.draft.nfs.length) this.selected = -1;
    this.offerKept();
    this.changed();
  }

  /** Somebody saved: show it at once, or say so when that would lose what is drawn here. */
  takeNews(chain) {
    if (this.version === null || chain.version <= this.version || this.isSaving) return;
    if (!this.history.isDirty) {
      this.takeChain(chain);
      const words = `${chain.updated_by || "The portal"} saved version ${chain.version}; it is shown now.`;
      say(words);
      if (!this.isOffering) this.showNotice("info", "updated", words);
      return;
    }
    const merge = make("button", { class: "button button-small", type: "button", onclick: () => this.mergeNow(chain) }, "Merge now");
    this.tell("warning", "edit conflict", `${chain.updated_by || "Another user"} saved version ${chain.version}. Your changes are kept; you can merge them when you save.`, merge);
  }

  offerKept() {
    const kept = keptDrafts.get(this.name);
    if (!kept || isSame(kept.draft, this.draft)) return;
    this.isOffering = true;
    const take = () => {
      this.isOffering = false;
      if (kept.version !== null && kept.version !== this.version) this.history.markSaved(kept.base);
      this.version = kept.version ?? this.version;
      this.history.push(kept.draft, "unsaved changes restored");
      this.clearNotice();
      this.changed();
    };
    const drop = () => {
      this.isOffering = false;
      keptDrafts.set(this.name, null);
      this.clearNotice();
    };
    this.tell("info", "unsaved changes", "This browser has unsaved changes to this chain.", make("button", { class: "button button-small", type: "button", onclick: take }, "Restore changes"), make("button", { class: "button button-small", type: "button", onclick: drop }, "Discard"));
  }

  edit(draft, words, foldKey = null) {
    if (!this.history.push(draft, words, foldKey)) return false;
    this.changed();
    return true;
  }

  /** A form may hold more than the draft, such as a row without a key, so it is shown again in any case. */
  formEdit(change, words, foldKey) {
    if (!this.edit(change(this.draft), words, foldKey)) this.show();
  }

  add(type, at = this.draft.nfs.length) {
    if (this.draft.nfs.length >= NFS_MAX) {
      say(`A chain holds at most ${NFS_MAX} network functions.`);
      return;
    }
    const draft = addNf(this.draft, type, at, this.types.get(type)?.defaults);
    const index = Math.min(at, draft.nfs.length - 1);
    const { name } = draft.nfs[index];
    this.selected = index;
    this.edit(draft, `${name} added`);
    say(`${name} added at position ${index + 1}; its settings follow the cards.`);
  }

  move(from, to) {
    const draft = moveNf(this.draft, from, to);
    const name = this.draft.nfs[from]?.name;
    const chosen = this.draft.nfs[this.selected]?.name;
    if (draft === this.draft) return;
    this.selected = draft.nfs.findIndex((nf) => nf.name === chosen);
    this.edit(draft, `${name} moved`);
    this.strip.focus(name);
    say(`${name} moved to position ${draft.nfs.findIndex((nf) => nf.name === name) + 1}.`);
  }

  remove(index) {
    const name = this.draft.nfs[index]?.name;
    const chosen = this.draft.nfs[this.selected]?.name;
    const draft = removeNf(this.draft, index);
    this.selected = draft.nfs.findIndex((nf) => nf.name === chosen);
    this.edit(draft, `${name} removed`);
    const next = draft.nfs[Math.min(index, draft.nfs.length - 1)];
    if (next) this.strip.focus(next.name);
    else find("#palette-search").focus();
    say(`${name} removed.`);
  }

  select(index) {
    this.selected = index;
    this.show();
    find("#nf-heading").focus();
  }

  /** Open the form that has a field, and focus it. */
  goTo(field) {
    const index = /^nfs\[(\d+)\]/.exec(field)?.[1];
    if (index) this.select(Number(index));
    this.settings.focus(field);
  }

  undo() {
    const words = this.history.undoWords;
    if (!this.history.undo()) return;
    this.afterTravel(`Undone: ${words}.`);
  }

  redo() {
    const words = this.history.redoWords;
    if (!this.history.redo()) return;
    this.afterTravel(`Redone: ${words}.`);
  }

  afterTravel(words) {
    if (this.selected >= this.draft.nfs.length) this.selected = -1;
    this.changed();
    say(words);
  }

  /** After every change of the draft: keep it, show it, ask about it. */
  changed() {
    this.serverErrors = [];
    if (this.history.isDirty) keptDrafts.set(this.name, { draft: this.draft, base: this.history.saved, version: this.version });
    else if (!this.isOffering) keptDrafts.set(this.name, null);
    this.formService.follow(this.draft, this.history.saved);
    this.show();
    const wrong = [...problemsOf(this.draft), ...this.settings.problems].filter((problem) => problem.field !== "name");
    if (wrong.length) this.advisor.refuse(this.draft.nfs.length ? "" : "Add a network function to see the predicted latency.");
    else this.advisor.ask(this.draft);
  }

  /** At most one for each field. */
  problems() {
    const all = [...this.settings.problems, ...problemsOf(this.draft), ...this.serverErrors, ...this.formService.problemsOf(this.draft)];
    return all.filter((problem, index) => all.findIndex(({ field }) => field === problem.field) === index);
  }

  show() {
    const { draft, types, servers, selected } = this;
    this.settings.show({ draft, types, servers, selected }, { choices: this.formService.choices, problems: this.problems() });
    const problems = this.problems(); // showing the draft may have replaced unreadable text
    this.settings.showErrors(problems.filter((problem) => problem.field !== "name" || draft.name));
    this.strip.show({ draft, types, selected, badFields: problems.map((problem) => problem.field) });
    showHistoryButtons(find("#undo"), find("#redo"), this.history);
    this.showProblems();
  }

  showProblems() {
    const problems = this.problems();
    const { isDirty } = this.history;
    const shown = isDirty || this.version !== null ? problems : [];
    const key = JSON.stringify(shown);
    if (key !== this.problemsKey) find("#problems").replaceChildren(...shown.slice(0, 8).map((problem) => this.problemLine(problem)));
    this.problemsKey = key;
    find("#save").disabled = this.isSaving || !isDirty || problems.length > 0;
    const words = this.isSaving ? "saving …" : isDirty ? "unsaved changes" : this.version === null ? "empty" : `saved, version ${this.version}`;
    setText(find("#save-state"), words);
    setData(find("#editor"), "dirty", String(isDirty));
    dispatchEvent(new CustomEvent("chaindraft"));
  }

  problemLine({ field, words }) {
    const named = field.replace(/^nfs\[(\d+)\](\.params(?=\.))?/, (whole, index) => this.draft.nfs[index]?.name || whole);
    const link = make("button", { class: "problem-link", type: "button", onclick: () => this.goTo(field) }, pathWords(named) || "chain");
    return make("li", { "data-problem": field }, link, `: ${words}`);
  }

  takeAdvice(news) {
    const panel = find("#proposal");
    const isNew = news.state === "fresh" || news.state === "refused";
    setData(panel, "advice", news.state);
    const chips = { asking: ["running", "computing"], fresh: ["ok", "up to date"], refused: this.draft.nfs.length ? ["warning", "incomplete"] : ["idle", "empty"], away: ["stale", "not computed"] };
    const [state, word] = chips[news.state];
    find("#advice-state").replaceChildren(stateChip(state, word), news.words ? make("span", { class: "small" }, ` ${news.words}`) : "");
    if (news.errors) {
      this.serverErrors = news.errors.map((error) => ({ field: error.field, words: error.limit }));
      this.show();
    }
    if (news.pairs) showPairs(find("#pairs"), news.pairs);
    if (isNew && !this.draft.nfs.length) {
      find("#pairs").replaceChildren(make("p", { class: "empty" }, "No NF pairs yet."));
      clearPlan(panel, "No plan yet.");
    }
    if (news.answer) this.takeAnswer(panel, news.answer);
  }

  takeAnswer(panel, answer) {
    const plan = answer.kind === "infeasible" ? answer.best : answer;
    setData(panel, "answer", answer.kind);
    const servers = (plan?.candidates ?? []).map((server) => server.name);
    if (servers.length && !isSame(servers, this.servers)) {
      this.servers = servers;
      this.show();
    }
    showPlan(panel, answer);
  }

  tell(level, title, words, ...buttons) {
    reveal(find("#editor"));
    this.showNotice(level, title, words, ...buttons);
  }

  showNotice(level, title, words, ...buttons) {
    find("#editor-notice").replaceChildren(make("div", { class: "notice", "data-level": level }, stateChip(level, title), make("span", null, words), ...buttons));
  }

  clearNotice() {
    find("#editor-notice").replaceChildren();
  }

  /** Save; resolves to the saved chain, or null when it was not saved. Nothing drawn is ever lost. */
  async save() {
    if (this.isSaving || !this.history.isDirty || this.problems().length) return null;
    this.isSaving = true;
    this.showProblems();
    try {
      return await this.saveUntilMerged();
    } catch (error) {
      this.serverErrors = (error.problem?.errors ?? []).map((each) => ({ field: each.field, words: each.limit }));
      this.tell("error", "not saved", `${failureWords(error)}. Your changes are kept.`);
      return null;
    } finally {
      this.isSaving = false;
      this.show();
    }
  }

  async saveUntilMerged() {
    for (;;) {
      const sent = this.draft;
      const { saved, current, merged } = await saveDraft({ draft: sent, base: this.history.saved, version: this.version, dialog: find("#merge") });
      if (saved) return this.takeSaved(saved, sent);
      if (!merged) {
        this.tell("warning", "not saved", "The merge was cancelled. Your changes are kept.");
        return null;
      }
      this.takeMerged(current, merged);
    }
  }

  takeMerged(current, merged) {
    this.version = current.version;
    this.history.rebase(draftOf(current), merged);
    this.changed();
  }

  takeSaved(saved, sent) {
    this.version = saved.version;
    this.history.markSaved(isSame(this.draft, sent) ? this.draft : sent);
    keptDrafts.set(this.name, null);
    this.clearNotice();
    say(`Saved as version ${saved.version}.`);
    this.onSaved(saved);
    return saved;
  }

  /** The merge view before saving, when the news came first. */
  async mergeNow(chain) {
    const merged = await mergeWith({ draft: this.draft, base: this.history.saved, current: chain, dialog: find("#merge") });
    if (!merged) return;
    this.takeMerged(chain, merged);
    this.clearNotice();
    await this.save();
  }
}
