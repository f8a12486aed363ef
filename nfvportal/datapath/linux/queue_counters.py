"""Reads the counters of qdiscs and their classes. Source: linux/gen_stats.h."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from nfvportal.datapath.linux.netlink import (
    RTM_GETQDISC,
    RTM_GETTCLASS,
    RTM_NEWQDISC,
    RTM_NEWTCLASS,
    Netlink,
    iter_attributes,
)

TCA_STATS2, TCA_STATS_BASIC, TCA_STATS_QUEUE, TCA_STATS_APP = 7, 1, 3, 4
# Interface number, handle and parent, of struct tcmsg.
_HEADER: Final = struct.Struct("=4xiII4x")


@dataclass(frozen=True, slots=True)
class QueueCounters:
    """What a qdisc or class has let through, and dropped, since it exists."""

    sent_bytes: int
    dropped_count: int
    details: bytes = b""  # the statistics that only its kind of qdisc has


class QueueStatistics(Netlink):
    """An rtnetlink socket that also reads these counters."""

    def class_counters(self, oif: int) -> dict[int, QueueCounters]:
        """Return those of an interface's classes, by handle."""
        found = self._counters(RTM_GETTCLASS, RTM_NEWTCLASS, oif)
        return {handle: counters for _, handle, _, counters in found}

    def qdisc_counters(self) -> dict[tuple[int, int], QueueCounters]:
        """Return those of all qdiscs, by interface number and parent."""
        found = self._counters(RTM_GETQDISC, RTM_NEWQDISC, 0)
        return {(oif, parent): counters for oif, _, parent, counters in found}

    def _counters(self, request: int, answer: int, oif: int) -> Iterator[tuple[int, int, int, QueueCounters]]:
        for payload in self._dump(request, answer, _HEADER.pack(oif, 0, 0)):
            attributes = dict(iter_attributes(payload[_HEADER.size :]))
            found = dict(iter_attributes(attributes.get(TCA_STATS2, b"")))
            if TCA_STATS_BASIC in found and TCA_STATS_QUEUE in found:
                (sent_bytes,) = struct.unpack_from("=Q", found[TCA_STATS_BASIC])
                dropped_count = struct.unpack_from("=III", found[TCA_STATS_QUEUE])[2]
                counters = QueueCounters(sent_bytes, dropped_count, found.get(TCA_STATS_APP, b""))
                number, handle, parent = _HEADER.unpack_from(payload)
                yield number, handle, parent, counters
