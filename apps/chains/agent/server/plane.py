"""What a server does with packets: which processes run its functions, and where frames go.

Functions with a compiled form share the process of their path, so a row of them, or a block, is one lane. All else is a
lane of its own; merges and mirrors have records of theirs.
"""

import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
from typing import Any, Final, NamedTuple

from apps.chains.agent.fast.arrivals import LANE, MERGE, MIRROR, FrameTable, arrive, carry, expire, settle
from apps.chains.agent.fast.exits import (
    ASKED,
    DESCRIPTOR,
    LOST,
    NIL,
    OWN_MAC,
    REFUSED,
    TABLE,
    Desk,
    Exit,
)
from apps.chains.agent.fast.functions import COMPILED, HostedFunction
from apps.chains.agent.fast.lanes import Block, Lane
from apps.chains.agent.fast.merges import CONFLICT, Merge
from apps.chains.agent.fast.slots import JOURNAL, PROGRAM_MAX
from apps.chains.agent.hosts.base import FunctionHost, Instance
from apps.chains.agent.hosts.packages.host import PackageHost
from apps.chains.agent.hosts.programs.host import ForeignHost
from apps.chains.agent.hosts.programs.live import merge_live
from apps.chains.agent.hosts.programs.third_party import is_foreign
from apps.chains.agent.hosts.reassembly.program_host import ProgramStreamHost
from apps.chains.agent.hosts.reassembly.python_host import PackageStreamHost, StreamHost
from apps.chains.agent.shared.runs import Device, Emit, PathRun, trace_hop
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.engine.plane.merging import Conflict
from apps.chains.engine.plane.operators import Hop, Operator, OperatorKind
from apps.chains.formats.device_spec import NFS_MAX, NfSpec
from nfvportal.plane.frame_ring import frame_copy, give_back, left_off, receive
from nfvportal.plane.packet_socket import PacketSocket
from nfvportal.plane.shared_memory import SharedMemory
from nfvportal.plane.waiting import Waiter


class Row(NamedTuple):
    """Network functions of one process, the blocks among them, and where packets go behind them."""

    operators: list[Operator]
    blocks: list[Block]
    hops: tuple[Hop, ...]


class Mirror:
    """A mirror that frames from the fabric name: those of a group, or of one device for several branches."""

    def __init__(self, run: PathRun, operator: Operator, exit: Exit) -> None:
        self.run, self.operator, self.exit = run, operator, exit
        self._memory = SharedMemory(16)
        self.address = self._memory.address
        self._memory.write(0, struct.pack("=q", exit.address))
        self._counted = 0

    def count(self) -> None:
        """Bring counters up to date."""
        (now,) = struct.unpack("=q", self._memory.read(8, 8))
        self.exit.count(now - self._counted)
        self._counted = now


Record = Lane | Merge | Mirror
_KINDS: Final = {Lane: LANE, Merge: MERGE, Mirror: MIRROR}


