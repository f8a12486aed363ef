"""The nftables rules that show MPTCP subflows to the agent, and mark the packets of those that take a detour.

Packets never wait for the agent. It receives copies of the headers of handshakes, of the first packet of a subflow
on each link, and of one packet per ``REPEAT_S`` after that.
"""

import struct
from collections.abc import Collection, Iterator
from typing import Final

from apps.wan.bonding.engine.subflow_packets import MP_CAPABLE, MP_JOIN, Flow
from apps.wan.bonding.engine.subflow_table import MAX_SUBFLOWS
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.nft import place_of
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.nftables import FAMILIES
from nfvportal.datapath.linux.numbers import SITE_TABLES, SUBFLOW_LOG, SUBFLOW_LOG_GROUP, SUBFLOW_STEERING

TABLE: Final = "nfvportal_wan_subflows"
DETOURS: Final = "detours"
REPEAT_S: Final = 10
# Per rule. The process that reads the copies also probes the links.
_LIMIT: Final = "limit rate 500/second burst 500 packets"
_LOG: Final = f"log group {SUBFLOW_LOG_GROUP}"
_IS_MPTCP: Final = "tcp option mptcp exists"


def detour_key(flow: Flow) -> bytes:
    """Return the key of a flow in the map ``DETOURS``; nftables pads each field to four bytes."""
    return flow.src + struct.pack("!H2x", flow.src_port) + flow.dst + struct.pack("!H2x", flow.dst_port)


def link_label(pair: PairSpec, position: int) -> str:
    """Return the log prefix of packets that leave a branch by one of its links."""
    return f"link_{pair.number}_{position}"


def rules_text(pairs: Collection[PairSpec]) -> str:
    """Return the tables for these site pairs; empty at a hub without disjoint paths."""
    pairs = [pair for pair in pairs if pair.side == "a" or pair.has_disjoint_paths]
    dual = [pair for pair in pairs if of_version(6, pair.subnets.values())]
    return "\n".join(line for version, own in ((4, pairs), (6, dual)) if own for line in _table(own, version))


def _table(pairs: Collection[PairSpec], version: int) -> Iterator[str]:
    family = FAMILIES[version]
    flow = f"{family} saddr . tcp sport . {family} daddr . tcp dport"
    flow_type = "type " + " . ".join([f"ipv{version}_addr . inet_service"] * 2)
    sets, rules = [], []
    yield f"table {family} {TABLE} {{"
    if any(pair.has_disjoint_paths for pair in pairs):
        yield f"map {DETOURS} {{\n{flow_type} : mark\n}}"
        # After NAT, so that addresses are the logged ones. The only mark that it replaces is that of a QoS class.
        yield f"chain steer {{\n{SUBFLOW_STEERING}"
        for mark in ("0", f"{SITE_TABLES[0]:#x}-{SITE_TABLES[-1]:#x}"):
            yield f"meta mark {mark} {_IS_MPTCP} meta mark set {flow} map @{DETOURS}"
        yield "}"
        rules += [
            f"tcp flags & syn == 0 tcp option @30,16,4 {MP_CAPABLE} {_LIMIT} {_LOG}",
            f"tcp flags & (syn | ack) == syn tcp option @30,16,4 {MP_JOIN} {_LIMIT} {_LOG}",
            f"tcp flags & (fin | rst) != 0 {_LIMIT} {_LOG}",
        ]
    if any(pair.side == "b" for pair in pairs):
        sets.append("active")
        rules.append(f"{flow} != @active {_LIMIT} add @active {{ {flow} }} {_LOG}")
    for pair in (pair for pair in pairs if pair.side == "a"):
        links = {link_label(pair, at): link for at, link in enumerate(pair.links) if link.peer_of(version)}
        sets += links
        for label, link in links.items():
            # A subflow is in the set of one link only, so that its return to an earlier link is logged too.
            deletions = (f"delete @{other} {{ {flow} }}" for other in links if other != label)
            updates = " ".join([f"add @{label} {{ {flow} }}", *deletions])
            leaves = f"oifname . rt nexthop {{ {place_of(link, version)} }}"
            rules.append(f'{leaves} {flow} != @{label} {_LIMIT} {updates} {_LOG} prefix "{label}"')
    for name in sets:
        yield f"set {name} {{\n{flow_type}\nflags dynamic, timeout\ntimeout {REPEAT_S}s\nsize {2 * MAX_SUBFLOWS}\n}}"
    yield from ("chain observe {", *rules, "}")
    # After the firewall: what it drops uses no link.
    yield f"chain pass {{\n{SUBFLOW_LOG}\n{_IS_MPTCP} jump observe\n}}\n}}"
