// The alerts of a chain's network functions: loaded over REST, extended by live events.

import { find, make, setText, stateChip } from "../dom.js";
import { iso, moment } from "../format.js";
import { failureWords } from "../rest.js";
import { showRows } from "../rows.js";
import { alertsOf } from "./api.js";

const SHOWN_MAX = 200;
const RETRY_MS = 5000;

function endpoint(address, port) {
  if (port === null) return address;
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

const cell = (...children) => make("td", null, ...children);

/** A link that disables the alert's signature or changes its action, for NFs that take overrides. */
function overrideLink(alert) {
  const { canOperate, ruleNfs } = find("#chain").dataset;
  if (canOperate !== "true" || !ruleNfs.split(" ").includes(alert.nf.replace(/\.\d+$/, ""))) return null;
  const query = new URLSearchParams({ sid: alert.rule_id, chain: alert.chain, note: alert.signature });
  return [" ", make("a", { class: "small", href: `/chains/suricata/overrides/add/?${query}` }, "Override")];
}

function alertRow(alert) {
  const count = alert.suppressed_count;
  const flows = alert.subflows.length > 1 ? alert.subflows : [alert];
  const details = count
    ? [make("td", { colspan: 6, class: "soft" }, `${count.toLocaleString("en")} more ${count === 1 ? "alert" : "alerts"} suppressed by the rate limit`)]
    : [make("th", { scope: "row" }, alert.signature, alert.rule_id ? make("span", { class: "soft" }, ` (${alert.rule_id})`) : null, overrideLink(alert)), cell(alert.severity),
      cell(alert.is_blocked ? stateChip("failed", "blocked") : stateChip("warning", "not blocked")),
      cell(alert.proto), cell(flows.map((flow) => make("div", null, endpoint(flow.src, flow.src_port)))), cell(flows.map((flow) => make("div", null, endpoint(flow.dst, flow.dst_port))))];
  return make("tr", { "data-alert": alert.id }, cell(make("time", { datetime: iso(alert.at_s) }, moment(alert.at_s))), details, cell(alert.nf), cell(alert.device));
}

export class AlertsPanel {
  constructor(name) {
    Object.assign(this, { name, alerts: [], retry: null });
  }

  /** Call it with every snapshot: events may have been missed before it. */
  async load() {
    clearTimeout(this.retry);
    try {
      this.add(await alertsOf(this.name, SHOWN_MAX));
      find("#alerts-failure").replaceChildren();
      setText(find("#alerts-empty"), "No alerts. NFs such as ids and Suricata report their matches here.");
    } catch (error) {
      find("#alerts-failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, stateChip("error", "not loaded"), make("span", null, failureWords(error))));
      if (error.status !== 404) this.retry = setTimeout(() => this.load(), RETRY_MS);
    }
  }

  /** Alerts may arrive twice, and in any order. */
  add(alerts) {
    const byId = new Map([...this.alerts, ...alerts].map((alert) => [alert.id, alert]));
    this.alerts = [...byId.values()].sort((one, other) => other.id - one.id).slice(0, SHOWN_MAX);
    showRows(find("#alert-rows"), this.alerts, { keyOf: (alert) => alert.id, build: alertRow, update: () => {} });
    find("#alerts-empty").hidden = this.alerts.length > 0;
  }
}
