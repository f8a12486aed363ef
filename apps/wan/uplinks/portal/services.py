"""Changes to a gateway's uplinks, and what ties the tunnels of site pairs to them."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from itertools import chain
from typing import Any

from django.utils import timezone

from apps.wan.firewall.portal.services import uplinks_keep
from apps.wan.formats.uplink_spec import MAX_UPLINKS, UPLINK_NUMBERS
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.services import wan_settings_save
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.pairs.portal.announcements import announce_pairs
from apps.wan.pairs.portal.drafts import gateways_of
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.maps import maps_follow
from apps.wan.pairs.portal.models import FormerLink, SitePair, WanLink
from apps.wan.routing.portal.services import gateway_check
from apps.wan.routing.portal.site_routes import with_peers_mark
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS, Uplink
from apps.wan.uplinks.portal.specs import precedence
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.plugins import PortUse
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.base.bulk_sql import grouped, rows_insert
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.inventory.ports import ports_check
from nfvportal.portal.inventory.services import (
    Actor,
    entity_save,
    row_save,
    with_fields,
)


@recorded("uplink")
def uplink_save(uplink: Uplink, fields: Mapping[str, Any], actor: Actor) -> Uplink:
    """Create or change an uplink; ``fields`` names its interface. A gateway's first one gives it WAN settings.

    Raises:
        InvalidInputError: names the field.
    """
    before = uplink.provider_values if uplink.pk else None
    if before:
        for name, value in (("gateway", uplink.gateway), ("interface", uplink.interface.name)):
            if fields.get(name, value) != value:
                raise InvalidInputError(name, "cannot be changed; add another uplink instead")
    else:
        _place(uplink, fields["gateway"], fields["interface"], actor)
    with_fields(uplink, {name: fields[name] for name in fields.keys() & PROVIDER_FIELDS})
    row_save(uplink, PROVIDER_FIELDS)
    gateway, after = uplink.gateway, uplink.provider_values
    if not WanSettings.objects.filter(gateway=gateway).exists():
        wan_settings_save(settings=WanSettings(), fields={"gateway": gateway}, actor=actor)
    if before != after:
        if changed := {name: after[name] for name in after if before and before[name] != after[name]}:
            Link.objects.filter(wan__uplink=uplink).update(**changed)
        _publish(gateway)
    return uplink


def _place(uplink: Uplink, gateway: Device, port: str, actor: Actor) -> None:
    gateway_check(gateway)
    list(Device.objects.select_for_update(no_key=True).filter(pk=gateway.pk).order_by().values("pk"))
    port, others = interface_of("interface", port), list(gateway.uplinks.select_related("interface"))
    if any(other.interface.name == port for other in others):
        raise InvalidInputError("interface", f"{port} is an uplink already")
    if network := next((each for each in gateway.lan_networks.all() if each.device == port), None):
        raise InvalidInputError("interface", f"{port} carries the network {network}")
    ports_check("interface", gateway, [PortUse(port)], app="wan")
    uplink.gateway, uplink.number = gateway, _free_number("interface", others)
    known = gateway.interfaces.filter(name=port).first()
    uplink.interface = known or entity_save(entity=Interface(device=gateway, name=port), actor=actor)


def _free_number(field: str, others: Collection[Uplink], wanted: int | None = None) -> int:
    if len(others) >= MAX_UPLINKS:
        raise InvalidInputError(field, f"a gateway can have at most {MAX_UPLINKS} uplinks")
    taken = {other.number for other in others}
    return next(number for number in chain([wanted] if wanted else [], UPLINK_NUMBERS) if number not in taken)


@recorded("uplink")
def uplink_delete(uplink: Uplink, actor: Actor) -> None:
    """Delete an uplink. Its interface keeps the firewall, and reports keep its past.

    Raises:
        InvalidInputError: a tunnel to a headquarters runs over it.
    """
    if tunnel := uplink.tunnels.select_related("link", "pair").first():
        raise InvalidInputError(
            "", f"carries the link {tunnel.link}; take that out of site pair {tunnel.pair} first"
        )
    _delete([uplink])
    _publish(uplink.gateway)


def _delete(uplinks: Collection[Uplink]) -> None:
    now = timezone.now()
    uplinks_keep(uplink.interface for uplink in uplinks)
    for uplink in uplinks:
        alarms_clear_where(about=f"uplink:{uplink.pk}")
        spans = uplink.outages.values_list("began_at", "ended_at")
        if uplink.latest:
            FormerLink.objects.create(
                number=uplink.history_number,
                name=str(uplink)[-64:],
                site_id=uplink.gateway.site_id,
                headquarters_id=uplink.gateway.site_id,
                provider=uplink.provider,
                capacity_bps=uplink.capacity_bps,
                failures=[(began.timestamp(), (ended or now).timestamp()) for began, ended in spans],
                left_at=now,
            )
    Uplink.objects.filter(pk__in=[uplink.pk for uplink in uplinks]).delete()


def tunnels_place(rows_of: Mapping[SitePair, Sequence[WanLink]], former: Iterable[int | None] = ()) -> None:
    """Put the Internet links of pairs on uplinks, and leave it to the caller to save the rows.

    If a pair carries Internet traffic, the branch gets the uplinks that it lacks, with the values of their links.

    Args:
        rows_of: all links of each pair.
        former: the uplinks that these have used until now. One that has lost its last tunnel is removed.
    """
    tunnels = [
        (pair, row.link) for pair, rows in rows_of.items() for row in rows if is_internet_link(row.link)
    ]
    gateway_ids = gateways_of(pair for pair, _ in tunnels)
    known = list(Uplink.objects.filter(gateway__in=gateway_ids).defer("report", "latest"))
    by_interface, by_gateway, added = (
        {each.interface_id: each for each in known},
        grouped(known, "gateway_id"),
        [],
    )
    for pair, link in sorted(tunnels, key=lambda each: (-each[1].capacity_bps, each[1].name)):
        if pair.carries_internet and (end := end_at(link, pair.gateway_a_id)).pk not in by_interface:
            values = {name: getattr(link, name) for name in PROVIDER_FIELDS}
            number = _free_number("links", by_gateway[end.device_id], link.tunnel_port)
            by_interface[end.pk] = uplink = Uplink(
                gateway_id=end.device_id, interface=end, number=number, **values
            )
            by_gateway[end.device_id].append(uplink)
            added.append(uplink)
    rows_insert(added)
    for pair, rows in rows_of.items():
        for row in rows:
            row.uplink, row.hub_uplink = (
                by_interface.get(end_at(row.link, pk).pk) if is_internet_link(row.link) else None
                for pk in (pair.gateway_a_id, pair.gateway_b_id)
            )
        _spares_mark(rows)
    if left := set(filter(None, former)) - {row.uplink_id for rows in rows_of.values() for row in rows}:
        used = WanLink.objects.filter(uplink__in=left).exclude(pair__in=list(rows_of)).values("uplink")
        branches = [pair.gateway_a_id for pair in rows_of]
        _delete(list(Uplink.objects.filter(pk__in=left, gateway__in=branches).exclude(pk__in=used)))


def _spares_mark(rows: Sequence[WanLink]) -> None:
    """Of the tunnels over one uplink, all but those to the headquarters' best line are spare."""
    lines = {
        row.link_id: (row.hub_uplink.monthly_gb is not None, -row.hub_uplink.capacity_bps, row.hub_uplink.pk)
        for row in rows
        if row.hub_uplink and row.uplink
    }
    for row in rows:
        alike = (lines[each.link_id] for each in rows if each.link_id in lines and each.uplink == row.uplink)
        row.is_spare = row.link_id in lines and lines[row.link_id] > min(alike)


