"""Site pairs with their links and virtual subnets: checked, saved and deleted as one."""

import secrets
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from ipaddress import ip_interface, ip_network
from typing import Any

from django.core.exceptions import ValidationError
from django.db import transaction
from django.db.models import Model, Q

from apps.wan.engine.addresses import of_version
from apps.wan.models import SitePair, VirtualSubnet, WanLink
from apps.wan.services.announcements import announce_pair, announce_removed
from apps.wan.services.former_links import link_join, links_remember
from apps.wan.services.maps import map_replan
from apps.wan.services.standbys import with_standbys_mark
from apps.wan.specs import described_pairs, interfaces_of, link_counts, probe_interval_ms, proxy_addresses
from nfvportal.accounts.sealing import seal
from nfvportal.alarms.services import alarms_clear_where
from nfvportal.audit.services import audit_record
from nfvportal.inventory.models import Device, Link
from nfvportal.inventory.services import Actor
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.probe_codec import KEY_BYTES, MAX_LINKS

MAX_SUBNETS = 64
EDITABLE = (
    *("name", "gateway_a", "gateway_b", "remote_prefixes"),
    *("probe_interval_ms", "probe_multiplier", "probe_port", "hold_base_s", "hold_max_s"),
    *("has_tcp_proxy", "tcp_bypass", "traffic_classes", "class_matches", "class_avoids", "call_copies"),
    *("class_limits", "name_servers"),
)


@dataclass(frozen=True, slots=True)
class Subnet:
    """A virtual subnet as people enter it; ``home`` is left to the planner when empty."""

    index: int
    prefix: str
    is_default: bool = False
    home: Link | None = None


def pair_save(
    *,
    pair: SitePair,
    links: Sequence[Link] | None = None,
    subnets: Sequence[Subnet] | None = None,
    actor: Actor,
) -> SitePair:
    """Create or change a site pair.

    Args:
        links: all that it shall have; of one that is missing only reports still know. ``None``: they stay as they are.
        subnets: likewise.

    Raises:
        InvalidInputError: names the field, e.g. ``links[1]`` or ``virtual_subnets[0].prefix``.
    """
    with transaction.atomic():
        SitePair.objects.select_for_update().filter(pk=pair.pk).first()
        stored = described_pairs().filter(pk=pair.pk).first()
        before = pair_fields(stored) if stored else None
        links = [row.link for row in stored.links.all()] if links is None and stored else links or []
        subnets = subnets_of(stored) if subnets is None and stored else subnets or []
        pair.probe_key_sealed = pair.probe_key_sealed or seal(secrets.token_hex(KEY_BYTES))
        _clean(pair.full_clean)
        links_check(pair, links)
        subnets_check(pair, subnets, links)
        avoids_check(pair, links)
        touched = _devices_of(pair) | (_devices_of(stored) if stored else set())
        counts = link_counts(touched)
        pair.save(update_fields=EDITABLE if stored else None)
        _rows_save(pair, links, subnets)
        saved = described_pairs().get(pk=pair.pk)
        after = pair_fields(saved)
        if before != after:
            action = "wan.pair_update" if before else "wan.pair_create"
            audit_record(actor=actor, action=action, subject=pair.name, before=before, after=after)
        map_replan(pair_id=pair.pk, reason="site pair changed" if before else "initial map")
        with_standbys_mark(touched | _repaced(counts))
        if stored and stored.name != saved.name:
            announce_removed(stored.name)
        announce_pair(saved)
    return saved


def pair_fields_save(*, entity: SitePair, fields: Mapping[str, Any], actor: Actor) -> SitePair:
    """Give a site pair checked values of its REST shape and save it; what is left out stays. See ``pair_save``."""
    for name in EDITABLE & fields.keys():
        setattr(entity, name, fields[name])
    subnets = fields.get("virtual_subnets")
    if subnets is not None:
        subnets = [Subnet(**{**row, "home": row.get("home", {}).get("link")}) for row in subnets]
    return pair_save(pair=entity, links=fields.get("links"), subnets=subnets, actor=actor)


