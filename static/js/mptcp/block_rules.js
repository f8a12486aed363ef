// The block rules of one connection: list, block with a reason, unblock.

import { find, make, stateChip } from "../dom.js";
import { moment } from "../format.js";
import { failureWords } from "../rest.js";
import { reveal } from "../tabs.js";
import { block, unblock } from "./api.js";

export class BlockRuleControls {
  /** Args: canOperate, whether this person may decide; onFail(error) shows what went wrong. */
  constructor(canOperate, onFail) {
    Object.assign(this, { canOperate, onFail, connection: null, rows: "" });
    if (canOperate) this.wire();
  }

  wire() {
    const dialog = find("#confirm-block");
    find("#block").addEventListener("click", () => this.open(dialog));
    find("#block-close").addEventListener("click", () => dialog.close());
    find("form", dialog).addEventListener("submit", (event) => {
      event.preventDefault();
      this.send(dialog);
    });
  }

  open(dialog) {
    const { connection } = this;
    const weak = !connection.is_blockable;
    find("#block-failure").replaceChildren();
    find("#force-field").hidden = !weak;
    find("#force").checked = false;
    find(".confirm-words", dialog).textContent = `Drops all current and future subflows of ${connection.client} → ${connection.server} (${connection.subflow_count} now) on the enforcing devices ${connection.capture ? "of every site" : `at ${connection.domain}`}.${weak ? " The evidence is weak, so unrelated traffic may be blocked." : ""}`;
    dialog.showModal();
    find("#reason").focus();
  }

  async send(dialog) {
    const body = { connection: this.connection.id, reason: find("#reason").value, expires_in_s: Number(find("#expires").value), force: find("#force").checked };
    try {
      await block(body);
      find("#reason").value = "";
      dialog.close();
      reveal(find("#block-rules"));
    } catch (error) {
      find("#block-failure").replaceChildren(make("div", { class: "notice", "data-level": "error" }, stateChip("error", "not blocked"), make("span", null, failureWords(error))));
    }
  }

  async end(rule, button) {
    button.disabled = true;
    try {
      await unblock(rule.id);
    } catch (error) {
      button.disabled = false;
      this.onFail(error);
    }
  }

  show(connection) {
    this.connection = connection;
    const button = find("#block");
    if (button) button.disabled = connection.is_blocked || connection.state === "gone";
    const rows = JSON.stringify(connection.block_rules);
    if (rows === this.rows) return;
    this.rows = rows;
    find("#block-rules").replaceChildren(...connection.block_rules.map((rule) => this.row(rule)));
    find("#block-rules-empty").hidden = connection.block_rules.length > 0;
  }

  row(rule) {
    const state = rule.is_open ? stateChip("alarm", "blocked") : stateChip("idle", rule.end_reason || "unblocked");
    const cells = make("td");
    if (rule.is_open && this.canOperate) {
      const button = make("button", { class: "button button-small", type: "button" }, "Unblock");
      button.addEventListener("click", () => this.end(rule, button));
      cells.append(button);
    }
    const until = rule.is_open ? rule.expires_at_s : rule.ended_at_s;
    return make("tr", { "data-rule": rule.id }, make("th", { scope: "row" }, state), make("td", null, rule.reason, rule.is_forced ? make("span", { class: "small soft" }, " (forced)") : ""),
      make("td", { class: "small" }, `${moment(rule.created_at_s)} by ${rule.created_by}`), make("td", { class: "small" }, moment(until)), make("td", { class: "small" }, rule.gateways.join(", ") || "none"), cells);
  }
}
