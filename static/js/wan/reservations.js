// The bandwidth reservations of a site pair, refreshed while their tab is visible.

import { find, make, makeCell, setState, setText, stateChip } from "../dom.js";
import { milliseconds, percent, rate } from "../format.js";
import { call, failureWords } from "../rest.js";
import { showRows } from "../rows.js";

const REFRESH_MS = 2000;
const directions = (up, down) => `↑ ${rate(up)}\n↓ ${rate(down)}`;
const COLUMNS = {
  Priority: (row) => String(row.priority),
  Link: (row) => (row.link && row.link !== row.links[0] ? `${row.link} (backup)` : row.link ?? "–"),
  Guaranteed: (row) => directions(row.up_bps, row.down_bps),
  Granted: (row) => directions(row.up.granted_bps, row.down.granted_bps),
  Traffic: (row) => directions(row.up.rate_bps, row.down.rate_bps),
  "RTT p99": (row) => milliseconds(row.recent.rtt_p99_ms),
  Loss: (row) => percent(row.recent.loss_ratio),
};

function stateOf(row) {
  if (row.status !== "applied") return [row.status === "failed" ? "error" : "info", row.status];
  if (row.is_stale) return ["stale"];
  if (!row.link) return ["down"];
  return row.is_degraded ? ["degraded"] : ["ok", "applied"];
}

function build(row) {
  const name = row.owner_url ? make("a", { href: row.owner_url }, row.name) : row.name;
  const state = makeCell("State", null, stateChip("unknown"), make("div", { class: "small soft" }));
  return make("tr", { role: "row" }, makeCell("Name", null, name), state, Object.keys(COLUMNS).map((label) => makeCell(label, "reserved-value")));
}

function update({ cells: [, state, ...cells] }, row) {
  setState(state.firstChild, ...stateOf(row));
  setText(state.lastChild, row.problem);
  Object.values(COLUMNS).forEach((textOf, index) => setText(cells[index], textOf(row)));
}

/** Keep the table of a pair's reservations current. */
export function openReservations(pair) {
  const note = find("#reservations-note");
  let isLoading = false;
  async function refresh() {
    if (isLoading || document.hidden || !note.parentNode.offsetParent) return;
    isLoading = true;
    let rows = [];
    try {
      rows = (await call("POST", "/api/v1/interfaces/queries/wan.reservations/", { pair })).reservations;
      setText(note, rows.length ? "When a link fails, the lowest priority degrades first." : "No bandwidth is reserved on this site pair.");
    } catch (error) {
      setText(note, `Could not load the reservations: ${failureWords(error)}`);
    }
    isLoading = false;
    find("#reservations-box").hidden = !rows.length;
    showRows(find("#reservations"), rows.sort((one, other) => other.priority - one.priority), { keyOf: (row) => row.name + row.owner_url, build, update });
  }
  find("#reservations-head").append(...Object.keys(COLUMNS).map((label) => make("th", { role: "columnheader" }, label)));
  setInterval(refresh, REFRESH_MS);
  addEventListener("tabshown", refresh);
}
