"""The queries and actions that ``declarations.py`` describes."""

from typing import Any, Final

from django.db.models import QuerySet
from django.utils import timezone

from apps.wan.bonding.portal.flow_links import links_of_flows
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal.drains import link_drain, link_undrain
from apps.wan.pairs.portal.mapping import worst_state_name
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import FRESH, links_of_user, pairs_of
from apps.wan.qos.portal.class_moves import class_move, class_restore
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller

# Input -> its lookup on a link, and what it names.
FILTERS: Final = {
    "link": ("link__name", "WAN link"),
    "pair": ("pair__name", "site pair"),
    "site": ("pair__gateway_a__site__name", "branch"),
}


def link_names() -> list[str]:
    """Return the names of all WAN links."""
    return list(WanLink.objects.values_list("link__name", flat=True))


def pair_names() -> list[str]:
    """Return the names of all site pairs."""
    return list(SitePair.objects.values_list("name", flat=True))


def link_state(caller: Caller, **filters: str | None) -> dict[str, Any]:
    """Return the state of the caller's links."""
    rows = _links(caller, **filters).select_related("pair__gateway_a__site", "latest")
    return {"links": [_state_of(row) for row in rows.prefetch_related("states")]}


def flow_links(caller: Caller, *, flows: list[dict[str, Any]]) -> dict[str, Any]:
    """Return the WAN link of each flow."""
    return {"flows": links_of_flows(flows, pairs_of(caller.user))}


def drain_link(caller: Caller, *, link: str, reason: str) -> ActionResult:
    """Drain a link."""
    row = _links(caller, link=link).get()
    drain = link_drain(link=row, reason=reason, actor=_actor(caller))
    return _drain_result(row, {"link_id": row.pk, "since_s": drain["since_s"]} if drain else None)


def drain_undo(caller: Caller, *, link_id: int, since_s: float) -> None:
    """End the drain that began at ``since_s``. A later drain of the same link stays."""
    if row := _links(caller).filter(pk=link_id).first():
        link_undrain(link=row, actor=_actor(caller), since_s=since_s)


def undrain_link(caller: Caller, *, link: str) -> ActionResult:
    """Return a link to service."""
    row = _links(caller, link=link).get()
    drain = link_undrain(link=row, actor=_actor(caller))
    return _drain_result(row, {"link_id": row.pk, "reason": drain["reason"]} if drain else None)


def undrain_undo(caller: Caller, *, link_id: int, reason: str) -> None:
    """Drain a link again."""
    if row := _links(caller).filter(pk=link_id).first():
        link_drain(link=row, reason=reason, actor=_actor(caller))


def move_class(caller: Caller, *, traffic_class: str, link: str) -> ActionResult:
    """Route a QoS class over one link."""
    row = _links(caller, link=link).get()
    before, after = class_move(link=row, name=traffic_class, actor=_actor(caller))
    undo = {"pair_id": row.pair_id, "name": traffic_class, "before": before, "after": after}
    output = {"pair": row.pair.name, "last_resort_links": after}
    return ActionResult(row.pair.name, output, undo if before != after else None)


def move_class_undo(caller: Caller, **move: Any) -> None:
    """Give a class its earlier last-resort links."""
    class_restore(**move, actor=_actor(caller))


def _links(caller: Caller, **filters: str | None) -> QuerySet[WanLink]:
    """Return the caller's links that match ``FILTERS``; an unknown name raises ``InvalidInputError``."""
    rows = visible = links_of_user(caller.user).select_related("link", "pair")
    for field, name in filters.items():
        if name is not None:
            lookup, noun = FILTERS[field]
            if not visible.filter(**{lookup: name}).exists():
                raise InvalidInputError(field, f"there is no {noun} named {name!r}")
            rows = rows.filter(**{lookup: name})
    return rows


def _actor(caller: Caller) -> str:
    return caller.name or caller.via or "portal"


def _drain_result(row: WanLink, undo: dict[str, Any] | None) -> ActionResult:
    output = {"link": row.link.name, "pair": row.pair.name, "is_changed": undo is not None}
    return ActionResult(row.link.name, output, undo)


def _state_of(row: WanLink) -> dict[str, Any]:
    link, state = row.link, worst_state_name(each.state for each in row.states.all())
    latest = row.latest if hasattr(row, "latest") and row.latest.at > timezone.now() - FRESH else None

    def free_bps(capacity_bps: int, used_bps: float | None) -> float | None:
        if used_bps is None or state == "unknown":
            return None
        return max(0, capacity_bps - used_bps) if state in WORKING and not row.drain else 0

    return {
        "link": link.name,
        "pair": row.pair.name,
        "site": row.pair.gateway_a.site.name,
        "state": state,
        "is_stale": latest is None,
        "is_drained": bool(row.drain),
        "is_metered": link.monthly_gb is not None,
        "capacity_bps": link.capacity_bps,
        "free_rx_bps": latest and free_bps(link.capacity_bps, latest.rx_bps),
        "free_tx_bps": latest and free_bps(link.upload_bps or link.capacity_bps, latest.tx_bps),
        **{name: getattr(latest, name, None) for name in ("rtt_ms", "jitter_ms", "loss_ratio")},
    }
