// Which interface of which gateway is sampled: a row per device, changed in place by who may.

import { make, setText } from "../dom.js";
import { percent } from "../format.js";
import { sensorSet, sensors } from "./api.js";
import { DeviceTable, problemOf } from "./device_table.js";
import { count } from "./words.js";

const COLUMNS = [["Interface"], ["Sampling rate"], ["Sampled packets", "figure"], ["Dropped", "figure"], [""]];
const RATIOS = [1, 0.1, 0.01, 0.001];

const dropCount = (row) => (row.statistics.kernel_drop_count ?? 0) + (row.statistics.own_drop_count ?? 0);

function choice(name, device, options, chosen) {
  return make("select", { "aria-label": `${name} of ${device}` }, options.map(([value, words]) => make("option", { value, selected: value === chosen }, words)));
}

export class SensorTable extends DeviceTable {
  /** Args: see DeviceTable. */
  constructor(canOperate, nowS, say) {
    super("sensor", COLUMNS, sensors, canOperate, nowS, say);
  }

  fillIn(element, row) {
    const where = choice("Interface", row.device, [["", "none"], ...row.interfaces.map((name) => [name, name])], row.interface ?? "");
    const ratios = [...new Set([...RATIOS, row.sampling_ratio ?? 0.01])].sort((one, other) => other - one);
    const share = choice("Sampling rate", row.device, ratios.map((ratio) => [String(ratio), percent(ratio)]), String(row.sampling_ratio ?? 0.01));
    const button = this.button(row, { class: "button button-small", type: "button" });
    button.addEventListener("click", () => this.change(row.device, where, share, button));
    element.cells[2].append(where);
    element.cells[3].append(share);
    element.cells[6].append(button);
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
    if (!this.canOperate) {
      setText(where, row.interface ?? "none");
      setText(share, row.interface ? percent(row.sampling_ratio) : "–");
    }
    setText(packets, count(row.statistics.packet_count));
    setText(dropped, count(dropCount(row)));
  }

  change(device, where, share, button) {
    const ratio = Number(share.value);
    return this.tell(button, () => sensorSet(device, where.value ? { interface: where.value, sampling_ratio: ratio } : { interface: null }),
      () => (where.value ? `Saved: ${device} will sample ${percent(ratio)} of the packets on ${where.value}.` : `Saved: sampling is disabled on ${device}.`));
  }
}
