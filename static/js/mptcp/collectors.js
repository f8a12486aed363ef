// Whose samples (sFlow, IPFIX) each collector takes: a row per device, what came and what was dropped and why.

import { setText } from "../dom.js";
import { collectors } from "./api.js";
import { DeviceTable, problemOf } from "./device_table.js";
import { count } from "./words.js";

const COLUMNS = [["Configuration"], ["Datagrams", "figure"], ["Records", "figure"], ["Dropped", "losses small"]];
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

export class CollectorTable extends DeviceTable {
  /** Args: see DeviceTable. */
  constructor(canOperate, nowS) {
    super("collector", COLUMNS, collectors, canOperate, nowS);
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

  update(element, row) {
    const [, , heard, datagrams, records, losses] = element.cells;
    setText(heard, row.exporters.length ? `${row.exporters.join(", ")}; up to ${count(row.datagram_rate_max)} datagrams/s each` : "no exporters");
    setText(datagrams, count(row.statistics.datagram_count));
    setText(records, count(row.statistics.record_count));
    const lost = LOSSES.filter(([name]) => row.statistics[name] > 0).map(([name, words]) => `${count(row.statistics[name])} ${words}`);
    setText(losses, lost.join("; ") || (row.statistics.datagram_count > 0 ? "none" : row.exporters.length ? "no datagrams yet" : "–"));
  }
}
