"""Sends the flows of monitors to their IPFIX collectors.

The forwarder compares each monitor's table with its last reading. So the packet path does no extra work, and the NF's
process needs no network.
"""

import socket
import struct
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final
from zlib import crc32

from apps.chains.agent.hosts.base import Instance
from apps.chains.engine.nfs.monitor import Monitor
from apps.chains.engine.programs.collector import Collector
from nfvportal.common.export.ipfix import FlowRecord, IpfixWriter
from nfvportal.datapath.plane.flow_table import KEY, KEY_BYTES, SharedFlowTable

READ_EVERY_S: Final = 2.0
# A flow gets a record when it has been idle for the first time, and at least every second one.
INACTIVE_S, ACTIVE_S = 10.0, 60.0
# A collector's socket holds few more messages than this.
BURST_MAX, BURST_PAUSE_S = 64, 0.002
ERROR_LASTS_S: Final = 2 * ACTIVE_S
_ENTRY: Final = struct.Struct(f"={KEY}x{KEY_BYTES}s4q")


@dataclass(slots=True)
class _Unsent:
    """``sent``: a flow's entry at its last record; ``since_s``, ``changed_s``: its first and last growth since."""

    sent: tuple[Any, ...] | None
    since_s: float
    changed_s: float


class FlowExport:
    """One table and one collector. What the table has counted before is not exported."""

    def __init__(self, name: str, table: SharedFlowTable[Any], collector: Collector) -> None:
        self.table, self.collector, self._writer = table, collector, IpfixWriter(crc32(name.encode()))
        family = socket.AF_INET if collector.address.version == 4 else socket.AF_INET6
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        self._socket.settimeout(0.1)
        self._entries = table.entries()
        self._unsent: dict[int, _Unsent] = {}  # by offset
        self._error, self._error_s = "", 0.0

    def status(self) -> dict[str, object]:
        """Return its counter, and a recent error."""
        is_recent = time.monotonic() - self._error_s < ERROR_LASTS_S
        return {
            "records_exported": self._writer.record_count,
            "export_error": self._error if is_recent else "",
        }

    def export(self, now_s: float, *, is_last: bool = False) -> None:
        """Send the records that are due."""
        records = list(self._read(now_s))
        for at, unsent in list(self._unsent.items()):
            if is_last or now_s - unsent.changed_s >= INACTIVE_S or now_s - unsent.since_s >= ACTIVE_S:
                records.append(_record(_ENTRY.unpack_from(self._entries, at), self._unsent.pop(at).sent))
        valid = (one for one in records if len(one.key) in (13, 37) and min(one[1:]) >= 0)
        address, port = self.collector
        try:
            for number, message in enumerate(self._writer.messages(valid, int(time.time())), 1):
                self._socket.connect((str(address), port))  # so that a closed port is an error
                self._socket.send(message)
                if not number % BURST_MAX:
                    time.sleep(BURST_PAUSE_S)
        except OSError as error:
            self._error = f"cannot send to the collector {address}, port {port}: {error.strerror or error}"
            self._error_s = time.monotonic()
        if is_last:
            self._socket.close()

    def _read(self, now_s: float) -> Iterator[FlowRecord]:
        """Note which flows have grown; yield the last record of those that were evicted."""
        before, self._entries = self._entries, self.table.entries()
        for at in _changed(before, self._entries):
            new = _ENTRY.unpack_from(self._entries, at)
            old = _ENTRY.unpack_from(before, at) if at < len(before) else None
            if old == new:
                continue
            if old and (old[0], old[3]) != (new[0], new[3]):
                if at in self._unsent:
                    yield _record(old, self._unsent.pop(at).sent)
                old = None
            self._unsent.setdefault(at, _Unsent(old, now_s, now_s)).changed_s = now_s


def _changed(before: bytes, now: bytes) -> Iterator[int]:
    """Yield the offsets of the entries in the blocks that differ."""
    block = 32 * _ENTRY.size
    for start in range(0, len(now), block):
        if before[start : start + block] != now[start : start + block]:
            yield from range(start, min(start + block, len(now)), _ENTRY.size)


def _record(entry: tuple[Any, ...], sent: tuple[Any, ...] | None) -> FlowRecord:
    key, packets, ip_bytes, first_us, last_us = entry
    if sent:
        packets, ip_bytes, first_us = packets - sent[1], ip_bytes - sent[2], sent[4]
    return FlowRecord(key[: key[-1]], packets, ip_bytes, first_us, last_us)


class FlowExports:
    """Those of one server, by instance."""

    def __init__(self) -> None:
        self._exports: dict[str, FlowExport] = {}
        self._due_s = 0.0

    def follow(self, instances: Iterable[Instance]) -> None:
        """Export for these instances, with the newest parameters of each."""
        wanted = {
            one.spec.instance: (one.function.tables["flows"], one.function.nf.collector)
            for one in instances
            if one.function and isinstance(one.function.nf, Monitor)
        }
        for name, export in list(self._exports.items()):
            if wanted.get(name) != (export.table, export.collector):
                self._exports.pop(name).export(time.monotonic(), is_last=True)
        for name, (table, collector) in wanted.items():
            if collector and name not in self._exports:
                self._exports[name] = FlowExport(name, table, collector)

    def tick(self, now_s: float) -> None:
        """Export what is due."""
        if now_s >= self._due_s:
            self._due_s = now_s + READ_EVERY_S
            for export in self._exports.values():
                export.export(now_s)

    def status(self, instance: Instance) -> dict[str, object]:
        """Return the status of an instance's export, if it has one."""
        export = self._exports.get(instance.spec.instance)
        return export.status() if export else {}
