"""The part of a gateway's spec that describes bandwidth reservations."""

from collections.abc import Iterable, Mapping

from apps.wan.formats.pair_spec import ReservationSpec
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.reservations.engine.grants import MAX_RATE_BPS, Demand, Rates
from apps.wan.reservations.engine.matches import parse_matches
from apps.wan.reservations.portal.models import Reservation
from nfvportal.portal.inventory.models import Link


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


def reservation_specs(pair: SitePair) -> tuple[ReservationSpec, ...]:
    """Return the reservations that a pair's gateways should have."""
    links = links_by_id(pair.links.all())
    return tuple(
        ReservationSpec(
            number=row.pk,
            revision=row.revision,
            slot=row.slot,
            priority=row.priority,
            links=demand_of(row, links).links,
            matches=parse_matches("matches", row.matches),
            up_bps=row.up_bps,
            down_bps=row.down_bps,
            max_up_bps=row.max_up_bps or MAX_RATE_BPS,
            max_down_bps=row.max_down_bps or MAX_RATE_BPS,
            queue_ms=row.queue_ms,
            requires_encryption=row.requires_encryption,
        )
        for row in pair.reservations.all()
        if not row.released_at
    )
