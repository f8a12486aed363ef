// The Internet tab of a site pair: the state of the providers, and the policy form.

import { find, findAll, make, makeCell, setState, setText, stateChip } from "../dom.js";
import { moment } from "../format.js";
import { call, failureWords } from "../rest.js";
import { showRows } from "../rows.js";
import { CLASS_LABELS } from "./words.js";

const MODES = { local: "Local break-out", headquarters: "Via headquarters", off: "Off" };
const SUMMARIES = {
  local: "Local break-out: hosts use the active provider, with NAT and failover.",
  headquarters: "Through the headquarters: hosts use its public address.",
  off: "Off: hosts reach only the other sites.",
  unmanaged: "Unmanaged: the gateway's own routes and firewall apply.",
};

const splitList = (text) => text.split(/[\s,;]+/).filter(Boolean);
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

function modeField(name, label, choices, chosen) {
  const id = `internet-${name}`;
  const options = Object.entries(choices).map(([value, text]) => make("option", { value, selected: value === chosen }, text));
  return make("div", { class: "field" }, make("label", { for: id }, label), make("select", { id, name }, options));
}

function formBody() {
  const [site, ...classes] = findAll("#internet-modes select");
  return {
    internet_access: site.value,
    internet_fallback: find("#internet-fallback").checked,
    internet_classes: classes.filter((each) => each.value).map((each) => `${each.name}=${each.value}`),
    internet_targets: splitList(find("#internet-targets").value),
    internet_inbound: splitList(find("#internet-inbound").value),
    internet_allows_ssh: find("#internet-ssh").value === "allow",
  };
}

/** Complete the policy form, which only administrators have, and save it on submit. */
export function openInternetForm(pairId) {
  const form = find("#internet-form");
  if (!form) return;
  const chosen = Object.fromEntries(classModes(splitList(form.dataset.classes)));
  const classes = Object.entries(CLASS_LABELS).filter(([name]) => name !== "other");
  find("#internet-modes").append(
    modeField("site", "Site default", { ...MODES, unmanaged: "Unmanaged" }, form.dataset.mode),
    ...classes.map(([name, label]) => modeField(name, `${label} traffic`, { "": "Site default", ...MODES }, chosen[name])),
  );
  const result = find("#internet-saved");
  form.addEventListener("input", () => setText(result, ""));
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      await call("PATCH", `/api/v1/wan/site-pairs/${pairId}/`, formBody(), { headers: { "If-Match": "*" } });
      result.replaceChildren(stateChip("ok", "saved"));
    } catch (error) {
      result.replaceChildren(stateChip("error", "not saved"), ` ${failureWords(error)}`);
    }
  });
}
