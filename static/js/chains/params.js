// What network functions can be told, with an example each; the portal checks what is really typed.

import { requiredOf } from "./schema_fields.js";

const MATCH = "src, dst, proto, src_port, dst_port";

export const SETTINGS = {
  firewall: { words: `rules (action allow, deny or reject, ${MATCH}): the first match applies. reject also sends a TCP reset or an ICMP error. default: deny, reject or allow.`, example: { default: "allow", rules: [{ action: "deny", proto: "tcp", dst_port: 23 }] } },
  monitor: { words: "flows_max: size of the flow table; both_directions: also count return traffic; collector: address and UDP port for IPFIX records, such as 192.0.2.9:4739.", example: { flows_max: 65536, both_directions: true } },
  ids: { words: "signatures: name, and pattern or pattern_hex; proto, dst_port and severity are optional.", example: { signatures: [{ name: "shell", pattern: "/bin/sh" }] } },
  ips: { words: "signatures: name, and pattern or pattern_hex; matching flows are dropped.", example: { signatures: [{ name: "shell", pattern: "/bin/sh" }] } },
  dpi: { words: "signatures: name, and pattern or pattern_hex.", example: { signatures: [{ name: "video", pattern: "ftypmp42" }] } },
  load_balancer: { words: "vip: virtual address; backends: address and weight; port and proto are optional.", example: { vip: "192.168.0.1", backends: [{ address: "192.168.100.11", weight: 1 }, { address: "192.168.100.12", weight: 1 }] } },
  nat: { words: "inside: prefix to translate; public: translated source address.", example: { inside: "10.0.0.0/8", public: "192.0.2.1" } },
  vpn: { words: "Unfit for protecting real traffic: the cipher is custom and unreviewed. key: 16 to 128 characters.", example: { key: "replace with your own key" } },
  url_filter: { words: "blocked: host names, or host name and path; blocks_quic: make browsers use TCP, or HTTP/3 passes.", example: { blocked: ["example.com", "example.org/private"], blocks_quic: true } },
  rate_limiter: { words: "rate_bps: rate limit; burst_bytes: token bucket size; both_directions: also limit return traffic.", example: { rate_bps: 10000000, burst_bytes: 100000, both_directions: true } },
  header_enrichment: { words: `rules (dscp, ${MATCH}); default: DSCP if no rule matches.`, example: { rules: [{ dscp: 46, proto: "udp" }], default: 0 } },
  nftables: { words: "Tables of the family bridge; packets enter at port in and leave at port out. Rules may match header fields, count, accept and drop; the server rejects other rules. both_directions: return traffic enters at in too.", example: { ruleset: "table bridge filter {\n  chain forward {\n    type filter hook forward priority 0; policy accept;\n    tcp dport 23 counter drop comment \"telnet\"\n  }\n}\n" } },
  ngrep: { words: "pattern: a regular expression to search payloads for; is_ignoring_case: match case-insensitively.", example: { pattern: "/etc/(passwd|shadow)", is_ignoring_case: false } },
  waiter: { words: "wait_us: delay per packet.", example: { wait_us: 1000 } },
};

/** Settings that are text of several lines and have a field of their own: implementation -> name -> label. */
export const TEXTS = { nftables: { ruleset: "Rule set (nft)" } };

/** The setting of an implementation that has a checkbox, which is ticked for a new NF. without: what it does otherwise. */
const BOTH = { name: "both_directions", label: "Both directions", help: "Return traffic passes this NF too.", without: "sees no return traffic" };
export const SWITCHES = {
  monitor: BOTH,
  rate_limiter: BOTH,
  nftables: BOTH,
  url_filter: { name: "blocks_quic", label: "Block QUIC", help: "Browsers then use TCP. HTTP/3 would pass the filter.", without: "lets HTTP/3 pass" },
  load_balancer: { name: "checks_backends", label: "Check backends", help: "Skips backends that do not answer clients. Turn it off for UDP services that never answer.", without: "does not check its backends" },
};

/** The parameters of a new NF that differ from the defaults, which stored chains rely on. */
export function preselected(type) {
  if (type?.profile.drops && type.parameters?.properties?.applies_to_open_flows) return { applies_to_open_flows: true };
  return SWITCHES[type?.implementation] ? { [SWITCHES[type.implementation].name]: true } : {};
}

/** What an operator must know before packets meet it; "" for nothing. */
export function warningOf(nf, type) {
  const runs = type?.implementation;
  const isEmpty = Object.keys(nf.params).every((name) => name === SWITCHES[runs]?.name);
  if (runs === "firewall" && nf.params.default !== "allow" && !nf.params.rules?.length) return "drops all traffic: no allow rule";
  if (runs && isEmpty && ["load_balancer", "nat", "vpn", "rate_limiter", "nftables", "ngrep"].includes(runs)) return "needs parameters";
  if (SWITCHES[runs] && !(SWITCHES[runs].name in nf.params)) return SWITCHES[runs].without;
  return requiredOf(type?.parameters).some((name) => !(name in nf.params)) ? "needs parameters" : "";
}
