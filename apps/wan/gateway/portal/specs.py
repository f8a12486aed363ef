"""What gateways shall do: functions of the database, see ``inventory/desired.py``."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv6Interface,
    ip_interface,
    ip_network,
)
from typing import Any, Literal

from django.conf import settings as portal_settings
from django.core.exceptions import ImproperlyConfigured
from django.db.models import Count, OuterRef, Prefetch, Q, QuerySet, Subquery
from django.template.defaultfilters import pluralize
from django.utils.text import get_text_list

from apps.wan.bonding.portal.lasting_proxy import LastingProxies
from apps.wan.bonding.settings import BondingOptions
from apps.wan.diagnostics.portal.models import pending_diagnoses
from apps.wan.direct.portal.specs import DirectSpecs
from apps.wan.dynamic_dns.portal.specs import dynamic_names
from apps.wan.firewall.portal.specs import FirewallSpecs
from apps.wan.formats.gateway_spec import (
    AskedPair,
    CheckRequest,
    GatewaySettings,
    StandbySpec,
    write_gateway_spec,
)
from apps.wan.formats.pair_spec import Drill as DrillSpec
from apps.wan.formats.pair_spec import (
    GatewayLink,
    HoldDown,
    PairSpec,
    Probe,
    Proxy,
    QueuedClass,
    Subnet,
    Tunnel,
)
from apps.wan.internet.portal.specs import (
    class_matches,
    enabled_classes,
    internet_policy,
    needs_proxy,
    proxy_bypass,
)
from apps.wan.ipsec.portal.specs import peer_specs
from apps.wan.lan.engine.values import is_proxy_subnet
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.lan.portal.specs import LanSpecs
from apps.wan.pairs.portal.held_peers import held_intervals_ms, probe_for_held
from apps.wan.pairs.portal.mapping import drained_of, idle_s_of, mapping_from_json, undrained_home_of
from apps.wan.pairs.portal.models import Drill, DrillState, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.settings import MonitoringOptions
from apps.wan.qos.engine.class_limits import Limit, parse_limit
from apps.wan.qos.engine.traffic_classes import VOICE
from apps.wan.remote.portal.specs import RemoteSpecs
from apps.wan.reservations.portal.specs import reservation_specs
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.engine.addresses import bypassed_ports, is_port, of_version, parse_shared
from apps.wan.shared.settings import values_of
from apps.wan.standby.portal.models import Standby
from apps.wan.uplinks.portal.specs import UplinkSpecs
from apps.wan.uplinks.settings import UplinkOptions
from apps.wan.zones.engine.rules import TRUSTED
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record
from nfvportal.portal.accounts.sealing import unseal
from nfvportal.portal.inventory.desired import Spec, Words
from nfvportal.portal.inventory.models import TUNNEL_PORTS, Device, Interface, Link, LinkKind
from nfvportal.portal.notices.log_servers import gateway_receivers

Address = IPv4Interface | IPv6Interface
# What is read along with a site pair.
GATEWAY_ROWS = (
    "settings",
    "gateway_a__site",
    "gateway_b__site",
    "gateway_a__standby__device",
    "gateway_b__standby__device",
)
CLEAN_COUNT = 20
PROBES_PER_S = 2000
# Of the ends of tunnels: nobody routes these, so they clash with no network of a site.
TUNNEL_ADDRESSES = IPv4Address("169.254.0.0")
# Coarse, so that a gateway with one more branch rarely changes what it says to the others.
PROBE_STEPS_MS = (10, 20, 50, 100, 200, 500, 1000)


def described_pairs() -> QuerySet[SitePair]:
    """Return site pairs with their newest map, links and virtual subnets, in a constant number of queries."""
    newest = MapEpoch.objects.filter(pair=OuterRef("pk")).order_by("-number")
    links = WanLink.objects.select_related("link__a", "link__b").prefetch_related("tunnel_ends")
    subnets = VirtualSubnet.objects.select_related("home__link")
    return (
        SitePair.objects.select_related(*GATEWAY_ROWS)  # type: ignore[no-redef]  # the model declares them for all who read these rows
        .annotate(epoch=Subquery(newest.values("number")[:1]), riding=Subquery(newest.values("mapping")[:1]))
        .prefetch_related(Prefetch("links", links), Prefetch("subnets", subnets))
    )


def gateway_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``wan.gateway``: the device's own site and its site pairs; ``None`` if it has nothing to do.

    A pair that the database does not describe completely says so in ``problem``; the others are not touched by it.
    A site's second gateway gets the pairs of the first.
    """
    return gateway_specs([device])[0]


