// Whose samples (sFlow, IPFIX) each collector takes: a row per device, what came and what was dropped and why.

import { find, findAll, make, setText } from "../dom.js";
import { collectorSet, collectors } from "./api.js";
import { DeviceTable, problemOf } from "./device_table.js";
import { count, many } from "./words.js";

const COLUMNS = [["Configuration"], ["Datagrams", "figure"], ["Records", "figure"], ["Dropped", "losses small"]];
const EXPORTERS_MAX_CHARACTERS = 256 * 50;
// TABLE: what a collector counts as lost, and why.
const LOSSES = [
  ["not_allowed_count", "from unlisted exporters"],
  ["over_rate_count", "over the rate limit"],
  ["too_long_count", "too long"],
  ["refused_count", "over the IPFIX template limit"],
  ["malformed_count", "malformed"],
  ["kernel_drop_count", "in the socket buffer"],
  ["own_drop_count", "records over the record rate limit"],
];

const listed = (text) => text.split(/[\s,;]+/).filter(Boolean);
const portOf = (input) => (input.value === "" ? null : Number(input.value));

export class CollectorTable extends DeviceTable {
  /** Args: see DeviceTable. */
  constructor(canOperate, nowS, say) {
    super("collector", COLUMNS, collectors, canOperate, nowS, say);
  }

  fillIn(element, row) {
    element.cells[2].append(this.form(row));
  }

  stateOf(row, nowS) {
    const problem = problemOf(row, row.exporters.length > 0, nowS);
    if (problem) return problem;
    const ports = [["sFlow", row.statistics.sflow_port], ["IPFIX", row.statistics.ipfix_port]].filter(([, port]) => port);
    return ["online", "listening", ports.map(([name, port]) => `${name} on UDP ${port}`).join(", ")];
  }

  sorters() {
    return { datagrams: (row) => row.statistics.datagram_count, records: (row) => row.statistics.record_count };
  }

  form(row) {
    const { device } = row;
    const field = (tag, name, words, more) => {
      const id = `${name}-of-${device}`;
      return make("div", { class: "field" }, make("label", { for: id, class: "small" }, words, make("span", { class: "visually-hidden" }, ` of ${device}`)), make(tag, { id, "data-field": name, ...more }));
    };
    const port = { type: "number", min: 1, max: 65535, placeholder: "none" };
    const form = make("form", { class: "collector-form" },
      field("textarea", "exporters", "Exporters", { rows: 2, maxlength: EXPORTERS_MAX_CHARACTERS, spellcheck: "false", placeholder: "192.0.2.1, 198.51.100.0/24" }),
      field("input", "sflow_port", "sFlow port", port), field("input", "ipfix_port", "IPFIX port", port),
      field("input", "datagram_rate_max", "Datagrams/s per exporter", { type: "number", min: 1, max: 100000, required: true }),
      this.button(row, { class: "button", type: "submit" }));
    form.addEventListener("submit", (event) => this.change(event, device, form));
    return form;
  }

  update(element, row) {
    const [, , heard, datagrams, records, losses] = element.cells;
    if (this.canOperate) findAll("[data-field]", heard).forEach((field) => this.fill(field, row));
    else setText(heard, row.exporters.length ? `${row.exporters.join(", ")}; up to ${count(row.datagram_rate_max)} datagrams/s each` : "no exporters");
    setText(datagrams, count(row.statistics.datagram_count));
    setText(records, count(row.statistics.record_count));
    const lost = LOSSES.filter(([name]) => row.statistics[name] > 0).map(([name, words]) => `${count(row.statistics[name])} ${words}`);
    setText(losses, lost.join("; ") || (row.statistics.datagram_count > 0 ? "none" : row.exporters.length ? "no datagrams yet" : "–"));
  }

  /** Show what is set, but never over what a person is writing. */
  fill(field, row) {
    const value = row[field.dataset.field];
    const text = Array.isArray(value) ? value.join(", ") : String(value ?? "");
    if (field.dataset.stored === undefined || field.value === field.dataset.stored) field.value = field.dataset.stored = text;
  }

  change(event, device, form) {
    event.preventDefault();
    const [exporters, sflow, ipfix, limit] = findAll("[data-field]", form);
    const told = { exporters: listed(exporters.value), sflow_port: portOf(sflow), ipfix_port: portOf(ipfix), datagram_rate_max: Number(limit.value) };
    return this.tell(find("button", form), async () => {
      const rows = await collectorSet(device, told);
      for (const field of [exporters, sflow, ipfix, limit]) delete field.dataset.stored;
      return rows;
    }, (rows) => {
      const heard = rows.find((row) => row.device === device)?.exporters.length ?? 0;
      return heard ? `Saved: ${device} will accept ${many(heard, "exporter")}.` : `Saved: the collector on ${device} is disabled.`;
    });
  }
}
