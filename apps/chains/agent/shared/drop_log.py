"""Which connections an NF has dropped, from the sample of packets that its lanes keep."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from apps.chains.engine.nfs.alerts import flow_fields
from apps.chains.engine.packets.packet import parse
from nfvportal.agent.log_spool import LOST

REPORT_EVERY_S: Final = 5.0
ENTRIES_MAX, WORDS_MAX = 32, 400
# Takes the kind and the fields of records for the device's log server.
Log = Callable[[str, Iterable[Mapping[str, Any]]], None]


def no_log(kind: str, records: Iterable[Mapping[str, Any]]) -> None:
    """Discard records."""


def source_of(instance: str) -> dict[str, str]:
    """Return the chain and the NF of an instance."""
    return {"chain": instance.partition("/")[0], "nf": instance.rpartition("/")[2]}


def log_fields(flow: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``flow_fields`` under the names that all records of a log server have."""
    names = {"proto": "protocol", "src": "source", "src_port": "source_port"}
    names |= {"dst": "destination", "dst_port": "destination_port"}
    return {name: flow[own] for own, name in names.items()}


class DropLog:
    """Counts dropped packets by source, destination and service, up to ``ENTRIES_MAX`` of those per report.

    Args:
        is_sampled: false if the NF itself reports each connection, with the website and the reason.
        log: gets every entry, under the name of the ``instance``.
    """

    def __init__(self, *, is_sampled: bool = True, instance: str = "", log: Log = no_log) -> None:
        self._source, self._log = source_of(instance), log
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
        named = {"website": entry[3], "reason": entry[4]} if website or reason else {}
        self._log("dropped", [self._source | log_fields(flow) | named])
        if entry in self._counts or len(self._counts) < ENTRIES_MAX:
            self._counts[entry] += 1

    def miss(self, count: int) -> None:
        """Count dropped packets that were not in the sample."""
        if count:
            self._log(LOST, [{"count": count}])

    def take(self, now_s: float) -> list[list[str | int]] | None:
        """Remove and return the entries: flow, packet count, and any website and reason. ``None`` if none is due."""
        if not self._counts or now_s < self._report_at_s:
            return None
        counts, self._counts, self._report_at_s = self._counts, Counter(), now_s + REPORT_EVERY_S
        return [[*entry[:3], count, *(entry[3:] if entry[4] else ())] for entry, count in counts.items()]