def gateway_specs(devices: Sequence[Device]) -> list[dict[str, Any] | None]:
    """Return ``gateway_spec`` of each device. Complexity: a constant number of queries."""
    standbys = list(Standby.objects.select_related("gateway", "device").filter(_near(devices)))
    standby_of = {member: each for each in standbys for member in (each.gateway, each.device)}
    firsts = [standby_of[device].gateway if device in standby_of else device for device in devices]
    pairs = list(
        described_pairs()
        .select_related(None)
        .select_related("settings")
        .prefetch_related("reservations")
        .filter(Q(gateway_a__in=firsts) | Q(gateway_b__in=firsts))
    )
    pairs_at: dict[int, list[SitePair]] = defaultdict(list)
    for pair in pairs:
        pairs_at[pair.gateway_a_id].append(pair)
        pairs_at[pair.gateway_b_id].append(pair)
    running = Drill.objects.filter(state=DrillState.RUNNING).select_related("wan_link__link")
    drills = {drill.wan_link.pair_id: drill for drill in running}
    counts, interfaces = link_counts(set(pairs_at)), interfaces_of(pairs)
    diagnoses, held_ms = pending_diagnoses(devices), held_intervals_ms(pairs)
    doubled = {each.gateway_id for each in standbys}
    routing = RoutingSpecs({*pairs_at, *(first.pk for first in firsts)})
    lans = LanSpecs({first.pk for first in firsts}, routing, doubled)
    uplinks = UplinkSpecs({first.pk for first in firsts})
    firewalls = FirewallSpecs({first.pk: pairs_at[first.pk] for first in firsts}, routing, uplinks.settings)

    remote, names = RemoteSpecs({first.pk for first in firsts}), dynamic_names({first.pk for first in firsts})
    direct = DirectSpecs({first.pk for first in firsts}, routing)
    log_server, flow_collector = gateway_receivers()
    proxies = LastingProxies(pairs, routing.networks)

    def asked_pair(pair: SitePair, device: Device, first: Device) -> AskedPair:
        try:
            spec = routing.extended(_pair_spec(pair, first, counts), pair)
        except (InvalidInputError, ImproperlyConfigured) as error:
            return AskedPair(pair.pk, pair.name, problem=str(error))
        spec = replace(
            spec,
            probe=probe_for_held(spec.probe, held_ms.get(pair.pk)),
            proxy=_proxy_spec(pair, spec.side, interfaces),
            drill=_drill_spec(drills[pair.pk], device) if pair.pk in drills else None,
            has_twin_peer=pair.gateway_b_id != first.pk and pair.gateway_b_id in doubled,
            reservations=reservation_specs(pair),
            released=tuple(row.pk for row in pair.reservations.all() if row.released_at),
        )
        return AskedPair(pair.pk, pair.name, proxies.extended(spec, pair))

    def whole_spec(device: Device, first: Device) -> dict[str, Any] | None:
        asked = [asked_pair(pair, device, first) for pair in pairs_at[first.pk]]
        specs = [(pair, each.spec) for pair, each in zip(pairs_at[first.pk], asked, strict=True) if each.spec]
        is_standby = device in standby_of and standby_of[device].at_work != device
        settings = GatewaySettings(
            _standby_spec(standby_of[device], device) if device in standby_of else None,
            routing.bgp(first.pk),
            tuple(read_record(CheckRequest, "diagnoses", each) for each in diagnoses.get(device.pk, ())),
            lans.spec(first.pk, specs, is_standby=is_standby),
            firewalls.spec(first.pk),
            dynamic_name=names.get(first.pk),
            direct=direct.spec(first.pk, pairs_at[first.pk]),
        )
        settings = remote.extended(settings, first.pk, device)
        settings = uplinks.extended(settings, first.pk, pairs_at[first.pk])
        settings = replace(settings, ipsec_peers=peer_specs(routing.ipsec_peers[first.pk], first))
        if not asked and replace(settings, diagnoses=()) == GatewaySettings():
            return None
        if lans.records_hosts(first.pk):
            settings = replace(settings, log_server=log_server, flow_collector=flow_collector)
        return write_gateway_spec(asked, settings)

    return list(map(whole_spec, devices, firsts))


