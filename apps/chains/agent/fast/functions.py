"""What network functions do with nearly all packets, compiled; the twins in ``engine.nfs`` do everything else.

Both work on the same flow tables, so a packet may take either way.
Of functions without a compiled form the tables lie in shared memory as
well, or the few numbers that are their state: whoever follows a dead process goes on with them.
"""

import marshal
import struct
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final
from zlib import crc32

from apps.chains.agent.fast.pieces import PIECE, weight_of
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.firewall import Firewall
from apps.chains.engine.nfs.flow_match import FlowMatch
from apps.chains.engine.nfs.header_enrichment import HeaderEnrichment
from apps.chains.engine.nfs.ids import PATTERN_BYTES_MAX, SignatureDetector
from apps.chains.engine.nfs.load_balancer import LoadBalancer, backend_score
from apps.chains.engine.nfs.monitor import Monitor
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.nfs.network_function import FlowFunction
from apps.chains.engine.nfs.registry import maker_of
from apps.chains.engine.nfs.url_filter import BLOCK_BYTES, UrlFilter
from apps.chains.engine.packets.protocols import ICMP, TCP, UDP
from apps.chains.engine.plane.shim import BYTES_AT, PACKETS_AT, ShimFlag
from nfvportal.plane.flow_table import (
    KEY_BYTES,
    OLDEST,
    SIZE_MAX,
    USED,
    VALUE,
    VALUE_BYTES,
    SharedFlowTable,
    flow_add,
    flow_find,
    flow_touch,
    key_crc,
)
from nfvportal.plane.headers import (
    ASKED,
    BACK,
    IP_BYTES,
    PROTO,
    VERSION,
    write_address,
    write_dscp,
    write_port,
)
from nfvportal.plane.jit.kernels import inlined
from nfvportal.plane.journal import put64
from nfvportal.plane.memory import load8, load16, load32, load64, net16, net32, store8, store32, store64
from nfvportal.plane.records import Record, room, word, words
from nfvportal.plane.rule_table import Rule, RuleTable, rule_value
from nfvportal.plane.shared_memory import SharedMemory

_CHECK_EVERY: Final = 16
DROP, PASS, ASK, DROP_AND_REJECT = range(4)
_VERDICTS: Final = {"allow": PASS, "deny": DROP, "reject": DROP_AND_REJECT}
UNMARKED: Final = -1
MONITOR, FIREWALL, BALANCER, ENRICHMENT, NAT, OTHER = range(6)


class Function(Record):
    """One NF instance."""

    kind = word()
    flows = word()
    rules = word()  # of a firewall, or of header enrichment
    generation = word()  # of a firewall's rules, or a load balancer's backends
    is_stateful = word()
    backends = word()  # of a load balancer, as are the next five
    backend_count = word()
    vip_version = word()
    vip_proto = word()
    vip_port = word()
    vip = room(16)
    owners = word()  # of a NAT, as are the next four
    port_low = word()
    inside = word()
    inside_mask = word()
    public = room(4)
    numbers = words(8)  # the state of an NF without flows


class _Backend(Record):
    address = room(16)
    crc = word()
    weight = word()


class _Balanced(Record):
    backend = room(16)
    generation = word()


_score = inlined(backend_score)
Codec = tuple[Callable[[Any], bytes], Callable[[bytes], Any]]
# Entries of flow tables as bytes: a monitor's four numbers; one number.
_COUNTS: Final[Codec] = (
    lambda counts: struct.pack("=4q", *counts),
    lambda value: list(struct.unpack("=4q", value)),
)
_NUMBER: Final[Codec] = (
    lambda number: struct.pack("=q", number),
    lambda value: int(struct.unpack_from("=q", value)[0]),
)
# What a signature detector keeps of a flow, behind its length; see ``signatures``.
_TAIL: Final[Codec] = (lambda tail: bytes((len(tail),)) + tail, lambda value: value[1 : 1 + value[0]])
TAIL_BYTES: Final = PATTERN_BYTES_MAX + 8
# Whatever else functions remember of a flow.
_ANY: Final[Codec] = (marshal.dumps, marshal.loads)
_ANY_BYTES: Final = 144
_STAND_IN: Final = int(ShimFlag.STAND_IN)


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
        return _firewall(journal, instance, seen)
    if kind == ENRICHMENT:
        return _enrichment(journal, instance, frame, seen)
    if kind == NAT:
        return _nat(journal, instance, frame, seen)
    return _balancer(journal, instance, frame, seen)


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


