"""What network functions do with nearly all packets, compiled; the twins in ``engine.nfs`` do everything else.

Both work on the same flow tables, so a packet may take either way. ``hosted`` puts these into shared memory.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from apps.chains.agent.fast.balancer import balance
from apps.chains.agent.fast.connections import (
    Connection,
    ConnectionTable,
    add_connection,
    find_connection,
    is_from_client,
    make_room,
    track,
)
from apps.chains.agent.fast.nat import NatRecord, is_outbound, translate_inbound, translate_outbound
from apps.chains.agent.fast.pieces import PIECE, weight_of
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.flow_match import FlowMatch
from apps.chains.engine.nfs.ids import PATTERN_BYTES_MAX
from apps.chains.engine.packets.protocols import ICMP, TCP, UDP
from apps.chains.engine.plane.shim import BYTES_AT, PACKETS_AT, ShimFlag
from nfvportal.datapath.plane.flow_table import VALUE, flow_add, flow_find, flow_touch
from nfvportal.datapath.plane.headers import BACK, IP_BYTES, PROTO, VERSION, tcp_flags, write_dscp
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load16, load32, load64, net32
from nfvportal.datapath.plane.records import Record, room, word, words
from nfvportal.datapath.plane.rule_table import Rule, RuleTable, rule_value

DROP, PASS, ASK, DROP_AND_REJECT = range(4)
UNMARKED: Final = -1
MONITOR, FIREWALL, BALANCER, ENRICHMENT, NAT, OTHER = range(6)
# What a signature detector keeps of a flow; see ``signatures``.
TAIL_BYTES: Final = PATTERN_BYTES_MAX + 8
_STAND_IN: Final = int(ShimFlag.STAND_IN)


class Function(Record):
    """One NF instance."""

    kind = word()
    flows = word()
    rules = word()  # a rule table, a ``NatRecord`` or a ``Balancer``
    generation = word()  # of a firewall's rules
    is_stateful = word()
    connections = room(ConnectionTable.BYTES)
    numbers = words(8)  # the state of an NF without flows


@inlined
def handle(journal: int, instance: int, frame: int, seen: int, at_us: int, flags: int) -> int:
    """Do what a network function does with a plain packet; return a verdict, or ASK when its twin must say."""
    kind = load64(instance + Function.kind)
    if kind == MONITOR:
        packets, size = 1, load64(seen + IP_BYTES)
        if flags & PIECE:
            packets, size = weight_of(frame, seen, flags)
        elif flags & _STAND_IN:
            packets, size = (
                net32(frame + PACKETS_AT),
                net32(frame + BYTES_AT) << 32 | net32(frame + BYTES_AT + 4),
            )
        return (
            _monitor(journal, load64(instance + Function.flows), seen, packets, size, at_us)
            if packets
            else PASS
        )
    if kind == FIREWALL:
        return _firewall(journal, instance, seen, tcp_flags(frame, seen), at_us)
    if kind == ENRICHMENT:
        return _enrichment(journal, instance, frame, seen)
    if kind == NAT:
        return _nat(journal, instance, frame, seen, at_us)
    table, balancer = instance + Function.connections, load64(instance + Function.rules)
    return PASS if balance(journal, table, balancer, frame, seen, at_us) else ASK


@inlined
def _monitor(journal: int, flows: int, seen: int, packets: int, size: int, at_us: int) -> int:
    entry = flow_find(flows, seen)
    if entry:
        flow_touch(journal, flows, entry)
        put64(journal, entry + VALUE, load64(entry + VALUE) + packets)
        put64(journal, entry + VALUE + 8, load64(entry + VALUE + 8) + size)
    else:
        entry = flow_add(journal, flows, seen)
        put64(journal, entry + VALUE, packets)
        put64(journal, entry + VALUE + 8, size)
        put64(journal, entry + VALUE + 16, at_us)
    put64(journal, entry + VALUE + 24, at_us)
    return PASS


@compiled
def _firewall(journal: int, instance: int, seen: int, flags: int, at_us: int) -> int:
    table, rules = instance + Function.connections, load64(instance + Function.rules)
    if not load64(instance + Function.is_stateful):
        return rule_value(journal, rules, seen)
    generation, forward = (
        load64(instance + Function.generation),
        find_connection(journal, table, seen, at_us, flags),
    )
    connection = forward or find_connection(journal, table, seen + BACK, at_us, flags)
    if connection:
        mark = load64(connection + Connection.data)
        if abs(mark) != generation:
            return ASK
        track(journal, table, connection, at_us, flags, 0 if forward else 1)
        if mark > 0:
            return PASS
        return DROP if not forward and load64(seen + PROTO) == TCP else rule_value(journal, rules, seen)
    verdict = rule_value(journal, rules, seen)
    if verdict == PASS and is_from_client(seen, flags):
        if not make_room(journal, table, seen, at_us):
            return DROP
        track(journal, table, add_connection(journal, table, seen, generation), at_us, flags, 0)
    return verdict


@inlined
def _enrichment(journal: int, instance: int, frame: int, seen: int) -> int:
    dscp = rule_value(journal, load64(instance + Function.rules), seen)
    if dscp != UNMARKED:
        write_dscp(journal, frame, seen, dscp)
    return PASS


@inlined
def _nat(journal: int, instance: int, frame: int, seen: int, at_us: int) -> int:
    table, nat, proto = (
        instance + Function.connections,
        load64(instance + Function.rules),
        load64(seen + PROTO),
    )
    if load64(seen + VERSION) != 4 or proto not in (TCP, UDP, ICMP):
        return PASS
    if is_outbound(nat, seen):
        if proto == ICMP and not load16(seen + 8):  # answers have no port of their own
            return ASK
        return PASS if translate_outbound(journal, table, nat, frame, seen, at_us) else DROP
    if load32(seen + 4) == load32(nat + NatRecord.public):
        translate_inbound(journal, table, frame, seen, at_us)
    return PASS


def rule_table(rules: Iterable[tuple[FlowMatch, int]], default: int) -> RuleTable:
    """Return matches with their values as loops read them."""
    rows = [
        Rule(*pattern, match.src_port.ranges, match.dst_port.ranges, value)
        for match, value in rules
        for pattern in match.patterns()
    ]
    return RuleTable(rows, default)


# TABLE: type with a compiled form -> fields that it writes.
COMPILED: Final[Mapping[str, frozenset[Field]]] = {
    "monitor": frozenset(),
    "firewall": frozenset(),
    "header_enrichment": frozenset({Field.IP_TOS}),
    "load_balancer": frozenset({Field.IP_SRC, Field.IP_DST}),
    "nat": frozenset({Field.IP_SRC, Field.IP_DST, Field.SRC_PORT, Field.DST_PORT}),
}
