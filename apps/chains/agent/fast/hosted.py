"""A built-in NF with its state in shared memory, where it outlives the NF's process and its parameters."""

import marshal
import struct
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from zlib import crc32

from apps.chains.agent.fast.balancer import Backend, Balancer
from apps.chains.agent.fast.connections import ConnectionTable
from apps.chains.agent.fast.functions import (
    BALANCER,
    DROP,
    DROP_AND_REJECT,
    ENRICHMENT,
    FIREWALL,
    MONITOR,
    NAT,
    OTHER,
    PASS,
    TAIL_BYTES,
    UNMARKED,
    Function,
    rule_table,
)
from apps.chains.agent.fast.nat import NatRecord
from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.connections import ENTRY, ConnectionFunction
from apps.chains.engine.nfs.firewall import Firewall
from apps.chains.engine.nfs.header_enrichment import HeaderEnrichment
from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.load_balancer import HEALTH, LoadBalancer
from apps.chains.engine.nfs.monitor import Monitor
from apps.chains.engine.nfs.nat import OWNER, Nat
from apps.chains.engine.nfs.network_function import FlowFunction
from apps.chains.engine.nfs.registry import maker_of
from apps.chains.engine.nfs.url_filter import BLOCK_BYTES
from nfvportal.datapath.plane.flow_table import SharedFlowTable
from nfvportal.datapath.plane.rule_table import RuleTable
from nfvportal.datapath.plane.shared_memory import SharedMemory

_CHECK_EVERY: Final = 16
_VERDICTS: Final = {"allow": PASS, "deny": DROP, "reject": DROP_AND_REJECT}
_KINDS: Final[Mapping[type, int]] = {
    Monitor: MONITOR,
    Firewall: FIREWALL,
    LoadBalancer: BALANCER,
    HeaderEnrichment: ENRICHMENT,
    Nat: NAT,
}


class _Codec(NamedTuple):
    """How the entries of a table lie in memory."""

    encode: Callable[[Any], bytes]
    decode: Callable[[bytes], Any]
    value_bytes: int


_NUMBER: Final = _Codec(struct.Struct("=q").pack, lambda value: struct.unpack("=q", value)[0], 8)
_ANY: Final = _Codec(marshal.dumps, marshal.loads, 144)
# By the name of the table, or for ``flows`` by the NF's class. Any other gets ``_ANY``.
_CODECS: Final[Mapping[object, _Codec]] = {
    **dict.fromkeys(("transitory", "tcp", "udp"), _Codec(bytes, bytes, ENTRY.size)),
    "hosts": _NUMBER,
    "mappings": _NUMBER,
    "owners": _Codec(bytes, bytes, OWNER.size),
    "health": _Codec(bytes, bytes, HEALTH.size),
    "datagrams": _Codec(bytes, lambda ports: ports[:4], 8),
    "requests": _ANY._replace(value_bytes=400),  # with a host's name
    "blocks": _ANY._replace(value_bytes=BLOCK_BYTES + 8),
    Monitor: _Codec(
        lambda counts: struct.pack("=4q", *counts), lambda value: list(struct.unpack("=4q", value)), 32
    ),
    SignatureDetector: _Codec(
        lambda tail: bytes((len(tail),)) + tail, lambda value: value[1 : 1 + value[0]], TAIL_BYTES
    ),
}


