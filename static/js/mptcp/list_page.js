// The newest connections, kept current by the live stream.

import { openAlarms } from "../alarms.js";
import { find, make, setData, setState, setText, stateChip } from "../dom.js";
import { Filter } from "../filter.js";
import { clock, moment } from "../format.js";
import { openLive } from "../live_status.js";
import { showRows } from "../rows.js";
import { confidence, connectionChip, connectionLink, count, coverage, coverages, evidenceTags, many } from "./words.js";

const ORDER = ["active", "idle", "ended"];
const CONNECTIONS_SHOWN = 200; // as in a snapshot
const PROCESSED_WITHIN_S = 10;
const SITES_NAMED = 3;
const SORTERS = {
  client: (row) => row.client,
  state: (row) => ORDER.indexOf(row.state),
  subflows: (row) => row.subflow_count,
  confidence: (row) => (row.subflow_count > 1 ? row.confidence : null),
  coverage: (row) => (coverages(row).length ? Math.min(...coverages(row)) : null),
  site: (row) => row.domain,
  last: (row) => row.last_s,
};
const connections = new Map();
const domains = new Map();
const filter = new Filter(show);
let stream = null;
let isLoaded = false;

function chipOf(row) {
  if (row.is_blocked) return ["alarm", "blocked"];
  return openAlarms(`connection:${row.id}`).length ? ["warning", `${row.state}, alarm`] : connectionChip(row.state);
}

const textOf = (row) => [row.client, row.server, ...row.addresses, ...row.tokens, row.domain, chipOf(row)[1]].join(" ");

function rowOf(row) {
  return make("tr", { "data-connection": row.id },
    make("th", { scope: "row" }, connectionLink(row)), make("td", null, stateChip("unknown")), make("td", { class: "figure" }), make("td", { class: "figure" }),
    make("td"), make("td", { class: "figure" }), make("td", { class: "tokens" }), make("td"), make("td", { class: "small soft" }));
}

function updateRow(element, row) {
  const [name, state, subflows, sure, evidence, share, tokens, where, seen] = element.cells;
  const [client, server] = find("a", name).children;
  setText(client, row.client);
  setText(server, `→ ${row.server}`);
  setState(find(".state", state), ...chipOf(row));
  setText(subflows, String(row.subflow_count));
  setText(sure, row.subflow_count > 1 ? confidence(row.confidence) : "–");
  const kinds = row.evidence_kinds.join(" ");
  if (evidence.dataset.kinds !== kinds) {
    setData(evidence, "kinds", kinds);
    evidence.replaceChildren(row.evidence_kinds.length ? evidenceTags(row.evidence_kinds) : make("span", { class: "soft small" }, row.subflow_count > 1 ? "" : "one subflow"));
  }
  setText(share, coverage(row));
  setText(tokens, row.tokens.join(" ") || "–");
  setText(where, row.domain);
  setText(seen, moment(row.last_s));
}

function showConnections() {
  const rows = [...connections.values()].sort((one, other) => SORTERS.state(one) - SORTERS.state(other) || other.subflow_count - one.subflow_count || other.id - one.id);
  showRows(find("#connections"), filter.apply(rows, textOf, SORTERS), { keyOf: (row) => row.id, build: rowOf, update: updateRow });
  find("#connections-loading").hidden = true;
  find("#connections-empty").hidden = rows.length > 0;
  const text = find("#filter").value.trim();
  find("#search-all").search = text && new URLSearchParams({ find: text });
}

/** The sites whose sensors deliver nothing, as a sentence; empty if there are none. */
function missingData() {
  const nowS = stream.nowS();
  const names = [...domains.values()].filter((domain) => domain.sensors.length && (domain.processed_at_s === null || nowS - domain.processed_at_s > PROCESSED_WITHIN_S)).map((domain) => domain.name);
  if (!names.length) return "";
  return `No sensor data from ${names.length > SITES_NAMED ? many(names.length, "site") : names.join(", ")}. `;
}

function statusOf(alarmCount, missing) {
  if (alarmCount) return ["down", many(alarmCount, "alarm")];
  if (missing) return ["degraded", "degraded"];
  return [...domains.values()].some((domain) => domain.sensors.length) ? ["up", "sampling"] : ["idle", "no sensors"];
}

function showStatus() {
  const active = [...connections.values()].filter((row) => row.state === "active");
  const missing = missingData();
  const scope = connections.size >= CONNECTIONS_SHOWN ? ` among the newest ${CONNECTIONS_SHOWN}` : "";
  const text = `${missing}${many(active.length, "active connection")}${scope}, ${count(active.filter((row) => row.subflow_count > 1).length)} with multiple subflows.`;
  const [state, label] = statusOf(openAlarms("connection: domain:").length, missing);
  const isStale = stream.state === "stale";
  const holder = find("#verdict");
  setData(holder, "state", isStale ? "unknown" : state);
  setState(find(".state", holder), ...(isStale ? ["stale", "stale"] : [state, label]));
  setText(find(".verdict-words", holder), isStale ? `As of ${clock(stream.sinceMs / 1000)}: ${text}` : text);
}

function show() {
  if (!isLoaded) return;
  showConnections();
  showStatus();
}

function takeSnapshot(data) {
  connections.clear();
  domains.clear();
  for (const row of data.connections) connections.set(row.id, row);
  for (const row of data.domains) domains.set(row.name, row);
  isLoaded = true;
  show();
}

function takeConnection(row) {
  if (row.state === "gone") connections.delete(row.id);
  else connections.set(row.id, row);
  if (connections.size > CONNECTIONS_SHOWN) connections.delete(Math.min(...connections.keys()));
}

function takeTelemetry(data) {
  for (const [key, row] of Object.entries(data)) {
    if (key.startsWith("domain:")) domains.set(row.name, row);
    else if (connections.has(row.id)) takeConnection(row);
  }
}

function takeEvent(event, data) {
  if (event === "connection_changed") takeConnection(data.connection);
  else if (event === "telemetry") takeTelemetry(data);
  show();
}

const failed = (error) => find("#failure").replaceChildren(make("p", { class: "notice", "data-level": "error" }, error.message));

stream = openLive((made) => {
  stream = made;
  made.subscribe("mptcp", takeSnapshot, takeEvent, failed);
});
setInterval(show, 1000);
addEventListener("livechange", show);
