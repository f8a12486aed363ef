// Which interface of which gateway is sampled: a row per device.

import { setText } from "../dom.js";
import { percent } from "../format.js";
import { sensors } from "./api.js";
import { DeviceTable, problemOf } from "./device_table.js";
import { count } from "./words.js";

const COLUMNS = [["Interface"], ["Sampling rate"], ["Sampled packets", "figure"], ["Dropped", "figure"]];

const dropCount = (row) => (row.statistics.kernel_drop_count ?? 0) + (row.statistics.own_drop_count ?? 0);

export class SensorTable extends DeviceTable {
  /** Args: see DeviceTable. */
  constructor(canOperate, nowS) {
    super("sensor", COLUMNS, sensors, canOperate, nowS);
  }

  stateOf(row, nowS) {
    const problem = problemOf(row, row.interface !== null, nowS);
    if (problem) return problem;
    return row.statistics.is_up === false ? ["failed", "failed", `${row.interface} is down or missing`] : ["online", "sampling", ""];
  }

  sorters() {
    return { packets: (row) => row.statistics.packet_count, dropped: dropCount };
  }

  update(element, row) {
    const [, , where, share, packets, dropped] = element.cells;
    setText(where, row.interface ?? "none");
    setText(share, row.interface ? percent(row.sampling_ratio) : "–");
    setText(packets, count(row.statistics.packet_count));
    setText(dropped, count(dropCount(row)));
  }
}