class ServerPlane:
    """Processes and records of one device.

    Args:
        fabric: the socket that the device's frames come from and leave by.

    Attributes:
        hosts: processes by their names.
        instances: network functions by their keys.
    """

    def __init__(
        self, device: Device, fabric: Callable[[], PacketSocket], emit: Emit, waiter: Waiter
    ) -> None:
        self.hosts: dict[str, FunctionHost] = {}
        self.instances: dict[str, Instance] = {}
        self.desk, self._table, self._bells = Desk(), FrameTable(), SharedMemory(8 + 16 * NFS_MAX)
        self._device, self._fabric, self._emit, self._waiter = device, fabric, emit, waiter
        self._records: dict[tuple[int, int, int], Record] = {}
        self._places: dict[tuple[int, int, int, int], Instance] = {}
        self._views: Mapping[str, Any] = {}
        self.desk.put(TABLE, self._table.address)

    def apply(self, nfs: Sequence[NfSpec]) -> None:
        """Run these functions and no others, and lead frames through them by the device's tables."""
        self.desk.put(OWN_MAC, int.from_bytes(self._device.own_mac, "little"))
        self.desk.put(DESCRIPTOR, self._fabric().out)
        nfs = merge_live(nfs)
        known, self.instances = self.instances, {}
        for nf in nfs:
            instance = self.instances[nf.key] = known.get(nf.key) or self._start(nf)
            instance.spec = nf
        self._places = {place: self.instances[nf.key] for nf in nfs for place in nf.places}
        self._records = {
            (run.spec.path, operator, run.spec.epoch): record
            for run in self._device.runs.values()
            for operator, record in self._records_of(run).items()
        }
        lanes = [record for record in self._records.values() if isinstance(record, Lane)]
        for name, host in list(self.hosts.items()):
            own = [instance for instance in self.instances.values() if instance.host is host]
            if own:
                host.hold(own, [lane for lane in lanes if lane.instances[0].host is host])
            else:
                host.close()
                del self.hosts[name]
        self._table.hold(
            {key: record.address + _KINDS[type(record)] for key, record in self._records.items()}
        )

    def use_views(self, views: Mapping[str, Any]) -> None:
        """Give NFs the results of their views, by instance; also those that start later."""
        self._views = views
        for instance in self.instances.values():
            self._show_views(instance.host, instance.spec)

    def _show_views(self, host: FunctionHost, nf: NfSpec) -> None:
        if isinstance(host, PackageHost):
            host.board.write(self._views.get(nf.instance, {}))

    def use_readers(self, readers: Mapping[bytes, int]) -> None:
        """Note the longest frame that each neighbour announced."""
        self.desk.burst.bundle_for(readers)

    def _start(self, nf: NfSpec) -> Instance:
        """Return a new network function: in the process of its path, or in one of its own."""
        if is_foreign(nf.type, nf.code):
            kind = ProgramStreamHost if nf.reassembly else ForeignHost
            self.hosts[nf.key] = foreign = kind(nf, self.desk, self._emit)
            return Instance(foreign, nf, None)
        is_compiled = nf.type in COMPILED and (nf.writes is None or COMPILED[nf.type] <= nf.writes)
        is_shared = is_compiled and not nf.reassembly
        name = f"path {nf.path} {nf.route}" if is_shared else nf.key
        host = self.hosts[name] = self.hosts.get(name) or self._python_host(name, nf, is_shared)
        self._show_views(host, nf)
        writes = None if is_shared else nf.writes
        return Instance(host, nf, HostedFunction(nf.type, nf.params, host.address + JOURNAL, writes))

    def _python_host(self, name: str, nf: NfSpec, is_shared: bool) -> FunctionHost:
        is_built_in = nf.type in MAKERS
        if nf.reassembly:
            return (StreamHost if is_built_in else PackageStreamHost)(nf, self.desk, self._emit)
        return (FunctionHost if is_built_in else PackageHost)(
            name, self.desk, self._emit, is_alone=not is_shared
        )

    def _instance(self, run: PathRun, operator: Operator) -> Instance | None:
        if operator.kind is not OperatorKind.NF or operator.server != self._device.name:
            return None
        return self._places.get((run.spec.path, run.spec.epoch, operator.route, operator.nf_index or 0))

    def _part(self, run: PathRun, operator: Operator) -> tuple[list[Operator], Operator]:
        """Return the functions that an operator stands for, a block's in the order of the chain, and its end."""
        if self._instance(run, operator):
            return [operator], operator
        if operator.kind is not OperatorKind.MIRROR or operator.id in run.spec.groups:
            return [], operator
        found, ends = [], set()
        for hop in operator.next:
            one = run.by_id[hop.operator]
            while self._instance(run, one):
                found.append(one)
                one = run.by_id[one.next[0].operator]
            ends.add(one.id)
        end = run.by_id[ends.pop()]
        if ends or end.merge is None or end.merge.branch_count != len(operator.next):
            return [], operator
        return sorted(found, key=lambda one: one.nf_index or 0), end

    def _row(self, run: PathRun, first: Operator) -> Row | None:
        """Return the functions of one process that follow each other from an operator on, if there are any."""
        row = Row([], [], (Hop(first.id),))
        host: FunctionHost | None = None
        while True:
            operator = run.by_id[row.hops[0].operator]
            part, end = self._part(run, operator)
            hosts = {instance.host for one in part if (instance := self._instance(run, one))}
            if len(hosts) != 1 or not hosts <= {host or next(iter(hosts))}:
                break
            if len(row.operators) + len(part) > PROGRAM_MAX:
                break
            (host,) = hosts
            begin = len(row.operators)
            blocks = [Block(operator, end, begin, begin + len(part))] if operator is not end else []
            row = Row([*row.operators, *part], [*row.blocks, *blocks], end.next)
        return row if row.operators else None

    def _records_of(self, run: PathRun) -> dict[int, Record]:
        """Return the record of each operator that frames may name, from other devices or from this one."""
        name, operators = self._device.name, run.spec.table.operators
        from_others = {hop.operator for one in operators if one.server != name for hop in one.next}
        from_others |= set(run.spec.table.entries)
        wanted = [one.id for one in operators if one.server == name and one.id in from_others]
        wanted += [key for key in run.spec.groups if run.by_id[key].server != name]
        rows = {one.id: row for one in operators if one.server == name and (row := self._row(run, one))}
        records: dict[int, Record] = {}
        while wanted:
            operator = run.by_id[wanted.pop()]
            if operator.id not in records and (record := self._record(run, operator, rows)):
                records[operator.id] = record
                wanted += record.exit.here
        run.merges = {key: record for key, record in records.items() if isinstance(record, Merge)}
        return records

    def _record(self, run: PathRun, operator: Operator, rows: Mapping[int, Row]) -> Record | None:
        """Return where frames for an operator go; the one that is there stays if it still fits."""
        row, known = rows.get(operator.id), self._records.get((run.spec.path, operator.id, run.spec.epoch))
        if row is not None:
            exit = Exit(self._device, run, row.hops, rows)
            instances = [one for function in row.operators if (one := self._instance(run, function))]
            if isinstance(known, Lane) and known.exit.rows == exit.rows and known.instances == instances:
                return known
            return Lane(run, row.operators, instances, row.blocks, exit)
        if operator.kind is OperatorKind.MERGE:
            exit = Exit(self._device, run, operator.next, rows)
            return (
                known
                if isinstance(known, Merge) and known.exit.rows == exit.rows
                else Merge(run, operator, exit)
            )
        if operator.kind is OperatorKind.MIRROR:
            return Mirror(run, operator, Exit(self._device, run, (Hop(operator.id),), rows))
        return None

    def carry(self) -> bool:
        """Carry packets until the time is over or something else is to be done."""
        bells = [(host.end.fileno(), host.address) for host in self.hosts.values() if host.pid]
        self._bells.write(0, struct.pack(f"={1 + 2 * len(bells)}q", len(bells), *chain(*bells)))
        fabric = self._fabric()
        carry(self._waiter.address, self.desk.address, fabric.ring, fabric.fileno(), self._bells.address)
        self.finish()
        return True

    def frames(self, now_us: int) -> Iterator[bytes]:
        """Take a burst from the fabric; yield the frames that mean nothing here."""
        ring = self._fabric().ring
        count, number = receive(ring), left_off(ring)
        while (number := arrive(self.desk.address, ring, number, count, now_us)) < count:
            yield frame_copy(ring, number)
            number += 1
        self.finish()
        give_back(ring)

    def read(self, host: FunctionHost) -> None:
        """Take out what a process has done."""
        host.read()
        self.finish()

    def tick(self) -> None:
        """Give up what waits in merges for too long."""
        for merge in self._merges():
            if merge.depth:
                expire(self.desk.address, merge.address, time.time_ns() // 1000)
        self.finish()

    @property
    def is_busy(self) -> bool:
        """Whether packets wait somewhere."""
        hosts = self.hosts.values()
        return any(merge.depth for merge in self._merges()) or any(
            host.depth or host.restart_at_s is not None for host in hosts
        )

    def _merges(self) -> list[Merge]:
        return [record for record in self._records.values() if isinstance(record, Merge)]

    def finish(self) -> None:
        """Do what loops left to us: merges of packets that differ, and what traced packets met."""
        if self.desk.is_clear:
            return
        while self.desk.take(ASKED):
            for merge in self._merges():
                while merge.is_asked:
                    found = merge.merge()
                    if isinstance(found, Conflict):
                        self._emit("undeclared_write", merge.conflict(found))
                        found = CONFLICT
                    settle(self.desk.address, merge.address, found, time.time_ns() // 1000)
        for told in self.desk.told():
            if record := self._record_at(told.record):
                is_nil = bool(told.flags & NIL)
                met = [(mirror, 0.0, is_nil) for mirror, *_ in record.exit.mirrors]
                if isinstance(record, Merge):
                    met.append((record.operator, 0.0, is_nil))
                met += record.met(told) if isinstance(record, Lane) else ()
                for hop in met:
                    self._emit("trace_hop", trace_hop(record.run, told.packet_id, *hop))
        self._fabric().dropped += self.desk.take(REFUSED)
        if lost := self.desk.take(LOST):
            self._device.counters["lost_here"] += lost

    def _record_at(self, address: int) -> Record | None:
        return next((record for record in self._records.values() if record.address == address), None)

    def count(self) -> None:
        """Bring the counters of operators and functions up to date."""
        for record in self._records.values():
            record.count()