def pair_delete(*, pair: SitePair, actor: Actor) -> None:
    """Delete a site pair; its gateways take back what they did for it. Reports keep what its links were like."""
    with transaction.atomic():
        before, touched = pair_fields(pair), _devices_of(pair)
        counts = link_counts(touched)
        alarms_clear_where(about=f"site_pair:{pair.pk}")
        links_remember(rows=pair.links.all())
        pair.delete()
        audit_record(actor=actor, action="wan.pair_delete", subject=pair.name, before=before, after=None)
        with_standbys_mark(touched | _repaced(counts))
        announce_removed(pair.name)


def pair_fields(pair: SitePair) -> dict[str, Any]:
    """Return what people edit of a row of ``described_pairs``, as plain values."""
    fields = {name: getattr(pair, name) for name in EDITABLE}
    return {
        **{name: str(value) if isinstance(value, Model) else value for name, value in fields.items()},
        "links": [row.link.name for row in pair.links.all()],
        "virtual_subnets": [
            {**asdict(subnet), "home": subnet.home.name if subnet.home else None}
            for subnet in subnets_of(pair)
        ],
    }


def subnets_of(pair: SitePair) -> list[Subnet]:
    """Return a pair's virtual subnets as people enter them."""
    return [
        Subnet(row.index, row.prefix, row.is_default, row.home.link if row.home else None)
        for row in pair.subnets.all()
    ]


def links_check(pair: SitePair, links: Sequence[Link]) -> None:
    """Refuse links that the pair cannot have.

    Raises:
        InvalidInputError: names ``links`` or ``links[index]``.
    """
    if not 1 <= len(links) <= MAX_LINKS:
        raise InvalidInputError("links", f"must be 1 to {MAX_LINKS} links that end at both gateways")
    taken = WanLink.objects.filter(link__in=links).exclude(pair=pair.pk).select_related("pair")
    owners = {row.link_id: row.pair.name for row in taken}
    for at, link in enumerate(links):
        if {link.a.device_id, link.b.device_id} != {pair.gateway_a_id, pair.gateway_b_id}:
            ends = f"{link.name} connects {link.a.device} and {link.b.device}"
            wanted = f"it must connect {pair.gateway_a} and {pair.gateway_b}"
            raise InvalidInputError(f"links[{at}]", f"{ends}; {wanted}")
        if link.pk in owners:
            raise InvalidInputError(
                f"links[{at}]", f"{link.name} already belongs to site pair {owners[link.pk]}"
            )
        if link in links[:at]:
            raise InvalidInputError(f"links[{at}]", f"{link.name} is listed twice")


def subnets_check(pair: SitePair, subnets: Sequence[Subnet], links: Sequence[Link]) -> None:
    """Refuse virtual subnets that the pair cannot have.

    Raises:
        InvalidInputError: names ``virtual_subnets`` or the field of one of them, or ``has_tcp_proxy``, which needs an
            address of the gateway in one of them.
    """
    if not 1 <= len(subnets) <= MAX_SUBNETS:
        words = f"must be 1 to {MAX_SUBNETS} subnets of the branch, e.g. 10.1.1.0/24, ideally one per link"
        raise InvalidInputError("virtual_subnets", words)
    others = VirtualSubnet.objects.filter(pair__gateway_b=pair.gateway_b_id).exclude(pair=pair.pk)
    taken = others.order_by().values_list("prefix", "pair__name")
    known = [(ip_network(prefix), f"site pair {name}") for prefix, name in taken]
    known += [
        (ip_interface(address).network, f"interface {interface}")
        for interface in pair.gateway_b.interfaces.select_related("device")
        for address in interface.addresses
    ]
    indexes: set[int] = set()
    for at, subnet in enumerate(subnets):
        field = f"virtual_subnets[{at}]"
        row = VirtualSubnet(index=subnet.index, prefix=subnet.prefix)
        _clean(partial(row.clean_fields, exclude=["pair"]), f"{field}.")
        network = ip_network(subnet.prefix)
        if clash := next((item for item in known if item[0].overlaps(network)), None):
            words = f"{network} overlaps {clash[0]} of {clash[1]}; virtual subnets must not overlap"
            raise InvalidInputError(f"{field}.prefix", words)
        if subnet.index in indexes:
            raise InvalidInputError(f"{field}.index", f"{subnet.index} is listed twice")
        if subnet.home is not None and subnet.home not in links:
            raise InvalidInputError(
                f"{field}.home", f"must be one of {', '.join(link.name for link in links)}"
            )
        if subnet.is_default and of_version(
            network.version, (other.prefix for other in subnets[:at] if other.is_default)
        ):
            raise InvalidInputError(
                f"{field}.is_default", "only one virtual subnet per IP version can be the default"
            )
        if pair.name_servers and network.version == 6 and network.prefixlen != 64:
            raise InvalidInputError(f"{field}.prefix", "must be a /64 for address autoconfiguration (SLAAC)")
        known.append((network, "this site pair"))
        indexes.add(subnet.index)
    _needs_check(pair, subnets, links)


