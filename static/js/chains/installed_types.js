// Where each NF type is installed, and which packages and manifests did not load.

import { find, make, stateChip } from "../dom.js";

const CONFINEMENT_HELP = "/manual/security.md#confinement";
const SHOWN_MAX = 3;
const linkOf = (server) => make("a", { href: `/devices/${server.id}/` }, server.name);
const entriesOf = (servers) => servers.flatMap((server) => server.types.map((entry) => ({ ...entry, server })));
const usableOf = (type, servers) => entriesOf(servers).filter((entry) => entry.name === type.implementation && !entry.error);

function causeOf(type, server) {
  if (!server.is_reported) return "its agent is not enrolled, or needs an update";
  return server.types.find((entry) => entry.name === type.implementation)?.error ?? "not installed";
}

const line = (...children) => make("div", { class: "small soft" }, ...children);

/** One line for each way in which servers run a type with less than full confinement. */
function confinementOf(type, servers) {
  const usable = usableOf(type, servers).filter((entry) => entry.server.is_reported);
  const statuses = new Set(usable.map((entry) => entry.confinement).filter((status) => status !== "confined"));
  return [...statuses].map((status) => {
    const [first, ...others] = usable.filter((entry) => entry.confinement === status);
    return line(linkOf(first.server), others.length ? ` and ${others.length} more` : "", ": ", make("a", { href: CONFINEMENT_HELP }, status));
  });
}

/** One line for each NF that runs another version than its server has installed. */
function pendingOf(type, servers) {
  const entries = entriesOf(servers).filter((entry) => entry.name === type.implementation);
  const pending = entries.flatMap((entry) => entry.running.filter((nf) => nf.source !== entry.source).map((nf) => ({ nf, entry })));
  return [
    ...pending.slice(0, SHOWN_MAX).map(({ nf, entry }) => line(make("a", { href: `/chains/${nf.instance.split("/")[0]}/` }, nf.instance), " on ", linkOf(entry.server),
      ` runs ${nf.source}; ${entry.source} is installed${entry.error ? "" : ". Plan and apply the chain to start it"}.`)),
    pending.length > SHOWN_MAX ? line(`and ${pending.length - SHOWN_MAX} more with another version`) : "",
  ];
}

/** The content of a type's status cell. */
export function statusOf(type, servers) {
  if (!type.can_run) return [stateChip("idle", "model only")];
  if (type.implementation.startsWith("appliance-")) return [make("a", { href: "/chains/appliances/all/" }, "appliance")];
  const ids = new Set(usableOf(type, servers).map((entry) => entry.server.id));
  const lacking = servers.filter((server) => !ids.has(server.id));
  if (!lacking.length) return [stateChip("ok", "runs"), ...pendingOf(type, servers), ...confinementOf(type, servers)];
  return [
    ids.size ? stateChip("ok", `${ids.size} of ${servers.length} servers`) : stateChip("warning", "not installed"),
    ...lacking.slice(0, SHOWN_MAX).map((server) => line(linkOf(server), `: ${causeOf(type, server)}`)),
    lacking.length > SHOWN_MAX ? line(`and ${lacking.length - SHOWN_MAX} more`) : "",
    ...pendingOf(type, servers),
    ...confinementOf(type, servers),
  ];
}

/** The packages or manifests that provide a type, with their versions. */
export const sourcesOf = (type, servers) => [...new Set(usableOf(type, servers).map((entry) => entry.source))].filter(Boolean);

export function showLoadErrors(servers) {
  const broken = entriesOf(servers).filter((entry) => entry.error && entry.source);
  find("#load-errors").hidden = !broken.length;
  find("#load-errors tbody").replaceChildren(...broken.map((entry) => make("tr", null,
    make("th", { scope: "row" }, entry.name), make("td", null, linkOf(entry.server)), make("td", null, entry.source), make("td", { class: "reason" }, entry.error))));
}
