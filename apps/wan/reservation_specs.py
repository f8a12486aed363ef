"""The part of a gateway's spec that describes bandwidth reservations."""

from collections.abc import Iterable, Mapping
from typing import Any

from apps.wan.engine.reservations import MAX_RATE_BPS, Demand, Rates
from apps.wan.models import Reservation, SitePair, WanLink
from nfvportal.inventory.models import Link


def is_encrypted(link: Link) -> bool:
    """Whether a link is a WireGuard tunnel."""
    return link.tunnel_port is not None and not link.is_trusted


def links_by_id(rows: Iterable[WanLink]) -> dict[int, WanLink]:
    """Return WAN links as ``demand_of`` takes them."""
    return {row.pk: row for row in rows}


def demand_of(row: Reservation, links: Mapping[int, WanLink]) -> Demand:
    """Return a reservation's demand, without links that have since left its pair or lost the required encryption."""
    own = (links[pk].link for pk in row.link_ids if pk in links and links[pk].pair_id == row.pair_id)
    allowed = tuple(link.name for link in own if is_encrypted(link) or not row.requires_encryption)
    return Demand(row.pk, row.priority, allowed, Rates(row.up_bps, row.down_bps))


def reservations_spec(pair: SitePair) -> dict[str, Any]:
    """Return the entries that the spec of a pair gains; see ``ReservationSpec``."""
    links, rows = links_by_id(pair.links.all()), pair.reservations.all()
    entries = {
        "reservations": [_entry(row, links) for row in rows if not row.released_at],
        "released": [row.pk for row in rows if row.released_at],
    }
    return {name: value for name, value in entries.items() if value}


def _entry(row: Reservation, links: Mapping[int, WanLink]) -> dict[str, Any]:
    copied = (
        "revision",
        "slot",
        "priority",
        "matches",
        "up_bps",
        "down_bps",
        "queue_ms",
        "requires_encryption",
    )
    return {
        "number": row.pk,
        "links": list(demand_of(row, links).links),
        "max_up_bps": row.max_up_bps or MAX_RATE_BPS,
        "max_down_bps": row.max_down_bps or MAX_RATE_BPS,
        **{name: getattr(row, name) for name in copied},
    }
