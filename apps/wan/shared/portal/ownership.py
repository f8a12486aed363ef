"""Which links, site pairs and reservations a gateway may report about, and the networks of sites."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from django.db.models import Q, QuerySet

from apps.wan.formats.lan_spec import is_mac
from apps.wan.lan.portal.models import LanNetwork, LanSettings, ZonePolicy
from apps.wan.lan.portal.specs import groups_of
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, WanLink
from apps.wan.reservations.portal.models import Reservation
from apps.wan.routing.portal.models import BgpNeighbour, StaticRoute
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.engine.rules import TRUSTED, rules_of
from nfvportal.common.inputs.groups import prefixes_in
from nfvportal.plugins import ListUse, PortUse
from nfvportal.portal.config.section import object_url
from nfvportal.portal.inventory.models import Device, LinkKind
from nfvportal.portal.inventory.selectors import links_of


def own_pairs(device_id: int, names: Collection[str | int]) -> Iterable[str]:
    """Return those of some site pairs that end at a gateway."""
    return _pairs_at(device_id).filter(name__in=names).values_list("name", flat=True)


def own_links(device_id: int, names: Collection[str | int]) -> Iterable[str]:
    """Return those of some links that end at a gateway."""
    rows = WanLink.objects.order_by().filter(pair__in=_pairs_at(device_id), link__name__in=names)
    return rows.values_list("link__name", flat=True)


def pairs_confirm(claims: Collection[tuple[int, str | int]]) -> Iterator[tuple[int, str]]:
    """Do ``own_pairs`` for many gateways, each with a name."""
    return _confirmed(SitePair.objects.all(), claims, "name", "gateway_a", "gateway_b")


def links_confirm(claims: Collection[tuple[int, str | int]]) -> Iterator[tuple[int, str]]:
    """Do ``own_links`` for many gateways, each with a name."""
    return _confirmed(WanLink.objects.all(), claims, "link__name", "pair__gateway_a", "pair__gateway_b")


def _confirmed(
    rows: QuerySet[Any], claims: Collection[tuple[int, str | int]], name: str, *ends: str
) -> Iterator[tuple[int, str]]:
    named = rows.order_by().filter(**{f"{name}__in": {value for _, value in claims}})
    for value, *device_ids in named.values_list(name, *ends, *(f"{end}__standby__device" for end in ends)):
        yield from ((pk, value) for pk in device_ids if (pk, value) in claims)


def gateway_ids(device_ids: Collection[int]) -> dict[int, int]:
    """Return device -> the gateway that it stands by for, or else itself. Deleted devices are left out."""
    rows = Device.objects.order_by().filter(pk__in=device_ids).values_list("pk", "stands_by__gateway")
    return {pk: gateway_id or pk for pk, gateway_id in rows}


def own_reservations(device_id: int, numbers: Collection[str | int]) -> Iterable[int]:
    """Return those of some reservations that a gateway enforces."""
    rows = Reservation.objects.order_by().filter(pair__in=_pairs_at(device_id))
    return rows.filter(pk__in=[one for one in numbers if isinstance(one, int)]).values_list("pk", flat=True)


def site_networks() -> Iterator[tuple[int, str]]:
    """Yield LAN networks, the virtual subnets of branches and the remote prefixes of headquarters."""
    yield from VirtualSubnet.objects.order_by().values_list("pair__gateway_a__site", "prefix")
    for site, *addresses in LanNetwork.objects.order_by().values_list("gateway__site", "address", "address6"):
        yield from ((site, address) for address in addresses if address)
    remote = SitePair.objects.order_by().values_list("gateway_b__site", "remote_prefixes").distinct()
    yield from ((site, prefix) for site, prefixes in remote for prefix in prefixes)


def routed_networks(gateway: Device) -> dict[str, str]:
    """Return name -> interface of a gateway's networks. A LAN that its system configures is named by its interface."""
    networks = {row.name: row.device for row in LanNetwork.objects.filter(gateway=gateway)}
    subnets = list(VirtualSubnet.objects.filter(pair__gateway_a=gateway).values_list("prefix", flat=True))
    uplinks = {
        pk for link in links_of(gateway.pk) if link.kind == LinkKind.WAN for pk in (link.a_id, link.b_id)
    }
    for row in gateway.interfaces.exclude(pk__in=uplinks).exclude(name__in=["lo", *networks.values()]):
        if any(containing(address.partition("/")[0], subnets) for address in row.addresses):
            networks.setdefault(row.name, row.name)
    return networks


def network_prefixes(gateway: Device) -> dict[str, list[str]]:
    """Return name -> prefixes of a gateway's networks."""
    return {row.name: row.current_prefixes for row in LanNetwork.objects.filter(gateway=gateway)}


def resolver_addresses(gateway: Device) -> list[str]:
    """Return the addresses at which a gateway resolves names."""
    rows = LanNetwork.objects.filter(gateway=gateway).exclude(gateway__lan_settings__has_resolver=False)
    return [each.partition("/")[0] for own in rows.values_list("address", "address6") for each in own if each]