@inlined
def _firewall(journal: int, instance: int, seen: int) -> int:
    flows, is_stateful = load64(instance + Function.flows), load64(instance + Function.is_stateful)
    generation = load64(instance + Function.generation)
    if is_stateful:
        forward = flow_find(flows, seen)
        if entry := forward or flow_find(flows, seen + BACK):
            if abs(load64(entry + VALUE)) != generation:
                return ASK
            flow_touch(journal, flows, entry)
            if load64(entry + VALUE) > 0:
                return PASS
            if not forward and load64(seen + PROTO) == TCP:
                return DROP
    verdict = rule_value(journal, load64(instance + Function.rules), seen)
    if verdict == PASS and is_stateful:
        put64(journal, flow_add(journal, flows, seen) + VALUE, generation)
    return verdict


@inlined
def _enrichment(journal: int, instance: int, frame: int, seen: int) -> int:
    dscp = rule_value(journal, load64(instance + Function.rules), seen)
    if dscp != UNMARKED:
        write_dscp(journal, frame, seen, dscp)
    return PASS


@inlined
def _nat(journal: int, instance: int, frame: int, seen: int) -> int:
    flows, proto, asked = load64(instance + Function.flows), load64(seen + PROTO), seen + ASKED
    if load64(seen + VERSION) != 4 or proto not in (TCP, UDP, ICMP):
        return PASS
    mask, network = load64(instance + Function.inside_mask), load64(instance + Function.inside)
    for at in range(0, KEY_BYTES, 8):
        store64(asked + at, 0)
    if net32(seen) & mask == network and net32(seen + 4) & mask != network:
        # Whose port it is: inside address, port, protocol.
        store64(asked, load32(seen) | load16(seen + 8) << 32 | proto << 48)
        store8(asked + KEY_BYTES - 1, 7)
        if proto == ICMP and not load16(seen + 8):  # answers have no port of their own
            return ASK
        entry = flow_find(flows, asked) or _map(journal, instance, asked)
        flow_touch(journal, flows, entry)
        write_address(journal, frame, seen, 0, instance + Function.public)
        write_port(journal, frame, seen, 0, load64(entry + VALUE))
    elif load32(seen + 4) == load32(instance + Function.public):
        store64(asked, load16(seen + 10))
        store8(asked + KEY_BYTES - 1, 2)
        owner = flow_find(load64(instance + Function.owners), asked)
        if owner and load8(owner + VALUE + 6) == proto:
            store64(asked, load64(owner + VALUE))
            store8(asked + KEY_BYTES - 1, 7)
            flow_touch(journal, flows, flow_find(flows, asked))
            write_address(journal, frame, seen, 1, owner + VALUE)
            write_port(journal, frame, seen, 1, net16(owner + VALUE + 4))
    return PASS


@inlined
def _map(journal: int, instance: int, asked: int) -> int:
    """Hand the next free port, or the one unused for the longest, to the owner at ``asked``; return its entry."""
    flows, owners, owner = (
        load64(instance + Function.flows),
        load64(instance + Function.owners),
        load64(asked),
    )
    port = load64(instance + Function.port_low) + load64(flows + USED)
    if load64(flows + USED) == load64(flows + SIZE_MAX):
        port = load64(load64(flows + OLDEST) + VALUE)
    entry = flow_add(journal, flows, asked)
    put64(journal, entry + VALUE, port)
    store64(asked, port >> 8 | (port & 0xFF) << 8)
    store8(asked + KEY_BYTES - 1, 2)
    put64(journal, (flow_find(owners, asked) or flow_add(journal, owners, asked)) + VALUE, owner)
    return entry


@inlined
def _choose(journal: int, instance: int, seen: int) -> int:
    """Give a new flow the backend with the best score; return its entry."""
    first, flow_crc = load64(instance + Function.backends), key_crc(seen)
    best, best_score = first, 0.0
    for backend in range(
        first, first + load64(instance + Function.backend_count) * _Backend.BYTES, _Backend.BYTES
    ):
        score = _score(flow_crc, load64(backend + _Backend.crc), load64(backend + _Backend.weight))
        if score > best_score:
            best, best_score = backend, score
    entry = flow_add(journal, load64(instance + Function.flows), seen)
    put64(journal, entry + VALUE, load64(best + _Backend.address))
    put64(journal, entry + VALUE + 8, load64(best + _Backend.address + 8))
    put64(journal, entry + VALUE + _Balanced.generation, load64(instance + Function.generation))
    return entry