def _near(devices: Sequence[Device]) -> Q:
    """Return which rows of ``Standby`` concern gateways: their own, and those of their sites' headquarters."""
    at_sites = SitePair.objects.filter(gateway_a__site__in={device.site_id for device in devices})
    return Q(gateway__in=devices) | Q(device__in=devices) | Q(gateway__in=at_sites.values("gateway_b"))


def _standby_spec(standby: Standby, device: Device) -> StandbySpec:
    is_first = device == standby.gateway
    peer = standby.word_of(standby.device if is_first else standby.gateway)
    return StandbySpec(
        standby.vrrp_id,
        parse_shared("addresses", standby.addresses),
        is_first,
        peer.get("public_key", ""),
        peer.get("address", ""),
        hold_down_s=int(portal_settings.STANDBY_HOLD_DOWN_S),
        preempt_s=int(portal_settings.STANDBY_PREEMPT_S),
        agent_timeout_s=int(portal_settings.STANDBY_AGENT_TIMEOUT_S),
        peer_has_tunnel=standby.has_tunnel_to(device),
    )


def _drill_spec(drill: Drill, device: Device) -> DrillSpec:
    until_s = drill.ends_at.timestamp() - round(device.clock_offset_s)
    return DrillSpec(drill.wan_link.link.name, until_s, drill.duration_s)


