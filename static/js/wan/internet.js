// The Internet tab of a site pair: the state of the providers.

import { find, make, makeCell, setState, setText, stateChip } from "../dom.js";
import { moment } from "../format.js";
import { showRows } from "../rows.js";
import { CLASS_LABELS } from "./words.js";

const MODES = { local: "Local break-out", headquarters: "Via headquarters", off: "Off" };
const SUMMARIES = {
  local: "Local break-out: hosts use the active provider, with NAT and failover.",
  headquarters: "Through the headquarters: hosts use its public address.",
  off: "Off: hosts reach only the other sites.",
  unmanaged: "Unmanaged: the gateway's own routes and firewall apply.",
};

const classModes = (items) => items.map((item) => item.split("="));

function buildRow() {
  return make("tr", { role: "row" }, makeCell("Uplink"), makeCell("State", null, stateChip("unknown")), makeCell("Role"), makeCell("Since"), makeCell("Details"));
}

function updateRow({ cells }, row, isStale) {
  setText(cells[0], row.provider ? `${row.link} (${row.provider})` : row.link);
  if (isStale) setState(cells[1].firstChild, "stale");
  else setState(cells[1].firstChild, row.state === "unverified" ? "info" : row.state, row.state);
  setText(cells[2], row.state === "down" || !row.since_s ? "–" : row.is_active ? "Active" : "Backup");
  setText(cells[3], row.since_s ? moment(row.since_s) : "–");
  setText(cells[4], isStale ? `The gateway is offline. Last state: ${row.state}.` : row.message);
}

/** Show the policy in force and the providers; isStale: the branch gateway is offline. */
export function showInternet({ mode, classes, providers }, isStale) {
  const exceptions = mode === "unmanaged" ? [] : classModes(classes).map(([name, own]) => `${CLASS_LABELS[name]} traffic: ${MODES[own].toLowerCase()}.`);
  setText(find("#internet-summary"), [SUMMARIES[mode], ...exceptions].join(" "));
  find("#providers-box").hidden = !providers.length;
  showRows(find("#providers"), providers, { keyOf: (row) => row.link, build: buildRow, update: (element, row) => updateRow(element, row, isStale) });
}