def _needs_check(pair: SitePair, subnets: Sequence[Subnet], links: Sequence[Link]) -> None:
    """Refuse what virtual subnets, links and settings would lack together."""
    routed = (end for link in links if link.tunnel_port is None for end in (link.a, link.b))
    for end in routed if of_version(6, (subnet.prefix for subnet in subnets)) else ():
        if not of_version(6, end.addresses):
            words = f"for IPv6, {end} needs an IPv6 address in the inventory, or its link needs a tunnel"
            raise InvalidInputError("virtual_subnets", words)
    if pair.name_servers and not any(subnet.is_default for subnet in subnets):
        raise InvalidInputError(
            "name_servers", "DHCP needs a default virtual subnet to assign addresses from"
        )
    if pair.has_tcp_proxy:
        proxy_addresses(pair, [subnet.prefix for subnet in subnets], interfaces_of([pair]))


def avoids_check(pair: SitePair, links: Sequence[Link]) -> None:
    """Refuse classes of traffic that avoid what is no link of the pair.

    Raises:
        InvalidInputError: names ``class_avoids``.
    """
    names = [link.name for link in links]
    for item in pair.class_avoids:
        if item.partition("=")[2] not in names:
            raise InvalidInputError("class_avoids", f"{item}: the link must be one of {', '.join(names)}")


def _rows_save(pair: SitePair, links: Sequence[Link], subnets: Sequence[Subnet]) -> None:
    """Make the pair's rows those that are wanted; rows that stay keep their history."""
    gone = pair.links.exclude(link__in=links)
    links_remember(rows=gone)
    gone.delete()
    rows = {link: link_join(pair=pair, link=link) for link in links}
    pair.subnets.exclude(index__in=[subnet.index for subnet in subnets]).delete()
    for subnet in subnets:
        values = {
            "prefix": subnet.prefix,
            "is_default": subnet.is_default,
            "home": rows[subnet.home] if subnet.home else None,
        }
        VirtualSubnet.objects.update_or_create(pair=pair, index=subnet.index, defaults=values)


def _clean(check: Callable[[], None], path: str = "") -> None:
    """Run a model's own checks; what they find names the field."""
    try:
        check()
    except ValidationError as error:
        field, messages = next(iter(error.message_dict.items()))
        raise InvalidInputError("" if field == "__all__" else path + field, " ".join(messages)) from error


def _devices_of(pair: SitePair) -> set[int]:
    """Return the devices whose work follows from the pair: its gateways, and the hosts at both sites."""
    hosts = Q(roles__contains=["wan.host"]) | Q(roles__contains=["lab.traffic"])
    at_sites = Device.objects.filter(hosts, site__in=(pair.gateway_a.site_id, pair.gateway_b.site_id))
    return {pair.gateway_a_id, pair.gateway_b_id, *at_sites.values_list("pk", flat=True)}


def _repaced(counts: Counter[int]) -> set[int]:
    """Return the gateways that shall probe at another pace now, since one of theirs had ``counts`` links before."""
    now, repaced = link_counts(counts), set()
    for pk, count in counts.items():
        if now[pk] == count:
            continue
        pairs = SitePair.objects.filter(Q(gateway_a=pk) | Q(gateway_b=pk))
        for wanted_ms, *gateways in pairs.values_list("probe_interval_ms", "gateway_a", "gateway_b"):
            if probe_interval_ms(wanted_ms, count) != probe_interval_ms(wanted_ms, now[pk]):
                repaced.update(gateways)
    return repaced
