// What the forms ask the portal: the names to choose from, and whether the parameters of each NF could be saved.

import { call } from "../rest.js";
import { canonical } from "./model.js";

/**
 * @import { Choices, Problem } from "./controls.js"
 * @typedef {{type: string, params: object}} Nf
 */

const BASE = "/api/v1/chains";
const QUIET_MS = 500;

export class FormService {
  /** @type {Choices} */
  choices = { networks: null, rule_sets: [], lists: [] };
  /** @type {string | null} */
  attachment = null;
  /** The portal's verdict on each version of an NF; edits make new objects. @type {WeakMap<Nf, {field: string, limit: string} | null>} */
  verdicts = new WeakMap();
  timer = 0;

  /** @param {string} chain Its name; "" for a new one. @param {() => void} onNews */
  constructor(chain, onNews) {
    this.chain = chain;
    this.onNews = onNews;
    // A rule set or network may have been added in another tab.
    addEventListener("focus", () => {
      if (this.attachment !== null) this.loadChoices(this.attachment);
    });
  }

  /** Follow a draft. @param {{attachment: string, nfs: Nf[]}} draft @param {{nfs: Nf[]}} saved Its NFs need no check. */
  follow(draft, saved) {
    if (draft.attachment !== this.attachment) this.loadChoices(draft.attachment);
    clearTimeout(this.timer);
    const unchecked = draft.nfs.filter((nf) => !saved.nfs.includes(nf) && !this.verdicts.has(nf));
    this.timer = setTimeout(() => Promise.all(unchecked.map((nf) => this.check(nf))), QUIET_MS);
  }

  /** @param {string} attachment */
  async loadChoices(attachment) {
    this.attachment = attachment;
    const choices = await call("GET", `${BASE}/form-choices/?${new URLSearchParams({ attachment, chain: this.chain })}`).catch(() => null);
    if (this.attachment !== attachment) return;
    if (!choices) this.attachment = null; // the next edit asks again
    if (!choices || canonical(choices) === canonical(this.choices)) return;
    this.choices = choices;
    this.verdicts = new WeakMap();
    this.onNews();
  }

  /** A failed request says nothing; saving checks again. @param {Nf} nf */
  async check(nf) {
    const answer = await call("POST", `${BASE}/check-params/`, { type: nf.type, params: nf.params }).catch(() => null);
    if (!answer) return;
    this.verdicts.set(nf, answer.error);
    if (answer.error) this.onNews();
  }

  /** @param {{nfs: Nf[]}} draft @returns {Problem[]} */
  problemsOf(draft) {
    return draft.nfs.flatMap((nf, index) => {
      const error = this.verdicts.get(nf);
      return error ? [{ field: `nfs[${index}].${error.field}`, words: error.limit }] : [];
    });
  }
}
