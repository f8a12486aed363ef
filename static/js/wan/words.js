// Labels and status messages that the WAN pages share.

import { moment, span } from "../format.js";

const CHIPS = { down: ["down", "down"], unknown: ["warning", "no failover"], degraded: ["degraded", "degraded"], up: ["up", "up"] };
const LINK_LABELS = { pausing: "stalling", hold_down: "hold-down" };

export const linkLabel = (state) => LINK_LABELS[state] ?? state;
export const staleLinkLabel = (state) => (state === "unknown" ? state : `was ${linkLabel(state)}`);
export const agentOf = (row) => ({ device: row.device, status: row.status, lastSeenS: row.last_seen_s ?? null });

/**
 * The part of an interface's rate that its link can deliver. The counters sit in front of the provider's queue, so on a
 * full link they also include what that queue holds or drops.
 */
export const throughput = (bps, capacityBps) => (typeof bps === "number" ? Math.min(bps, capacityBps ?? bps) : null);

const sinceWords = (atS, nowS) => `since ${moment(atS)} (${span(nowS - atS)})`;

/** Why a pair's state may be stale; empty while it is fresh. */
function ageWords(pair, agents, nowS, staleAfterS) {
  const gone = [pair.a.gateway, pair.b.gateway].map((name) => agents.get(name)).filter((agent) => agent && agent.status !== "online");
  if (gone.length) {
    return gone.map((agent) => (agent.lastSeenS ? `${agent.device} is offline ${sinceWords(agent.lastSeenS, nowS)}.` : `The agent of ${agent.device} has never connected.`)).join(" ");
  }
  const newestS = Math.max(0, ...pair.links.map((link) => link.at_s ?? 0));
  if (pair.state === "unknown" || nowS - newestS <= staleAfterS) return "";
  return newestS ? `No measurement for ${span(nowS - newestS)}.` : "No measurement yet.";
}

/** Return { state, chip: [state, label], words } of a pair. Stale data is never shown as healthy. */
export function pairWords(pair, agents, nowS, staleAfterS) {
  const age = ageWords(pair, agents, nowS, staleAfterS);
  const [chipState, label] = CHIPS[pair.state];
  const isPending = pair.state === "unknown" && [pair.a, pair.b].some((end) => agents.get(end.gateway)?.status === "unknown");
  if (isPending) return { state: "pending", chip: ["unknown", "pending"], words: age };
  if (!age) return { state: pair.state, chip: [chipState, label], words: pair.message };
  if (pair.state === "unknown") return { state: pair.state, chip: [chipState, label], words: `${age} ${pair.message}` };
  const state = pair.state === "down" ? pair.state : "stale";
  return { state, chip: [state, `was ${label}`], words: `${age} Last report: ${pair.message}` };
}
