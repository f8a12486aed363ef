"""Which connections an NF has dropped, from the sample of packets that its lanes keep."""

from collections import Counter
from typing import Final

from apps.chains.engine.nfs.alerts import flow_fields
from apps.chains.engine.packets.packet import parse

REPORT_EVERY_S: Final = 5.0
ENTRIES_MAX, WORDS_MAX = 32, 400


class DropLog:
    """Counts dropped packets by source, destination and service, up to ``ENTRIES_MAX`` of those per report.

    Args:
        is_sampled: false if the NF itself reports each connection, with the website and the reason.
    """

    def __init__(self, *, is_sampled: bool = True) -> None:
        self._is_sampled = is_sampled
        self._counts: Counter[tuple[str, ...]] = Counter()
        self._report_at_s = 0.0

    def add(self, frame: bytes) -> None:
        """Count a packet by the start of its frame. One without an IP header is left out."""
        if self._is_sampled and (key := (packet := parse(frame, True)).flow_key()):
            self.add_flow(key, packet.has_ports)

    def add_flow(self, key: bytes, has_ports: bool, website: str = "", reason: str = "") -> None:
        """Count a packet of a flow."""
        flow = flow_fields(key, has_ports)
        service = flow["proto"] if flow["dst_port"] is None else f"{flow['proto']}:{flow['dst_port']}"
        entry = flow["src"], flow["dst"], service, website[:WORDS_MAX], reason[:WORDS_MAX]
        if entry in self._counts or len(self._counts) < ENTRIES_MAX:
            self._counts[entry] += 1

    def take(self, now_s: float) -> list[list[str | int]] | None:
        """Remove and return the entries: flow, packet count, and any website and reason. ``None`` if none is due."""
        if not self._counts or now_s < self._report_at_s:
            return None
        counts, self._counts, self._report_at_s = self._counts, Counter(), now_s + REPORT_EVERY_S
        return [[*entry[:3], count, *(entry[3:] if entry[4] else ())] for entry, count in counts.items()]