def gateway_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``wan.gateway`` in words."""
    if spec is None:
        return Words("Not configured: this gateway has no uplinks or networks")
    pairs = spec["pairs"]
    if spec.keys() == {"pairs", "firewall"} and not pairs:
        return Words("Firewall only: this gateway has no uplinks or networks")
    counted = {
        "site pair": pairs,
        "uplink": spec.get("uplinks"),
        "network": spec.get("lan", {}).get("networks"),
    }
    parts = [f"{len(items)} {noun}{pluralize(items)}" for noun, items in counted.items() if items]
    is_standby = "twin" in spec and not spec["twin"]["is_first"]
    text = f"Gateway of {get_text_list(list(parts), 'and') or 'its site'}" + " (standby)" * is_standby
    if odd_count := sum("problem" in pair for pair in pairs):
        text += f", {odd_count} incomplete"
    if proxied_count := sum("proxy" in pair for pair in pairs):
        text += f"; TCP proxy on {proxied_count}"
    if sorted_count := sum("classes" in pair for pair in pairs):
        text += f"; QoS on {sorted_count}"
    return Words(text, pair_pages(pair["name"] for pair in pairs))


def pairs_of_device(device: Device) -> QuerySet[SitePair]:
    """Return the pairs on whose pages a device stands: as gateway, or as a host of one of the sites."""
    is_gateway = Q(gateway_a=device) | Q(gateway_b=device)
    is_gateway |= Q(gateway_a__standby__device=device) | Q(gateway_b__standby__device=device)
    if "wan.host" not in device.roles:
        return SitePair.objects.filter(is_gateway)
    at_site = Q(gateway_a__site=device.site_id) | Q(gateway_b__site=device.site_id)
    return SitePair.objects.filter(is_gateway | at_site)


def pair_pages(pairs: Iterable[str]) -> dict[str, str]:
    """Return the page of each site pair, by name."""
    return {name: f"/wan/pairs/{name}/" for name in pairs}


def link_counts(gateway_ids: Collection[int]) -> Counter[int]:
    """Return how many links each of some gateways probes."""
    sides = [
        WanLink.objects.order_by()
        .filter(**{f"{end}__in": gateway_ids})
        .values_list(end)
        .annotate(Count("pk"))
        for end in ("pair__gateway_a", "pair__gateway_b")
    ]
    counts: Counter[int] = Counter()
    for pk, count in sides[0].union(sides[1], all=True) if gateway_ids else ():
        counts[pk] += count
    return counts


def probe_interval_ms(wanted_ms: float, link_count: int) -> float:
    """Return how often each of a gateway's links is probed, so that all together keep ``PROBES_PER_S``.

    >>> [probe_interval_ms(10, count) for count in (2, 20, 21, 400, 9999)]
    [10, 20, 20, 200, 1000]
    """
    least_ms = 1000 * link_count / PROBES_PER_S
    if wanted_ms >= least_ms:
        return wanted_ms
    return next((step for step in PROBE_STEPS_MS if step >= least_ms), PROBE_STEPS_MS[-1])


def pair_problem(pair: SitePair) -> str:
    """Return why the gateways of a row of ``described_pairs`` cannot be told what to do; empty when they can."""
    try:
        for gateway in (pair.gateway_a, pair.gateway_b):
            _pair_spec(pair, gateway, Counter())
    except (InvalidInputError, ImproperlyConfigured) as error:
        return str(error)
    return ""


def _pair_spec(pair: SitePair, device: Device, counts: Mapping[int, int]) -> PairSpec:
    """Return what follows from the pair's own rows for one of its gateways.

    Raises:
        InvalidInputError, ImproperlyConfigured: the rows are incomplete, or the probe key cannot be decrypted.
    """
    links, subnets = list(pair.links.all()), list(pair.subnets.all())
    if not links or not subnets:
        raise InvalidInputError(f"site pair {pair.name}", "needs at least one link and one virtual subnet")
    side: Literal["a", "b"] = "a" if device.pk == pair.gateway_a_id else "b"
    home, names = dict(sorted(undrained_home_of(subnets, links).items())), {row.link.name for row in links}
    chosen, has_ipv6 = (
        mapping_from_json(pair.riding or {}),
        bool(of_version(6, (row.prefix for row in subnets))),
    )
    probed = max(counts[pair.gateway_a_id], counts[pair.gateway_b_id])
    limits = [parse_limit("class_limits", text) for text in pair.class_limits]
    branch = pair.branch
    watched = limits if side == "a" else []
    return PairSpec(
        number=pair.pk,
        name=pair.name,
        side=side,
        links=tuple(_link_spec(link, device, side, has_ipv6=has_ipv6) for link in links),
        virtual_subnets=tuple(Subnet(row.index, row.prefix, row.is_single_path) for row in subnets),
        listed_prefixes=tuple(pair.remote_prefixes) if side == "a" else (),
        home_links=home,
        # A link that was renamed or taken out since the map was made: its subnets are at home until the next map.
        advice={index: chosen[index] if chosen.get(index) in names else home[index] for index in home},
        epoch=pair.epoch or 0,
        probe=Probe(
            pair.probe_port,
            unseal(pair.probe_key_sealed),
            probe_interval_ms(pair.probe_interval_ms, probed),
            pair.probe_multiplier,
        ),
        hold_down=HoldDown(CLEAN_COUNT, pair.hold_base_s, pair.hold_max_s),
        classes=tuple(
            QueuedClass(
                each.name,
                each.share,
                class_matches(branch, each),
                tuple(pair.avoids_of(each.name)),
                pair.call_copies if each.name == VOICE else "never",
                _threshold(limits, each.name, "ms"),
                _threshold(limits, each.name, "%", 0.01),
            )
            for each in enabled_classes(branch)
        ),
        internet=internet_policy(pair, side),
        drained=frozenset(drained_of(links)),
        name_servers=tuple(pair.name_servers) if side == "a" else (),
        rtt_limits_ms=tuple(sorted({each.most for each in watched if each.unit == "ms"})),
        loss_limits=tuple(sorted({each.most / 100 for each in watched if each.unit == "%"})),
        rank=pair.headquarters_rank,
        served_prefixes=tuple(pair.remote_prefixes) if side == "b" and pair.headquarters_rank else (),
        **values_of(pair, BondingOptions, MonitoringOptions),
        **values_of(branch, UplinkOptions),
    )


def _threshold(limits: Iterable[Limit], name: str, unit: str, factor: float = 1) -> float | None:
    return min(
        (factor * each.most for each in limits if (each.name, each.unit) == (name, unit)), default=None
    )


def interfaces_of(pairs: Iterable[SitePair]) -> Mapping[int, Sequence[Interface]]:
    """Return gateway -> its interfaces to the site, for the pairs with a TCP proxy. At most two queries."""
    gateways = {pk for pair in pairs if needs_proxy(pair) for pk in (pair.gateway_a_id, pair.gateway_b_id)}
    found: dict[int, list[Interface]] = defaultdict(list)
    if gateways:
        wan = Link.objects.filter(kind=LinkKind.WAN)
        inner = Interface.objects.exclude(pk__in=wan.values("a")).exclude(pk__in=wan.values("b"))
        # The proxy takes the first address that fits, so the one that is least likely to go comes first.
        networks = LanNetwork.objects.filter(gateway__in=gateways)
        for network in (each for each in networks if each.zone == TRUSTED):
            found[network.gateway_id].append(network.as_interface())
        for interface in inner.filter(device__in=gateways).order_by("pk"):
            found[interface.device_id].append(interface)
        for network in (each for each in networks if each.zone != TRUSTED):
            found[network.gateway_id].append(network.as_interface())
    return found


def proxy_addresses(
    pair: SitePair, prefixes: Collection[str], interfaces: Mapping[int, Sequence[Interface]]
) -> tuple[list[str], list[str]]:
    """Return between which addresses the gateways of a pair carry TCP.

    Args:
        prefixes: of its virtual subnets, apart from those that follow the default one.

    Returns:
        The branch's, one in each virtual subnet, and the headquarters' in the networks that the branch reaches.

    Raises:
        InvalidInputError: one of them has none.
    """

    found = []
    for gateway_id, networks, words in (
        (pair.gateway_a_id, prefixes, "the branch's gateway in one of the virtual subnets"),
        (pair.gateway_b_id, pair.remote_prefixes, "the headquarters' gateway in one of the remote prefixes"),
    ):
        known = _inner_addresses(gateway_id, interfaces)
        known += [IPv4Address(each[:-3]) for each in of_version(4, networks) if is_proxy_subnet(each)]
        firsts = [next((ip for ip in known if ip in ip_network(network)), None) for network in networks]
        found.append([str(ip) for ip in firsts if ip is not None])
        if not found[-1]:
            raise InvalidInputError("has_tcp_proxy", f"needs an address of {words}, in the inventory")
    return found[0], found[1]


def proxy_problem(pair: SitePair, interfaces: Mapping[int, Sequence[Interface]]) -> str:
    """Return why the gateways of a row of ``described_pairs`` cannot carry TCP as they shall; empty when they can."""
    if needs_proxy(pair):
        try:
            proxy_addresses(pair, _spread_prefixes(pair), interfaces)
        except InvalidInputError as error:
            return error.limit
    return ""


def _spread_prefixes(pair: SitePair) -> list[str]:
    return [row.prefix for row in pair.subnets.all() if not row.follows_default]


def _inner_addresses(gateway_id: int, interfaces: Mapping[int, Sequence[Interface]]) -> list[IPv4Address]:
    return [address.ip for interface in interfaces.get(gateway_id, ()) for address in ipv4_of(interface)]


def _proxy_spec(pair: SitePair, side: str, interfaces: Mapping[int, Sequence[Interface]]) -> Proxy | None:
    if not needs_proxy(pair):
        return None
    prefixes = [row.prefix for row in pair.subnets.all()]
    try:
        branch, headquarters = proxy_addresses(pair, _spread_prefixes(pair), interfaces)
        ports = bypassed_ports(pair.tcp_bypass)
    except InvalidInputError:  # an alarm says so; the links work without
        return None
    # What the other gateway itself serves is not behind it.
    other_id = pair.gateway_b_id if side == "a" else pair.gateway_a_id
    own = [f"{address}/32" for address in _inner_addresses(other_id, interfaces)]
    hosts = {"a": of_version(4, prefixes), "b": of_version(4, pair.remote_prefixes)}
    bypassed = own + [item for item in pair.tcp_bypass if not is_port(item)]
    proxy = Proxy(
        addresses=tuple(branch if side == "a" else headquarters[:1]),
        hosts=tuple(hosts[side]),
        peer_hosts=tuple(hosts["b" if side == "a" else "a"]),
        peer=headquarters[0] if side == "a" else "",
        bypass_ports=tuple(ports),
        bypass_prefixes=tuple(proxy_bypass(pair, side, bypassed)),
    )
    hosts = {"a": of_version(6, prefixes), "b": of_version(6, pair.remote_prefixes)}
    if not (pair.proxies_ipv6 and all(hosts.values())):
        return proxy
    held = (each for interface in interfaces.get(other_id, ()) for each in addresses_of(interface))
    bypassed += [f"{each.ip}/128" for each in held if each.version == 6]
    return replace(
        proxy,
        hosts6=tuple(hosts[side]),
        peer_hosts6=tuple(hosts["b" if side == "a" else "a"]),
        bypass_prefixes6=tuple(proxy_bypass(pair, side, bypassed, 6)),
    )


def _link_spec(row: WanLink, device: Device, side: str, *, has_ipv6: bool) -> GatewayLink:
    link = row.link
    ends = {link.a.device_id: (link.a, link.b), link.b.device_id: (link.b, link.a)}
    if device.pk not in ends:
        raise InvalidInputError(f"link {link.name}", f"must end at {device.name}")
    near, far = ends[device.pk]
    if (port := link.tunnel_port) is not None:
        first = TUNNEL_ADDRESSES + 2 * (port - TUNNEL_PORTS[0])
        local, peer = map(str, (first, first + 1) if side == "a" else (first + 1, first))
        interface, tunnel = (
            f"{'vx' if link.is_trusted else 'wg'}{port}{side}",
            _tunnel_spec(row, side, near, far),
        )
        peer6 = f"fe80::{peer}" if has_ipv6 else ""
    else:
        (local, peer), interface, tunnel = _ends(near, far, 4), near.name, None
        peer6 = _ends(near, far, 6)[1] if has_ipv6 else ""
    idle_s, upload_bps = idle_s_of(link) or 0.0, link.upload_bps or 0
    return GatewayLink(
        link.name, interface, local, peer, link.capacity_bps, idle_s, tunnel, peer6, upload_bps
    )


def _ends(near: Interface, far: Interface, version: int) -> tuple[str, str]:
    """Return an address of each end; where they have several, those of one network belong together."""
    local, peer = _needed(near, version), _needed(far, version)
    together = [(one, other) for one in local for other in peer if other.ip in one.network]
    one, other = together[0] if together else (local[0], peer[0])
    return str(one.ip), str(other.ip)


def _tunnel_spec(row: WanLink, side: str, near: Interface, far: Interface) -> Tunnel:
    """Return one end of a tunnel: over IPv4, unless an end has addresses of IPv6 alone.

    For WireGuard only the headquarters' interface needs an address.
    """
    port = row.link.tunnel_port
    assert port is not None
    version = 6 if any(end.addresses and not ipv4_of(end) for end in (near, far)) else 4
    if row.link.is_trusted:
        source, endpoint = _ends(near, far, version)
        return Tunnel(near.name, port, endpoint, source=source, router=near.router or "")
    keys = {end.device_id: end.public_key for end in row.tunnel_ends.all()}
    endpoint = str(_needed(far, version)[0].ip) if side == "a" else ""
    return Tunnel(near.name, port, endpoint, keys.get(far.device_id, ""), router=near.router or "")


def _needed(interface: Interface, version: int) -> list[Address]:
    """Return the interface's addresses of one version, at least one."""
    if found := [address for address in addresses_of(interface) if address.version == version]:
        return found
    raise InvalidInputError(f"interface {interface}", f"needs an IPv{version} address in the inventory")


def addresses_of(interface: Interface) -> list[Address]:
    """Return an interface's addresses."""
    return list(map(_address, interface.addresses))


@lru_cache(maxsize=8192)  # a headquarters' spec is computed anew for each change at a branch
def _address(text: str) -> Address:
    return ip_interface(text)


def ipv4_of(interface: Interface) -> list[IPv4Interface]:
    """Return an interface's IPv4 addresses."""
    return [address for address in addresses_of(interface) if isinstance(address, IPv4Interface)]