def list_uses(name: str) -> Iterator[ListUse]:
    """Yield the zone policies whose rules name a block list."""
    for policy in ZonePolicy.objects.filter(rules__icontains=f"list:{name}"):
        if any(name in rule.names("list") for rule in rules_of(policy.rules)):
            gateways = LanSettings.objects.filter(zone_policy=policy).values_list("gateway", flat=True)
            yield ListUse(
                f"the zone policy {policy}", object_url("wan.zone_policies", policy.pk), list(gateways)
            )


def home_prefixes(site_id: int) -> Iterator[str]:
    """Yield the networks, virtual subnets and learned prefixes of a site and its branches, and its remote prefixes."""
    own = set(Device.objects.filter(site=site_id).values_list("pk", flat=True))
    gateways = set(own)
    served = SitePair.objects.filter(gateway_b__in=gateways).values_list("gateway_a", "remote_prefixes")
    for branch, remote_prefixes in list(served):
        gateways.add(branch)
        yield from remote_prefixes
    subnets = VirtualSubnet.objects.filter(pair__gateway_a__in=gateways, origin=VirtualSubnet.USER)
    yield from subnets.values_list("prefix", flat=True)
    for network in LanNetwork.objects.filter(gateway__in=gateways):
        yield from network.current_prefixes if network.gateway_id in own else network.prefixes
    for accepted in BgpNeighbour.objects.filter(gateway__in=gateways).values_list("accepted", flat=True):
        yield from accepted
    yield from StaticRoute.objects.filter(gateway__in=gateways).values_list("prefix", flat=True)


def denied_sources(gateway: Device) -> Iterator[str]:
    """Yield the sources whose forwarded traffic a gateway's blocks and zone rules deny by their addresses."""
    for row in LanSettings.objects.filter(gateway=gateway).select_related("zone_policy"):
        yield from (host for host in row.blocked_hosts if not is_mac(host))
        rules = rules_of(row.zone_policy.rules if row.zone_policy else ())
        denials = [each for each in rules if each.action == "deny" and each.destination.kind != "gateway"]
        groups = groups_of(denials)
        for source in dict.fromkeys(each.source for each in denials):
            yield from prefixes_in(source.members(groups))
            yield from _source_prefixes(gateway, source.kind, source.value)


def _source_prefixes(gateway: Device, kind: str, value: str) -> Iterator[str]:
    """Yield the local prefixes by which a rule recognises its source. An interface of its own needs none."""
    if kind == "site" and value == gateway.site.name:
        yield from VirtualSubnet.objects.filter(pair__gateway_a=gateway).values_list("prefix", flat=True)
        yield from (prefix for prefixes in network_prefixes(gateway).values() for prefix in prefixes)
    elif (kind, value) == ("zone", TRUSTED):  # a LAN that the system configures
        subnets = VirtualSubnet.objects.filter(pair__gateway_a=gateway, origin=VirtualSubnet.USER)
        served = (
            SitePair.objects.filter(gateway_b=gateway).values_list("remote_prefixes", flat=True).distinct()
        )
        remote = {prefix for prefixes in served for prefix in prefixes if not is_default_route(prefix)}
        named = [prefix for prefixes in network_prefixes(gateway).values() for prefix in prefixes]
        for prefix in (*subnets.values_list("prefix", flat=True), *remote):
            if not containing(prefix, named):
                yield prefix
    elif kind == "network":
        networks = list(LanNetwork.objects.filter(gateway=gateway))
        for row in networks:
            if row.name == value and sum(other.device == row.device for other in networks) > 1:
                yield from row.prefixes


def port_uses(device: Device) -> Iterator[PortUse]:
    """Yield a gateway's LAN ports and uplinks. A standby has the same ones."""
    if "wan.gateway" not in device.roles:
        return
    gateway = device.standby_for or device
    tagged = LanNetwork.objects.filter(gateway=gateway).exclude(vlan=None).values_list("name", "interface")
    for name, port in (*routed_networks(gateway).items(), *tagged):
        yield PortUse(port, f"carries the network {name}")
    for port in gateway.uplinks.filter(tunnels=None, served_tunnels=None).values_list(
        "interface__name", flat=True
    ):
        yield PortUse(port, "is an Internet uplink")
    for end in ("a", "b"):
        links = WanLink.objects.filter(**{f"link__{end}__device": gateway})
        for name, port in links.values_list("link__name", f"link__{end}__name"):
            yield PortUse(port, f"is the uplink of {name}")


def _pairs_at(device_id: int) -> QuerySet[SitePair]:
    gateway = gateway_ids([device_id]).get(device_id, device_id)
    return SitePair.objects.order_by().filter(Q(gateway_a=gateway) | Q(gateway_b=gateway))
