// A table of devices that look at packets: asks for its rows, changes them in place, and tells how a change ended.

import { find, make, makeCell, setState, setText, stateChip } from "../dom.js";
import { Filter } from "../filter.js";
import { clock } from "../format.js";
import { showRows } from "../rows.js";

const ASK_EVERY_MS = 5000;
const SILENT_S = 10;

/** The state of a device that is not working, as [state, label, reason]; null while it reports. */
export function problemOf(row, isEnabled, nowS) {
  if (row.status === "unknown") return ["queued", "not enrolled", ""];
  if (row.status !== "online") return [row.status, row.status, ""];
  if (row.error) return ["failed", "failed", row.error];
  if (!isEnabled) return ["idle", "disabled", ""];
  if (row.reported_at_s === null || row.is_applied === false) return ["running", "starting", ""];
  return nowS - row.reported_at_s > SILENT_S ? ["stale", "no data", `since ${clock(row.reported_at_s)}`] : null;
}

/** What a kind of table adds: sorters(), update(element, row), stateOf(row, nowS) -> [state, word, why]. */
export class DeviceTable {
  /**
   * Args: kind, "sensor" or "collector", names elements of the page; columns, [label, class] after the device and its
   * state; ask(), a promise of rows; canOperate, whether this person may change them; nowS(), the portal's time.
   */
  constructor(kind, columns, ask, canOperate, nowS) {
    Object.assign(this, { kind, columns, ask, canOperate, nowS, rows: [] });
    this.filter = new Filter(() => this.show(this.rows));
    this.refresh();
    setInterval(() => document.visibilityState === "visible" && this.refresh(), ASK_EVERY_MS);
  }

  refresh() {
    this.ask().then((rows) => this.show(rows), () => {}); // the live indicator tells when the portal is away
  }

  show(rows) {
    const update = (element, row) => {
      const [state, word, why] = this.stateOf(row, this.nowS());
      setState(find(".state", element), state, word);
      setText(find(".why", element), why);
      this.update(element, row);
    };
    this.rows = rows;
    const label = (row) => this.stateOf(row, this.nowS())[1];
    const shown = this.filter.apply(rows, (row) => `${row.device} ${row.site} ${label(row)}`, { device: (row) => row.device, state: label, ...this.sorters() });
    showRows(find(`#${this.kind}s`), shown, { keyOf: (row) => row.device, build: (row) => this.row(row), update });
    find(`#${this.kind}s-table`).hidden = !rows.length;
    find(`#${this.kind}s-empty`).hidden = rows.length > 0;
  }

  /** On a narrow page rows are stacks of cells, each under its label; roles keep them a table for who listens to it. */
  row(row) {
    const cell = ([label, kind], ...children) => makeCell(label, kind, ...children);
    const element = make("tr", { role: "row", "data-device": row.device, [`data-${this.kind}`]: row.device }, make("th", { role: "rowheader", scope: "row" }, make("a", { href: `/devices/${row.device_id}/` }, row.device), make("div", { class: "small soft" }, row.site)),
      cell(["State"], stateChip("unknown"), make("div", { class: "small soft why" })), ...this.columns.map((column) => cell(column)));
    const href = `/config/objects/mptcp.${this.kind}s/add/?device=${encodeURIComponent(row.device)}`;
    if (this.canOperate) element.cells[0].append(make("a", { class: "button button-small", href, "aria-label": `Edit the ${this.kind} of ${row.device}` }, "Edit"));
    return element;
  }
}