class HostedFunction:
    """One NF instance, for its compiled form and its reference implementation alike.

    Args:
        journal: address of the journal of the process that runs it.
        writes: fields that it may write; ``None`` when that is not checked.
        older: the same NF with its former parameters, in the same process. Both share its tables. If their sizes
            differ, ``take_over`` copies them.

    Attributes:
        nf: the reference implementation; ``tables``: its tables, by name.
        told: fields that it wrote although it must not.
        instance: address of its ``Function``; ``flows``: that of its table of this name.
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
        self.nf = nf = maker_of(type)(params)
        self.writes, self.told = writes, set[Field]()
        self.kind, self._count = _KINDS.get(nf.__class__, OTHER), 0
        self._memory = SharedMemory(Function.BYTES)
        self.instance = self._memory.address
        self.tables: dict[str, SharedFlowTable[Any]] = {}
        self._to_copy: HostedFunction | None = None
        if isinstance(nf, FlowFunction):
            self._share(nf, journal, older if older and nf.can_continue(older.nf) else None)
        self.flows = self.tables["flows"].address if "flows" in self.tables else 0
        self._rules = self._lay_out()
        rules = self._rules.address if self._rules else 0
        self._memory.fill({Function.kind: self.kind, Function.flows: self.flows, Function.rules: rules})
        self._memory.write(Function.numbers, self.numbers())

    def _share(self, nf: FlowFunction, journal: int, older: "HostedFunction | None") -> None:
        """Replace the NF's tables by ones in shared memory."""
        sizes = {name: getattr(nf, name).size_max for name in nf.tables}
        kept = {name: table.size_max for name, table in older.tables.items()} if older else {}
        # A connection table has its limit apart, and must not lose single entries.
        is_larger = isinstance(nf, ConnectionFunction) and all(
            kept.get(one, 0) >= sizes[one] for one in sizes
        )
        if older and (is_larger or kept == sizes):
            self.tables, self._to_copy = older.tables, older._to_copy
        else:
            self._to_copy = older
            for name, size_max in sizes.items():
                codec = _CODECS.get(nf.__class__ if name == "flows" else name, _ANY)
                self.tables[name] = SharedFlowTable(size_max, journal, *codec)
        for name, table in self.tables.items():
            setattr(nf, name, table)
        if isinstance(nf, ConnectionFunction):
            addresses = {
                getattr(ConnectionTable, name): table.address
                for name, table in self.tables.items()
                if hasattr(ConnectionTable, name)
            }
            limits = {ConnectionTable.limit: nf.limit, ConnectionTable.host_weight: nf.host_weight}
            self._memory.fill(addresses | limits, Function.connections)

    def _lay_out(self) -> RuleTable | SharedMemory | None:
        """Return the parameters as the compiled form reads them."""
        match nf := self.nf:
            case Firewall():
                self._memory.fill({Function.is_stateful: nf.is_stateful, Function.generation: nf.generation})
                return rule_table(((rule.match, _VERDICTS[rule.action]) for rule in nf.rules), DROP)
            case HeaderEnrichment():
                return rule_table(((match, dscp) for _, match, dscp in nf.rules), UNMARKED)
            case LoadBalancer():
                return _balancer_record(nf, self.tables["health"].address)
            case Nat():
                return _nat_record(nf)
        return None

    def take_over(self) -> None:
        """Copy the tables that could not be shared with the older NF. Its process must have ended."""
        older, self._to_copy = self._to_copy, None
        if older and not any(map(len, self.tables.values())):
            self.load(older.dump())

    def dump(self) -> dict[str, bytes]:
        """Return its tables, while it has no process."""
        return {name: table.dump() for name, table in self.tables.items()}

    def load(self, dumped: Mapping[str, bytes]) -> None:
        """Fill its empty tables from a dump."""
        counts = {
            name: len(dumped.get(name, b"")) // table.record_bytes for name, table in self.tables.items()
        }
        total = sum(counts.get(name, 0) for name in ("transitory", "tcp", "udp"))
        if not total or total <= self.tables["tcp"].size_max:
            for name, table in self.tables.items():
                table.load(dumped.get(name, b""))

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


def _nat_record(nf: Nat) -> SharedMemory:
    record = SharedMemory(NatRecord.BYTES)
    record.fill(
        {
            NatRecord.first_port: nf.ports.start,
            NatRecord.port_count: len(nf.ports),
            NatRecord.inside: nf.inside.network,
            NatRecord.inside_mask: nf.inside.mask,
        }
    )
    record.write(NatRecord.public, nf.public)
    return record


def _balancer_record(nf: LoadBalancer, health: int) -> SharedMemory:
    record = SharedMemory(Balancer.BYTES)
    record.fill(
        {
            Balancer.generation: nf.generation,
            Balancer.health: health if nf.checks_backends else 0,
            Balancer.address_bytes: len(nf.vip),
            Balancer.proto: -1 if nf.proto is None else nf.proto,
            Balancer.port: nf.port,
            Balancer.backend_count: len(nf.backends),
        }
    )
    record.write(Balancer.vip, nf.vip)
    for number, (address, weight) in enumerate(zip(nf.backends, nf.weights, strict=True)):
        at = Balancer.backends + number * Backend.BYTES
        record.write(at + Backend.address, address)
        record.fill({Backend.crc: crc32(address), Backend.weight: weight}, at)
    return record