def link_follow(link: Link, stored: Link) -> None:
    """Follow a change of a link in the inventory. The first tunnel of an uplink passes its new values on to that."""
    row = WanLink.objects.filter(link=link).select_related("pair", "uplink").first()
    if row is None:
        return
    changed = {
        name: getattr(link, name) for name in PROVIDER_FIELDS if getattr(link, name) != getattr(stored, name)
    }
    if row.uplink and changed:
        tunnels = row.uplink.tunnels.filter(is_spare=False).select_related("pair")
        if min(tunnels, key=lambda each: precedence(each.pair), default=None) == row:
            Uplink.objects.filter(pk=row.uplink.pk).update(**changed)
    if (link.a_id, link.b_id, is_internet_link(link)) != (stored.a_id, stored.b_id, is_internet_link(stored)):
        _pairs_follow([row.pair])


def _pairs_follow(pairs: Iterable[SitePair]) -> None:
    """Put the links of stored pairs on their uplinks again."""
    for pair in pairs:
        rows = list(pair.links.select_related("link__a", "link__b"))
        before = [(row.uplink_id, row.hub_uplink_id, row.is_spare) for row in rows]
        tunnels_place({pair: rows}, [row.uplink_id for row in rows])
        if before != [(row.uplink_id, row.hub_uplink_id, row.is_spare) for row in rows]:
            WanLink.objects.bulk_update(rows, ["uplink", "hub_uplink", "is_spare"])
            maps_follow({described_pairs().get(pk=pair.pk): "an uplink changed"})


def _publish(gateway: Device) -> None:
    _pairs_follow(gateway.pairs_b.all())
    with_peers_mark([gateway.pk])
    announce_pairs(gateway.pairs_a.all())
