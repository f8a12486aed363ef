"""What a server does with packets: which processes run its functions, and where frames go.

Functions with a compiled form share the process of their path, so a row of them, or a block, is one lane. All else is a
lane of its own; merges and mirrors have records of theirs.
"""

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from apps.chains.agent.fast.arrivals import (
    LANE,
    MERGE,
    MIRROR,
    FrameTable,
    MirrorRecord,
    arrive,
    depart,
    expire,
    settle,
)
from apps.chains.agent.fast.exits import NIL, PROGRAM_MAX, Exit, Out, Outbox
from apps.chains.agent.fast.lanes import Block, Lane
from apps.chains.agent.fast.merges import CONFLICT, Merge
from apps.chains.agent.hosts.base import Fabric, Host, HostContext, Instance
from apps.chains.agent.hosts.kinds import by_direction, host_kind
from apps.chains.agent.hosts.programs.live import merge_live
from apps.chains.agent.hosts.programs.third_party import is_foreign
from apps.chains.agent.shared.runs import Device, Emit, PathRun, trace_hop
from apps.chains.agent.shared.saved_tables import Tables
from apps.chains.engine.plane.merging import Conflict
from apps.chains.engine.plane.operators import Hop, Operator, OperatorKind
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.plane.frame_ring import frame_copy, give_back, left_off, receive
from nfvportal.datapath.plane.shared_memory import SharedMemory


class Row(NamedTuple):
    """Network functions of one process, the blocks among them, and where packets go behind them."""

    operators: list[Operator]
    blocks: list[Block]
    hops: tuple[Hop, ...]


class Mirror:
    """A mirror that frames from the fabric name: those of a group, or of one device for several branches."""

    def __init__(self, run: PathRun, operator: Operator, exit: Exit) -> None:
        self.run, self.operator, self.exit = run, operator, exit
        self._memory = SharedMemory(MirrorRecord.BYTES)
        self.address = self._memory.address
        self._memory.set(MirrorRecord.exit, exit.address)
        self._counted = 0

    def count(self) -> None:
        """Bring counters up to date."""
        now = self._memory.get(MirrorRecord.arrived)
        self.exit.count(now - self._counted)
        self._counted = now


Record = Lane | Merge | Mirror
_KINDS: Final = {Lane: LANE, Merge: MERGE, Mirror: MIRROR}