@inlined
def _is_vip(instance: int, address: int) -> int:
    """Whether the virtual address lies at an address."""
    if load64(instance + Function.vip_version) == 4:
        return load32(address) == load32(instance + Function.vip)
    return load64(address) == load64(instance + Function.vip) and load64(address + 8) == load64(
        instance + Function.vip + 8
    )


@inlined
def _balancer(journal: int, instance: int, frame: int, seen: int) -> int:
    flows, version = load64(instance + Function.flows), load64(seen + VERSION)
    proto, port = load64(instance + Function.vip_proto), load64(instance + Function.vip_port)
    if version != load64(instance + Function.vip_version) or (proto >= 0 and proto != load64(seen + PROTO)):
        return PASS
    size = 4 if version == 4 else 16
    ports = seen + 2 * size
    if _is_vip(instance, seen + size) and (port == 0 or port == net16(ports + 2)):
        entry = flow_find(flows, seen) or _choose(journal, instance, seen)
        if load64(entry + VALUE + _Balanced.generation) != load64(instance + Function.generation):
            return ASK
        flow_touch(journal, flows, entry)
        write_address(journal, frame, seen, 1, entry + VALUE)
    elif port == 0 or port == net16(ports):
        # The flow that this answers went to the virtual address.
        asked = seen + ASKED
        for at in range(0, KEY_BYTES, 8):
            store64(asked + at, load64(seen + BACK + at))
        for at in range(0, size, 4):
            store32(asked + size + at, load32(instance + Function.vip + at))
        entry = flow_find(flows, asked)
        if entry and _is_from(entry + VALUE, seen, size):
            flow_touch(journal, flows, entry)
            write_address(journal, frame, seen, 0, instance + Function.vip)
    return PASS


@inlined
def _is_from(backend: int, source: int, size: int) -> int:
    is_same = 1
    for at in range(0, size, 4):
        is_same &= load32(backend + at) == load32(source + at)
    return is_same


def rule_table(rules: Iterable[tuple[FlowMatch, int]], default: int) -> RuleTable:
    """Return matches with their values as loops read them."""
    rows = [
        Rule(*pattern, match.src_port.ranges, match.dst_port.ranges, value)
        for match, value in rules
        for pattern in match.patterns()
    ]
    return RuleTable(rows, default)


