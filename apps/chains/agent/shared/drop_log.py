"""Which connections an NF has dropped, from the sample of packets that its lanes keep."""

from collections import Counter
from typing import Final

from apps.chains.engine.nfs.alerts import flow_fields
from apps.chains.engine.packets.packet import parse

REPORT_EVERY_S: Final = 5.0
ENTRIES_MAX: Final = 32


class DropLog:
    """Counts dropped packets by source, destination and service, up to ``ENTRIES_MAX`` of those per report."""

    def __init__(self) -> None:
        self._counts: Counter[tuple[str, str, str]] = Counter()
        self._report_at_s = 0.0

    def add(self, frame: bytes) -> None:
        """Count a packet by the start of its frame. One without an IP header is left out."""
        packet = parse(frame, True)
        if not (key := packet.flow_key()):
            return
        flow = flow_fields(key, packet.has_ports)
        service = flow["proto"] if flow["dst_port"] is None else f"{flow['proto']}:{flow['dst_port']}"
        entry = flow["src"], flow["dst"], service
        if entry in self._counts or len(self._counts) < ENTRIES_MAX:
            self._counts[entry] += 1

    def take(self, now_s: float) -> list[list[str | int]] | None:
        """Return the entries with their packet counts, and forget them; ``None`` if no report is due."""
        if not self._counts or now_s < self._report_at_s:
            return None
        counts, self._counts, self._report_at_s = self._counts, Counter(), now_s + REPORT_EVERY_S
        return [[*entry, count] for entry, count in counts.items()]
