"""The queries and actions that ``reservation_declarations.py`` describes."""

from typing import Any

from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import pairs_of
from apps.wan.reservations.engine.grants import Rates
from apps.wan.reservations.portal.capacity import capacity_of, failure_preview
from apps.wan.reservations.portal.models import Reservation
from apps.wan.reservations.portal.selectors import reservation_list, settings_of
from apps.wan.reservations.portal.services import locked_reservation, reservation_release, reservation_save
from apps.wan.reservations.portal.specs import links_by_id
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError


def link_capacity(caller: Caller, *, sites: list[str] | None, without: list[str] | None) -> dict[str, Any]:
    """Return the free bandwidth and quality of the caller's links."""
    pairs = pairs_of(caller.user)
    return capacity_of(
        pairs if sites is None else pairs.filter(gateway_a__site__name__in=sites), without or ()
    )


def reservations(caller: Caller, *, names: list[str] | None, pair: str | None) -> dict[str, Any]:
    """Return the status and measurements of the caller's reservations."""
    rows = Reservation.objects.filter(
        pair__in=pairs_of(caller.user) if pair is None else [_pair(caller, pair)]
    )
    return {"reservations": reservation_list(rows if names is None else rows.filter(name__in=names))}


def preview(
    caller: Caller, *, name: str, pair: str, links: list[str], priority: int, **rates: int
) -> dict[str, Any]:
    """Return what each single link failure would do to a reservation."""
    return failure_preview(_pair(caller, pair), name, links, Rates(**rates), priority)


def reserve(caller: Caller, *, name: str, pair: str, **settings: Any) -> ActionResult:
    """Create or change a reservation."""
    before = _input_of(locked_reservation(name))
    row = reservation_save(name=name, pair=_pair(caller, pair), **settings)
    return _result(name, before, _input_of(row), revision=row.revision)


def release(caller: Caller, *, name: str) -> ActionResult:
    """Remove a reservation."""
    before = _input_of(locked_reservation(name))
    reservation_release(name=name)
    return _result(name, before, None)


def restore(
    caller: Caller, *, name: str, before: dict[str, Any] | None, after: dict[str, Any] | None
) -> None:
    """Undo ``reserve`` or ``release``."""
    if _input_of(locked_reservation(name)) not in (before, after):
        raise StateConflictError(f"reservation {name} has changed since")
    if before:
        reserve(caller, **before)
    else:
        reservation_release(name=name)


def _pair(caller: Caller, name: str) -> SitePair:
    if pair := pairs_of(caller.user).filter(name=name).first():
        return pair
    raise InvalidInputError("pair", f"there is no site pair named {name!r}")


def _input_of(row: Reservation | None) -> dict[str, Any] | None:
    if row is None:
        return None
    return {"pair": row.pair.name, **settings_of(row, links_by_id(row.pair.links.select_related("link")))}


def _result(name: str, before: object, after: object, **output: int) -> ActionResult:
    undo = {"name": name, "before": before, "after": after} if before != after else None
    return ActionResult(name, {"name": name, "is_changed": before != after, **output}, undo)