class HostedFunction:
    """A network function whose state lies in shared memory, for compiled loops and its twin alike.

    Args:
        journal: address of the journal of the process that runs it.
        writes: fields that it may write; ``None`` when that is not checked.
        older: the same NF with its former parameters, in the same process. Both then share its tables, if they fit.

    Attributes:
        nf: the twin.
        told: fields that it wrote although it must not.
        instance: address of what compiled loops know of it; ``flows``: that of its flow table.
        kind: which compiled form it has, or ``OTHER``.

    Raises:
        InvalidInputError: a parameter breaks its limit.
    """

    def __init__(
        self,
        type: str,
        params: Mapping[str, object],
        journal: int,
        writes: frozenset[Field] | None = None,
        older: "HostedFunction | None" = None,
    ) -> None:
        self.nf = maker_of(type)(params)
        self.writes, self.told = writes, set[Field]()
        self._count = 0
        self._memory = SharedMemory(Function.BYTES)
        self.instance = self._memory.address
        is_continued = older and isinstance(self.nf, FlowFunction) and self.nf.can_continue(older.nf)
        share, value_bytes = partial(self._share, older if is_continued else None, journal), VALUE_BYTES
        settings: dict[int, int] = {}
        codec: Codec | None
        self._rules: RuleTable | SharedMemory
        match self.nf:
            case Monitor():
                kind, codec = MONITOR, _COUNTS
            case Firewall():
                kind, codec = FIREWALL, _NUMBER
                self._rules = rule_table(
                    ((rule.match, _VERDICTS[rule.action]) for rule in self.nf.rules), DROP
                )
                settings = {
                    Function.rules: self._rules.address,
                    Function.is_stateful: self.nf.is_stateful,
                    Function.generation: self.nf.generation,
                }
            case HeaderEnrichment():
                kind, codec = ENRICHMENT, None
                self._rules = rule_table(((match, dscp) for _, match, dscp in self.nf.rules), UNMARKED)
                settings = {Function.rules: self._rules.address}
            case LoadBalancer():
                kind, codec = BALANCER, (bytes, lambda value: value[: _Balanced.BYTES])
                settings = self._balance(self.nf)
            case Nat():
                kind, codec = NAT, _NUMBER
                settings = {
                    Function.owners: share("owners", (bytes, lambda value: value[:7])),
                    Function.port_low: self.nf.port_low,
                    Function.inside: self.nf.inside.network,
                    Function.inside_mask: self.nf.inside.mask,
                }
                self._memory.write(Function.public, self.nf.public)
            case SignatureDetector():
                kind, codec, value_bytes = OTHER, _TAIL, TAIL_BYTES
            case UrlFilter():
                kind, codec = OTHER, _ANY
                share("streams", _ANY, _ANY_BYTES)
                share("blocks", _ANY, BLOCK_BYTES + 8)
            case FlowFunction():
                kind, codec, value_bytes = OTHER, _ANY, _ANY_BYTES
            case _:
                kind, codec = OTHER, None
        if isinstance(self.nf, FlowFunction):
            share("datagrams", (bytes, lambda ports: ports[:4]))
        self.kind, self.flows = kind, share("flows", codec, value_bytes) if codec else 0
        self._memory.fill({Function.kind: kind, Function.flows: self.flows, **settings})
        self._memory.write(Function.numbers, self.numbers())

    def _share(
        self,
        older: "HostedFunction | None",
        journal: int,
        name: str,
        codec: Codec,
        value_bytes: int = VALUE_BYTES,
    ) -> int:
        """Replace a table of the twin by one in shared memory; return its address."""
        size_max = getattr(self.nf, name).size_max
        table = getattr(older.nf, name) if older else SharedFlowTable(size_max, journal, *codec, value_bytes)
        setattr(self.nf, name, table)
        return int(table.address)

    def _balance(self, nf: LoadBalancer) -> dict[int, int]:
        """Lay out the addresses of a load balancer; return its settings."""
        self._rules = backends = SharedMemory(len(nf.backends) * _Backend.BYTES)
        for number, (address, weight) in enumerate(zip(nf.backends, nf.weights, strict=True)):
            backends.write(number * _Backend.BYTES + _Backend.address, address)
            backends.fill({_Backend.crc: crc32(address), _Backend.weight: weight}, number * _Backend.BYTES)
        self._memory.write(Function.vip, nf.vip)
        return {
            Function.generation: nf.generation,
            Function.backends: backends.address,
            Function.backend_count: len(nf.backends),
            Function.vip_version: 4 if len(nf.vip) == 4 else 6,
            Function.vip_proto: -1 if nf.proto is None else nf.proto,
            Function.vip_port: nf.port,
        }

    def is_checked(self) -> bool:
        """Whether to look at what it does with the next packet."""
        self._count += 1
        return self.writes is not None and self._count % _CHECK_EVERY == 0

    def numbers(self) -> bytes:
        """Return the state as it is kept in ``Function.numbers``; nothing where it lies in tables."""
        if isinstance(self.nf, FlowFunction):
            return b""
        values = self.nf.state().values()
        return struct.pack(f"={len(values)}q", *values)

    def come_back(self) -> None:
        """Go on from the numbers that the process before left."""
        if not isinstance(self.nf, FlowFunction):
            twin: Any = self.nf  # who keeps numbers can ``restore`` them
            names = twin.state()
            kept = self._memory.get_array(Function.numbers, len(names))
            twin.restore(dict(zip(names, kept, strict=True)))


# TABLE: type with a compiled form -> fields that it writes.
COMPILED: Final[Mapping[str, frozenset[Field]]] = {
    "monitor": frozenset(),
    "firewall": frozenset(),
    "header_enrichment": frozenset({Field.IP_TOS}),
    "load_balancer": frozenset({Field.IP_SRC, Field.IP_DST}),
    "nat": frozenset({Field.IP_SRC, Field.IP_DST, Field.SRC_PORT, Field.DST_PORT}),
}