class ServerPlane:
    """Processes and records of one device. The methods from ``frames`` on are for the packet loop.

    Attributes:
        hosts: processes by their names.
        instances: network functions by their keys.
        saved: tables for those that the next ``apply`` starts, likewise.
    """

    def __init__(self, device: Device, context: HostContext) -> None:
        self.hosts: dict[str, Host] = {}
        self.instances: dict[str, Instance] = {}
        self.saved: Tables = {}
        self.outbox, self._table = Outbox(), FrameTable()
        self._device, self._context = device, context
        self._records: dict[tuple[int, int, int], Record] = {}
        self._places: dict[tuple[int, int, int, int], Instance] = {}
        self._views: Mapping[str, Any] = {}
        self._fabric = Fabric("", 0, device.own_mac, {})
        self.outbox.set(Out.table, self._table.address)

    def apply(self, nfs: Sequence[NfSpec], descriptor: int) -> None:
        """Run these functions and no others, and lead frames through them by the device's tables.

        Args:
            descriptor: of the socket that frames leave by.
        """
        self.outbox.fill(
            {Out.own_mac: int.from_bytes(self._device.own_mac, "little"), Out.descriptor: descriptor}
        )
        nfs = by_direction(merge_live(nfs))
        known, self.instances = self.instances, {}
        for nf in nfs:
            instance = self.instances[nf.key] = known.get(nf.key) or self._start(nf)
            instance.spec = nf
        self.saved = {}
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

    def start_programs(self, nfs: Sequence[NfSpec]) -> None:
        """Start the programs that are not on the fabric themselves, before the first ``apply``."""
        for nf in merge_live(nfs):
            if is_foreign(nf.type, nf.code) and not nf.port and nf.key not in self.instances:
                instance = self.instances[nf.key] = self._start(nf)
                instance.host.hold([instance], [])

    def use_views(self, views: Mapping[str, Any]) -> None:
        """Give NFs the results of their views, by instance; also those that start later."""
        self._views = views
        for instance in self.instances.values():
            instance.host.use_views(views.get(instance.spec.instance, {}))

    def use_fabric(self, fabric: Fabric) -> None:
        """Follow the fabric interface and its neighbours."""
        self._fabric = fabric
        self.outbox.burst.bundle_for(fabric.readers)
        for host in self.hosts.values():
            host.use_fabric(fabric)

    def count(self) -> None:
        """Bring the counters of operators and functions up to date."""
        for record in self._records.values():
            record.count()
        if lost := self.outbox.get(Out.lost):
            self._device.counters["lost_here"] = lost

    def _start(self, nf: NfSpec) -> Instance:
        name, make = host_kind(nf)
        host = self.hosts[name] = self.hosts.get(name) or make(name, self._context, nf)
        host.use_views(self._views.get(nf.instance, {}))
        host.use_fabric(self._fabric)
        instance = host.add(nf)
        if instance.function and nf.key in self.saved:
            instance.function.load(self.saved[nf.key])
        return instance

    def instance_of(self, run: PathRun, operator: Operator) -> Instance | None:
        """Return the NF of an operator, if it runs here."""
        if operator.kind is not OperatorKind.NF or operator.server != self._device.name:
            return None
        epoch = run.planned.spec.epoch
        return self._places.get((run.spec.path, epoch, operator.route, operator.nf_index or 0))

    def _part(self, run: PathRun, operator: Operator) -> tuple[list[Operator], Operator]:
        """Return the functions that an operator stands for, a block's in the order of the chain, and its end."""
        if self.instance_of(run, operator):
            return [operator], operator
        if operator.kind is not OperatorKind.MIRROR or operator.id in run.spec.groups:
            return [], operator
        found, ends = [], set()
        for hop in operator.next:
            one = run.by_id[hop.operator]
            while self.instance_of(run, one):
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
        host: Host | None = None
        while True:
            operator = run.by_id[row.hops[0].operator]
            part, end = self._part(run, operator)
            hosts = {instance.host for one in part if (instance := self.instance_of(run, one))}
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
        from_others |= set(run.spec.entries) - {one.entry for one in run.spec.segments if one.steps}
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
            instances = [one for function in row.operators if (one := self.instance_of(run, function))]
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

    def frames(self, ring: int, now_us: int) -> Iterator[bytes]:
        """Take a burst from the fabric; yield the frames that mean nothing here."""
        count, number = receive(ring), left_off(ring)
        while (number := arrive(self.outbox.address, ring, number, count, now_us)) < count:
            yield frame_copy(ring, number)
            number += 1
        give_back(ring)

    def take_out(self, host: Host) -> Iterator[bytes]:
        """Send the packets that a process has done; yield its answers to questions."""
        while depart(self.outbox.address, host.control.address, time.time_ns() // 1000):
            yield host.take_answer()

    def expire(self) -> bool:
        """Give up what waits in merges for too long; return whether any packet waited."""
        waiting = [merge for merge in self._merges() if merge.depth]
        for merge in waiting:
            expire(self.outbox.address, merge.address, time.time_ns() // 1000)
        return bool(waiting)

    def _merges(self) -> list[Merge]:
        return [record for record in self._records.values() if isinstance(record, Merge)]

    def finish(self, emit: Emit) -> None:
        """Do what the fast path punted: merges of packets that differ, and what traced packets met."""
        while self.outbox.take(Out.is_asked):
            for merge in self._merges():
                while merge.is_asked:
                    found = merge.merge()
                    if isinstance(found, Conflict):
                        emit("undeclared_write", merge.conflict(found))
                        found = CONFLICT
                    settle(self.outbox.address, merge.address, found, time.time_ns() // 1000)
        for told in self.outbox.take_traced():
            if record := next((one for one in self._records.values() if one.address == told.record), None):
                is_nil = bool(told.flags & NIL)
                met = [(mirror, 0.0, is_nil) for mirror, *_ in record.exit.mirrors]
                if isinstance(record, Merge):
                    met.append((record.operator, 0.0, is_nil))
                met += record.met(told) if isinstance(record, Lane) else ()
                for hop in met:
                    emit("trace_hop", trace_hop(record.run, told.packet_id, *hop))
