"""Books and releases bandwidth."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from datetime import timedelta
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import Q
from django.utils import timezone

from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.reservations.engine.grants import MAX_PER_PAIR, Rates, reservable
from apps.wan.reservations.engine.matches import parse_matches
from apps.wan.reservations.portal.capacity import booked_rates, bookings, chosen_links
from apps.wan.reservations.portal.models import REMOVED, Reservation, ReservationReport
from apps.wan.reservations.portal.specs import is_encrypted, links_by_id
from apps.wan.standby.portal.services import with_standbys_mark
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Link

NAME: Final = re.compile(r"[A-Za-z0-9._:-]{1,100}")
PORTAL_PATH: Final = re.compile(r"(/[A-Za-z0-9._:~%-]+)*/?")
# A gateway that never reported a reservation, such as one with an older agent, is awaited no longer than this.
UNREPORTED_WAIT: Final = timedelta(seconds=20)
_LOCK: Final = int.from_bytes(b"wan.resv")


def locked_reservation(name: str) -> Reservation | None:
    """Return the reservation of a name, and serialise all bookings until the transaction ends.

    One lock for all pairs lets a transaction book on several of them in any order.
    """
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])
    return bookings().filter(name=name).first()


@transaction.atomic
def reservation_save(*, pair: SitePair, links: Sequence[str], **settings: Any) -> Reservation:
    """Create or change a reservation from the input of ``wan.reserve``. The same input again changes nothing.

    Raises:
        InvalidInputError: names the field.
        StateConflictError: its first link or its site pair has no room for it.
    """
    row = locked_reservation(settings["name"])
    known = links_by_id(pair.links.select_related("link"))
    chosen = chosen_links(links, known)
    values = _checked(settings, chosen)
    if row and row.pair_id != pair.pk:
        reservation_release(name=row.name)
        row = None
    if row and all(getattr(row, name) == value for name, value in values.items()):
        return row
    others, first = list(bookings([values["name"]]).filter(pair=pair)), chosen[0].link
    held = booked_rates([row] if row else [], known)[first.name]
    _check_room(
        first, Rates(values["up_bps"], values["down_bps"]), booked_rates(others, known)[first.name], held
    )
    if row:
        Reservation.objects.filter(pk=row.pk).update(revision=row.revision + 1, **values)
        row.refresh_from_db()
    else:
        slots = set(range(MAX_PER_PAIR)) - {other.slot for other in others}
        if not slots:
            raise StateConflictError(f"{pair.name} already has the maximum of {MAX_PER_PAIR} reservations")
        row = Reservation.objects.create(pair=pair, slot=min(slots), **values)
        ReservationReport.objects.bulk_create(ReservationReport(reservation=row, side=side) for side in "ab")
    with_standbys_mark([pair.gateway_a_id, pair.gateway_b_id])
    return row


@transaction.atomic
def reservation_release(*, name: str) -> None:
    """Free the bandwidth of a reservation, if it exists, and have the gateways remove it."""
    if row := locked_reservation(name):
        Reservation.objects.filter(pk=row.pk).update(released_at=timezone.now())
        with_standbys_mark([row.pair.gateway_a_id, row.pair.gateway_b_id])


def released_delete() -> None:
    """Delete the released reservations that no gateway holds any more."""
    is_recent = Q(revision=None, reservation__released_at__gt=timezone.now() - UNREPORTED_WAIT)
    awaited = ReservationReport.objects.filter(Q(revision__gt=REMOVED) | is_recent)
    done = Reservation.objects.exclude(released_at=None).exclude(pk__in=awaited.values("reservation"))
    if found := {pk: ends for pk, *ends in done.values_list("pk", "pair__gateway_a", "pair__gateway_b")}:
        with transaction.atomic():
            Reservation.objects.filter(pk__in=found).delete()
            with_standbys_mark({gateway for ends in found.values() for gateway in ends})


def _checked(settings: Mapping[str, Any], links: Sequence[WanLink]) -> dict[str, Any]:
    """Return the model's fields."""
    if not NAME.fullmatch(settings["name"]):
        raise InvalidInputError("name", "must be 1 to 100 letters, digits or any of . _ : -")
    if not PORTAL_PATH.fullmatch(settings["owner_url"]):
        raise InvalidInputError("owner_url", "must be a path on this portal, like /sites/lyon/")
    for name in Rates._fields:
        if (settings[f"max_{name}"] or settings[name]) < settings[name]:
            raise InvalidInputError(f"max_{name}", f"must be at least {name}")
    for row in links:
        if settings["requires_encryption"] and not is_encrypted(row.link):
            raise InvalidInputError("links", f"{row.link.name} is not encrypted")
    matches = [
        {name: value for name, value in asdict(match).items() if value is not None}
        for match in parse_matches("matches", settings["matches"])
    ]
    return {**settings, "matches": matches, "link_ids": [row.pk for row in links]}


def _check_room(link: Link, wanted: Rates, others: Rates, held: Rates) -> None:
    """A reservation may keep what it holds, even if the link's bandwidth was lowered since."""
    most = reservable(link.capacity_bps, link.upload_bps)
    for at, direction in enumerate(("from", "to")):
        free_bps = max(most[at] - others[at], held[at])
        if wanted[at] > free_bps:
            raise StateConflictError(
                f"{link.name} has {free_bps / 1e6:g} Mbit/s free {direction} the branch, "
                f"but {wanted[at] / 1e6:g} Mbit/s were requested"
            )
