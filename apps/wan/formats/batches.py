"""The kinds of batches in which a gateway sends its samples. The column ``kind`` names it in each row."""

from collections.abc import Mapping, Sequence
from enum import StrEnum, auto
from typing import Any, Final

Columns = Mapping[str, Sequence[Any]]


class BatchKind(StrEnum):
    """The portal's ``Batch`` of each has its columns and their limits."""

    LINKS = auto()
    LINK_STATES = auto()
    LINK_MINUTES = auto()
    UPLINKS = auto()
    UPLINK_MINUTES = auto()
    RATES = auto()
    ARRIVALS = auto()
    CLASSES = auto()
    VOLUMES = auto()
    PROXY = auto()
    SUBFLOWS = auto()
    RESERVATIONS = auto()
    LEASES = auto()
    USAGE = auto()
    HOSTS = auto()
    BUSIEST = auto()
    HITS = auto()
    DENIED = auto()
    BLOCKED = auto()
    LOAD = auto()
    REMOTE = auto()


# What agents before 0.13 have kept on their disks has no kind. The first of these columns that it has decides.
_UNTYPED: Final = {
    "reservation": BatchKind.RESERVATIONS,
    "connection_count": BatchKind.PROXY,
    "dropped_count": BatchKind.CLASSES,
    "sent_bytes": BatchKind.VOLUMES,
    "cut_at_s": BatchKind.ARRIVALS,
    "wan_link": BatchKind.SUBFLOWS,
    "leases": BatchKind.LEASES,
    "destinations": BatchKind.USAGE,
    "host_mac": BatchKind.HOSTS,
    "busy_host": BatchKind.BUSIEST,
    "rule_key": BatchKind.HITS,
    "denied_by": BatchKind.DENIED,
    "website": BatchKind.BLOCKED,
    "cpu_percent": BatchKind.LOAD,
    "down_bps": BatchKind.RATES,
    "since_s": BatchKind.LINK_MINUTES,
    "new_state": BatchKind.LINK_STATES,
}


def typed(kind: BatchKind, columns: Columns) -> Columns:
    """Return a batch with its kind."""
    return {**columns, "kind": [kind.value] * max(map(len, columns.values()), default=0)}


def kind_of(columns: Columns) -> str:
    """Return the kind of a batch. That of a newer agent may be unknown."""
    if "kind" not in columns:
        return next((kind for name, kind in _UNTYPED.items() if name in columns), BatchKind.LINKS)
    kinds = columns["kind"]
    return str(kinds[0]) if isinstance(kinds, list) and kinds else ""
