"""What gateways report in events: limits of every field, and whose links they may speak of.

A report that breaks a limit is logged and passed over.
"""

import logging
import re
from collections.abc import Callable, Iterable, Mapping
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from django.db import connection
from django.utils import timezone

from apps.wan.events import LINK_STATES
from apps.wan.shared.portal.rows import NAME
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.southbound.sample_rows import Batch, keeps_limits, number, text
from nfvportal.portal.inventory.models import Device

logger = logging.getLogger(__name__)
MAX_AT_S: Final = 4_102_444_800  # the year 2100
MAX_MS: Final = 1e9
MAX_MTU_BYTES: Final = 65_535
MAX_MOVES: Final = 255
_DIRECTION = re.compile("rx|tx|both|")
_STATE = re.compile("|".join(LINK_STATES))
_INDEX = re.compile("[0-9]{1,3}")

_at_s = number(0, MAX_AT_S)
_ms = number(0, MAX_MS)
_link = text(NAME)
_direction = text(_DIRECTION)
_index = text(_INDEX)


def _is_map(value: object) -> bool:
    return isinstance(value, dict) and all(_index(index) and _link(link) for index, link in value.items())


def _is_moves(value: object) -> bool:
    return (
        isinstance(value, list) and len(value) <= MAX_MOVES and all(isinstance(move, dict) for move in value)
    )


FAILED: Final = Batch(
    "link_failed",
    {
        "link": _link,
        "direction": _direction,
        "last_heard_at_s": _at_s,
        "detected_at_s": _at_s,
        "acted_at_s": _at_s,
        "detection_ms": _ms,
        "action_ms": _ms,
        "moves": _is_moves,
    },
    {"map": _is_map, "has_worked": lambda value: isinstance(value, bool)},
)
RESTORED: Final = Batch("link_restored", {"link": _link, "up_at_s": _at_s}, {"map": _is_map})
LINK_STATE: Final = Batch(
    "link_state",
    {"name": _link, "state": text(_STATE), "direction": _direction, "since_s": _at_s},
    {"mtu_bytes": number(0, MAX_MTU_BYTES)},
)


def report_of(batch: Batch, event: Event) -> dict[str, Any] | None:
    """Return what an event says, ``None`` when it breaks a limit."""
    if keeps_limits(batch, event.data):
        return dict(event.data)
    logger.warning("event %s from %s is not a valid %s", event.pk, event.device_name, batch.name)
    return None


def link_states_of(event: Event) -> list[Mapping[str, Any]]:
    """Return what a gateway says of the links of all its site pairs.

    ``unknown`` counts with a direction only: one end hears nothing of the other. Without, nothing has been heard yet.
    """
    pairs = event.data.get("pairs", [event.data])  # gateways of before tell of one pair
    told = [
        link
        for pair in (pairs if isinstance(pairs, list) else [])
        if isinstance(pair, dict) and isinstance(pair.get("links"), list)
        for link in pair["links"]
        if isinstance(link, dict) and keeps_limits(LINK_STATE, link)
    ]
    return [link for link in told if link["state"] != "unknown" or link["direction"]]


class KnownLink(NamedTuple):
    """A link that ends at a gateway, and what that gateway last said of it: ``None`` when nothing yet."""

    id: int
    pair: str
    is_side_a: bool
    state: str | None
    direction: str | None
    told_at: datetime | None
    mtu_bytes: int | None
    pair_id: int
    peer_id: int
    has_tunnel: bool


KnownLinks = Mapping[tuple[int, str], KnownLink]


def known_links(named: Iterable[tuple[int, str]]) -> KnownLinks:
    """Return the links that gateways name, by gateway and name, if they end at that gateway. One query."""
    if not (columns := [list(column) for column in zip(*set(named), strict=True)]):
        return {}
    with connection.cursor() as cursor:
        cursor.execute(
            """
            SELECT n.device, l.name, w.id, p.name, p.gateway_a_id = n.device, s.state, s.direction, s.updated_at,
                   s.mtu_bytes, p.id, p.gateway_a_id + p.gateway_b_id - n.device, l.tunnel_port IS NOT NULL
            FROM unnest(%s::bigint[], %s::text[]) AS n (device, name)
            JOIN inventory_link l ON l.name = n.name
            JOIN wan_wanlink w ON w.link_id = l.id
            JOIN wan_sitepair p ON p.id = w.pair_id
            LEFT JOIN wan_linkstate s ON s.wan_link_id = w.id AND s.device_id = n.device
            WHERE n.device IN (p.gateway_a_id, p.gateway_b_id)
            """,
            columns,
        )
        return {(device_id, name): KnownLink(*values) for device_id, name, *values in cursor.fetchall()}


def listed_rows(batch: Batch, value: object) -> list[dict[str, Any]]:
    """Return the valid items of a list in a gateway's state."""
    rows = value if isinstance(value, list) else []
    return [row for row in rows if isinstance(row, dict) and keeps_limits(batch, row)]


def moment_of(at_s: float) -> datetime:
    """Return when something was that a gateway tells of: not after now, or all that follows would count as older."""
    return min(datetime.fromtimestamp(at_s, UTC), timezone.now())


def trust_test(events: Iterable[Event]) -> Callable[[Event], bool]:
    """Return whether one of some reports may name a key: not if its machine has been revoked or replaced since.

    Such a report may still have been queued, or have come just before the session was closed.
    """
    devices = Device.objects.order_by().filter(pk__in={event.device_id for event in events})
    rows = devices.values_list("pk", "token_rotated_at", "token_prefix")
    tokens = {pk: (rotated_at, prefix) for pk, rotated_at, prefix in rows}

    def is_trusted(event: Event) -> bool:
        rotated_at, prefix = tokens.get(event.device_id or 0, (None, ""))
        return rotated_at is None or (bool(prefix) and event.created_at >= rotated_at)

    return is_trusted
