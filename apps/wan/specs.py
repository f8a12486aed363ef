"""What gateways, hosts and the lab's senders shall do: functions of the database, see ``nfvportal/desired.py``."""

import contextlib
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import lru_cache
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Interface,
    IPv6Network,
    ip_interface,
    ip_network,
)
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db.models import Count, OuterRef, Prefetch, Q, QuerySet, Subquery
from django.template.defaultfilters import pluralize

from apps.wan.engine.addresses import bypassed_ports, is_port, of_version
from apps.wan.engine.traffic_classes import CLASSES, OTHER, VOICE
from apps.wan.formats.host_settings import SettingsFile, host_settings
from apps.wan.internet_specs import internet_spec, needs_proxy, proxy_bypass
from apps.wan.mapping import drained_of, idle_s_of, mapping_to_json, undrained_home_of
from apps.wan.models import Drill, DrillState, MapEpoch, SitePair, Standby, VirtualSubnet, WanLink
from apps.wan.models.diagnoses import pending_diagnoses
from apps.wan.reservation_specs import reservations_spec
from apps.wan.routing_specs import RoutingSpecs
from nfvportal.accounts.sealing import unseal
from nfvportal.desired import Spec, Words
from nfvportal.inventory.models import TUNNEL_PORTS, Device, Interface, Link, LinkKind
from nfvportal.lib.errors import InvalidInputError
from nfvportal.testbed.demo import is_traffic_heavy

Address = IPv4Interface | IPv6Interface
Network = IPv4Network | IPv6Network
# What is read along with a site pair.
GATEWAY_ROWS = (
    "gateway_a__site",
    "gateway_b__site",
    "gateway_a__standby__device",
    "gateway_b__standby__device",
)
CLEAN_COUNT = 20
SUBFLOW_LIMIT = 8  # of the kernel, for endpoints and subflows alike
PROBES_PER_S = 2000
# Of the ends of tunnels: nobody routes these, so they clash with no network of a site.
TUNNEL_ADDRESSES = IPv4Address("169.254.0.0")
# Coarse, so that a gateway with one more branch rarely changes what it says to the others.
PROBE_STEPS_MS = (10, 20, 50, 100, 200, 500, 1000)

# TABLE: demo traffic: name, kind, protocol, port, and what else its sender needs. Multipath TCP is for WAN-aware hosts.
TRAFFIC: tuple[tuple[str, str, str, int, dict[str, Any]], ...] = (
    ("bulk", "bulk", "mptcp", 5001, {}),
    ("request", "request", "mptcp", 5002, {"interval_ms": 100}),
    ("voice", "voice", "udp", 5003, {"interval_ms": 20, "message_bytes": 172}),
    ("legacy", "bulk", "tcp", 5004, {"rate_bps": 1_000_000}),
)
# TABLE: what senders do instead while nobody watches the demo. A burst uses all subflows; a low rate only the fastest.
TRICKLE: dict[str, dict[str, Any]] = {
    "bulk": {"message_bytes": 300_000, "interval_ms": 5000},
    "request": {"interval_ms": 2000},
    "voice": {"interval_ms": 1000},
    "legacy": {"rate_bps": 4000},
}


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
    """Return the spec of ``wan.gateway``: every site pair of the device; ``None`` without any.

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
    diagnoses = pending_diagnoses(devices)
    doubled = {each.gateway_id for each in standbys}
    routing = RoutingSpecs({*pairs_at, *(first.pk for first in firsts)})

    def pair_spec(pair: SitePair, device: Device, first: Device) -> dict[str, Any]:
        spec = _pair_spec(pair, first, counts) | reservations_spec(pair)
        routing.extend(spec, pair)
        if needs_proxy(pair) and "problem" not in spec:
            with contextlib.suppress(InvalidInputError):  # an alarm says so; the links work without
                spec["proxy"] = _proxy_spec(pair, spec["side"], interfaces)
        if pair.gateway_b_id != first.pk and pair.gateway_b_id in doubled:
            spec["twin_peer"] = True
        if drill := drills.get(pair.pk):
            until_s = drill.ends_at.timestamp() - round(device.clock_offset_s)
            spec["drill"] = {
                "link": drill.wan_link.link.name,
                "until_s": until_s,
                "duration_s": drill.duration_s,
            }
        return spec

    def whole_spec(device: Device, first: Device) -> dict[str, Any] | None:
        specs = [pair_spec(pair, device, first) for pair in pairs_at[first.pk]]
        twin = {"twin": _twin_spec(standby_of[device], device)} if device in standby_of else {}
        # The first agents, which report no archive, read a single pair from the top level and reject anything else.
        is_first_agent = "kernel" in device.capabilities and "archive" not in device.capabilities
        single = specs[0] if is_first_agent and specs else {}
        bgp = routing.bgp(first.pk)
        checks = {"diagnoses": diagnoses[device.pk]} if device.pk in diagnoses else {}
        return {**single, **checks, "pairs": specs, **twin, **bgp} if specs or twin or bgp else None

    return list(map(whole_spec, devices, firsts))


def _near(devices: Sequence[Device]) -> Q:
    """Return which rows of ``Standby`` concern gateways: their own, and those of their sites' headquarters."""
    at_sites = SitePair.objects.filter(gateway_a__site__in={device.site_id for device in devices})
    return Q(gateway__in=devices) | Q(device__in=devices) | Q(gateway__in=at_sites.values("gateway_b"))


def _twin_spec(standby: Standby, device: Device) -> dict[str, Any]:
    is_first = device == standby.gateway
    return {
        "number": standby.vrrp_id,
        "addresses": standby.addresses,
        "is_first": is_first,
        "peer_key": standby.word_of(standby.device if is_first else standby.gateway).get("public_key", ""),
    }


def gateway_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``wan.gateway`` in words."""
    if spec is None:
        return Words("Not configured: no site pair uses this gateway")
    pairs = spec["pairs"]
    text = f"Gateway of {len(pairs)} site pair{pluralize(pairs)}"
    if "twin" in spec and not spec["twin"]["is_first"]:
        text += " (standby)"
    if odd_count := sum("problem" in pair for pair in pairs):
        text += f", {odd_count} incomplete"
    if proxied_count := sum("proxy" in pair for pair in pairs):
        text += f"; TCP proxy on {proxied_count}"
    if sorted_count := sum("classes" in pair for pair in pairs):
        text += f"; QoS on {sorted_count}"
    return Words(text, _pages(pair["name"] for pair in pairs))


def pairs_of_device(device: Device) -> QuerySet[SitePair]:
    """Return the pairs on whose pages a device stands: as gateway, or as a host of one of the sites."""
    is_gateway = Q(gateway_a=device) | Q(gateway_b=device)
    is_gateway |= Q(gateway_a__standby__device=device) | Q(gateway_b__standby__device=device)
    if "wan.host" not in device.roles:
        return SitePair.objects.filter(is_gateway)
    at_site = Q(gateway_a__site=device.site_id) | Q(gateway_b__site=device.site_id)
    return SitePair.objects.filter(is_gateway | at_site)


def _pages(pairs: Iterable[str]) -> dict[str, str]:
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
    specs = [_pair_spec(pair, gateway, Counter()) for gateway in (pair.gateway_a, pair.gateway_b)]
    return next((str(spec["problem"]) for spec in specs if "problem" in spec), "")


def _pair_spec(pair: SitePair, device: Device, counts: Mapping[int, int]) -> dict[str, Any]:
    """Return what one gateway of a pair shall do for it, or in ``problem`` why nobody can say."""
    try:
        return {"number": pair.pk, "name": pair.name, **_pair_work(pair, device, counts)}
    except (InvalidInputError, ImproperlyConfigured) as error:
        return {"number": pair.pk, "name": pair.name, "problem": str(error)}


def _pair_work(pair: SitePair, device: Device, counts: Mapping[int, int]) -> dict[str, Any]:
    links, subnets = list(pair.links.all()), list(pair.subnets.all())
    if not links or not subnets:
        raise InvalidInputError(f"site pair {pair.name}", "needs at least one link and one virtual subnet")
    side = "a" if device.pk == pair.gateway_a_id else "b"
    home, names = mapping_to_json(undrained_home_of(subnets, links)), {row.link.name for row in links}
    chosen, has_ipv6 = pair.riding or {}, bool(of_version(6, (row.prefix for row in subnets)))
    probed = max(counts[pair.gateway_a_id], counts[pair.gateway_b_id])
    return {
        "side": side,
        "links": [_link_spec(link, device, side, has_ipv6=has_ipv6) for link in links],
        "virtual_subnets": [
            {"index": row.index, "prefix": row.prefix, "default": row.is_default} for row in subnets
        ],
        "remote_prefixes": pair.remote_prefixes if side == "a" else [],
        "home": home,
        # A link that was renamed or taken out since the map was made: its subnets are at home until the next map.
        "map": {index: chosen[index] if chosen.get(index) in names else home[index] for index in home},
        "epoch": pair.epoch or 0,
        "probe": {
            "interval_ms": probe_interval_ms(pair.probe_interval_ms, probed),
            "multiplier": pair.probe_multiplier,
            "port": pair.probe_port,
            "key": unseal(pair.probe_key_sealed),
        },
        "hold_down": {"clean_count": CLEAN_COUNT, "base_s": pair.hold_base_s, "max_s": pair.hold_max_s},
        "reroute": True,
        **_classes_spec(pair),
        **internet_spec(pair, side),
        **({"drained": sorted(drained)} if (drained := drained_of(links)) else {}),
        **({"disjoint_paths": True} if pair.has_disjoint_paths else {}),
        **({"name_servers": pair.name_servers} if pair.name_servers and side == "a" else {}),
    }


def _classes_spec(pair: SitePair) -> dict[str, Any]:
    """Return the classes of traffic that wait in queues of their own; nothing while none is switched on."""
    if not pair.traffic_classes:
        return {}
    classes = [each for each in CLASSES if each.name in (*pair.traffic_classes, OTHER)]
    return {
        "classes": [
            {
                "name": each.name,
                "match": [*pair.matches_of(each.name), *each.match],
                "share": each.share,
                "avoids": pair.avoids_of(each.name),
                "copies": pair.call_copies if each.name == VOICE else "never",
            }
            for each in classes
        ]
    }


def interfaces_of(pairs: Iterable[SitePair]) -> Mapping[int, Sequence[Interface]]:
    """Return gateway -> its interfaces to the site, for the pairs with a TCP proxy. At most one query."""
    gateways = {pk for pair in pairs if needs_proxy(pair) for pk in (pair.gateway_a_id, pair.gateway_b_id)}
    found: dict[int, list[Interface]] = defaultdict(list)
    if gateways:
        wan = Link.objects.filter(kind=LinkKind.WAN)
        inner = Interface.objects.exclude(pk__in=wan.values("a")).exclude(pk__in=wan.values("b"))
        for interface in inner.filter(device__in=gateways).order_by("pk"):
            found[interface.device_id].append(interface)
    return found


def proxy_addresses(
    pair: SitePair, prefixes: Iterable[str], interfaces: Mapping[int, Sequence[Interface]]
) -> tuple[list[str], list[str]]:
    """Return between which addresses the gateways of a pair carry TCP.

    Args:
        prefixes: of its virtual subnets.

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
        firsts = [next((ip for ip in known if ip in ip_network(network)), None) for network in networks]
        found.append([str(ip) for ip in firsts if ip is not None])
        if not found[-1]:
            raise InvalidInputError("has_tcp_proxy", f"needs an address of {words}, in the inventory")
    return found[0], found[1]


def proxy_problem(pair: SitePair, interfaces: Mapping[int, Sequence[Interface]]) -> str:
    """Return why the gateways of a row of ``described_pairs`` cannot carry TCP as they shall; empty when they can."""
    if needs_proxy(pair):
        try:
            proxy_addresses(pair, [row.prefix for row in pair.subnets.all()], interfaces)
        except InvalidInputError as error:
            return error.limit
    return ""


def _inner_addresses(gateway_id: int, interfaces: Mapping[int, Sequence[Interface]]) -> list[IPv4Address]:
    return [address.ip for interface in interfaces.get(gateway_id, ()) for address in _ipv4(interface)]


def _proxy_spec(pair: SitePair, side: str, interfaces: Mapping[int, Sequence[Interface]]) -> dict[str, Any]:
    prefixes = [row.prefix for row in pair.subnets.all()]
    branch, headquarters = proxy_addresses(pair, prefixes, interfaces)
    # What the other gateway itself serves is not behind it.
    other_id = pair.gateway_b_id if side == "a" else pair.gateway_a_id
    own = [f"{address}/32" for address in _inner_addresses(other_id, interfaces)]
    hosts = {"a": of_version(4, prefixes), "b": of_version(4, pair.remote_prefixes)}
    return {
        "hosts": hosts[side],
        "peer_hosts": hosts["b" if side == "a" else "a"],
        "addresses": branch if side == "a" else headquarters[:1],
        "peer": headquarters[0] if side == "a" else "",
        "bypass_ports": bypassed_ports(pair.tcp_bypass),
        "bypass_prefixes": proxy_bypass(
            pair, side, own + [item for item in pair.tcp_bypass if not is_port(item)]
        ),
    }


def _link_spec(row: WanLink, device: Device, side: str, *, has_ipv6: bool) -> dict[str, Any]:
    link = row.link
    ends = {link.a.device_id: (link.a, link.b), link.b.device_id: (link.b, link.a)}
    if device.pk not in ends:
        raise InvalidInputError(f"link {link.name}", f"must end at {device.name}")
    near, far = ends[device.pk]
    if link.tunnel_port is not None:
        way = _tunnel_spec(row, side, near, far)
        peer6 = has_ipv6 and f"fe80::{way['peer']}"
    else:
        local, peer = _ends(near, far, 4)
        way = {"interface": near.name, "local": local, "peer": peer}
        peer6 = has_ipv6 and _ends(near, far, 6)[1]
    more = {"idle_s": idle_s_of(link), "upload_bps": link.upload_bps, "peer6": peer6}
    given = {name: value for name, value in more.items() if value}
    return {"name": link.name, "rate_bps": link.capacity_bps, **way, **given}


def _ends(near: Interface, far: Interface, version: int) -> tuple[str, str]:
    """Return an address of each end; where they have several, those of one network belong together."""
    local, peer = _needed(near, version), _needed(far, version)
    together = [(one, other) for one in local for other in peer if other.ip in one.network]
    one, other = together[0] if together else (local[0], peer[0])
    return str(one.ip), str(other.ip)


def _tunnel_spec(row: WanLink, side: str, near: Interface, far: Interface) -> dict[str, Any]:
    """Return one end of a tunnel: over IPv4, unless an end has addresses of IPv6 alone.

    For WireGuard only the headquarters' interface needs an address.
    """
    port = row.link.tunnel_port
    assert port is not None
    own, other = (0, 1) if side == "a" else (1, 0)
    first = TUNNEL_ADDRESSES + 2 * (port - TUNNEL_PORTS[0])
    version = 6 if any(end.addresses and not _ipv4(end) for end in (near, far)) else 4
    if row.link.is_trusted:
        kind, (source, endpoint) = "vx", _ends(near, far, version)
        ends = {"source": source, "endpoint": endpoint, "peer_key": ""}
    else:
        keys = {end.device_id: end.public_key for end in row.tunnel_ends.all()}
        kind, endpoint = "wg", str(_needed(far, version)[0].ip) if side == "a" else ""
        ends = {"endpoint": endpoint, "peer_key": keys.get(far.device_id, "")}
    if near.router:
        ends["router"] = near.router
    return {
        "interface": f"{kind}{port}{side}",
        "local": str(first + own),
        "peer": str(first + other),
        "tunnel": {"underlay": near.name, "port": port, **ends},
    }


def _needed(interface: Interface, version: int) -> list[Address]:
    """Return the interface's addresses of one version, at least one."""
    if found := [address for address in _addresses(interface) if address.version == version]:
        return found
    raise InvalidInputError(f"interface {interface}", f"needs an IPv{version} address in the inventory")


def _addresses(interface: Interface) -> list[Address]:
    return list(map(_address, interface.addresses))


@lru_cache(maxsize=8192)  # a headquarters' spec is computed anew for each change at a branch
def _address(text: str) -> Address:
    return ip_interface(text)


def _ipv4(interface: Interface) -> list[IPv4Interface]:
    return [IPv4Interface(address) for address in of_version(4, interface.addresses)]


def host_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``wan.host``: an address in every virtual subnet of its site; ``None`` without site pairs.

    Where only remote prefixes are, the host needs no address, but accepts the subflows of those that have them.
    Complexity: a constant number of queries; they read the addresses of one site.

    Raises:
        InvalidInputError: the host has no address in any virtual subnet, would get another's, or has no gateway there.
    """
    limits = {"subflow_limit": SUBFLOW_LIMIT, "add_addr_accepted": SUBFLOW_LIMIT}
    at_site = VirtualSubnet.objects.filter(pair__gateway_a__site=device.site_id)
    subnets = {ip_network(row.prefix): row for row in at_site.select_related("pair__gateway_a")}
    if not subnets:
        is_remote = SitePair.objects.filter(gateway_b__site=device.site_id).exists()
        return {"addresses": [], **limits} if is_remote else None
    networks = list(subnets)[:SUBFLOW_LIMIT]
    site: dict[Device, list[Interface]] = {}
    for interface in Interface.objects.filter(device__site=device.site_id).select_related("device"):
        site.setdefault(interface.device, []).append(interface)
    name, own = _host_addresses(device, site.get(device, []), networks)
    _check_free(device, own, site, networks)
    addresses: dict[int, dict[str, Any]] = {}
    for address in own:
        row = subnets[address.network]
        index = row.index if row.index not in addresses else max(addresses) + 1  # of a second site pair
        gateway = _address_in(address.network, row.pair.gateway_a, site.get(row.pair.gateway_a, []))
        addresses[index] = {"index": index, "address": str(address), "gateway": gateway}
    return {"interface": name, "addresses": list(addresses.values()), **limits}


def host_files(device: Device) -> list[SettingsFile]:
    """Return the files that let a host use all links without our agent.

    Raises:
        InvalidInputError: it has no address in a virtual subnet of its site, or that site is in no site pair.
    """
    spec = host_spec(device)
    if spec is None:
        raise InvalidInputError(f"device {device.name}", "must be at a site of a site pair")
    lists = SitePair.objects.filter(gateway_a__site=device.site_id).values_list("name_servers", flat=True)
    return host_settings(spec, list(dict.fromkeys(server for servers in lists for server in servers)))


def host_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``wan.host`` in words. One query."""
    if spec is None:
        return Words("Not configured: its site belongs to no site pair")
    pages = _pages(pairs_of_device(device).values_list("name", flat=True))
    text = f"Host of {len(pages)} site pair{pluralize(pages)}"
    pages["agentless configuration"] = f"/wan/hosts/{device.name}/"
    if not spec["addresses"]:
        return Words(f"{text}, accepts MPTCP subflows from other sites", pages)
    addresses = [one["address"].partition("/")[0] for one in spec["addresses"]]
    count = f"{len(addresses)} address{pluralize(addresses, 'es')}"
    return Words(f"{text}, with {count} for Multipath TCP ({', '.join(addresses)})", pages)


def _host_addresses(
    host: Device, interfaces: Iterable[Interface], networks: Sequence[Network]
) -> tuple[str, list[Address]]:
    """Return the host's interface and its address in each network: everywhere the number that it has in the first."""
    for interface in interfaces:
        for own in sorted(_addresses(interface), key=lambda address: address.version):
            home = next((network for network in networks if own.ip in network), None)
            if home is None:
                continue
            number = int(own.ip) - int(home.network_address)
            if small := [network for network in networks if number >= network.num_addresses - 1]:
                words = f"has host number {number} in {home}, which does not fit in {small[0]}"
                raise InvalidInputError(f"device {host.name}", words)
            return interface.name, [
                ip_interface(f"{network[number]}/{network.prefixlen}") for network in networks
            ]
    words = f"needs an address in one of its site's virtual subnets: {', '.join(map(str, networks))}"
    raise InvalidInputError(f"device {host.name}", words)


def _check_free(
    host: Device,
    own: Iterable[Address],
    site: Mapping[Device, Sequence[Interface]],
    networks: Sequence[Network],
) -> None:
    """Refuse addresses that another device of the site has, or gets in the same way."""
    wanted = {address.ip for address in own}
    for device, interfaces in site.items():
        taken = {address.ip for interface in interfaces for address in _addresses(interface)}
        if "wan.host" in device.roles:
            with contextlib.suppress(InvalidInputError):  # that device's own problem
                taken |= {address.ip for address in _host_addresses(device, interfaces, networks)[1]}
        if device != host and (both := sorted(wanted & taken, key=int)):
            words = (
                f"would get {both[0]}, which conflicts with {device.name}; change the address of one of them"
            )
            raise InvalidInputError(f"device {host.name}", words)


def _address_in(network: Network, gateway: Device, interfaces: Iterable[Interface]) -> str:
    for interface in interfaces:
        for address in _addresses(interface):
            if address.ip in network:
                return str(address.ip)
    raise InvalidInputError(f"device {gateway.name}", f"needs an address in {network}")


def traffic_spec(device: Device) -> dict[str, Any] | None:
    """Return the spec of ``lab.traffic``: hosts of side ``a`` send what they can, the first of side ``b`` receives.

    Raises:
        InvalidInputError: there is nobody to receive, or somebody has no address.
    """
    at_site = Q(gateway_a__site=device.site_id) | Q(gateway_b__site=device.site_id)
    pair = SitePair.objects.filter(at_site).select_related("gateway_b").first()
    if pair is None:
        return None
    receivers = Device.objects.filter(site=pair.gateway_b.site_id, roles__contains=["lab.traffic"])
    receiver = receivers.first()
    if receiver is None:
        raise InvalidInputError(
            "lab.traffic", f"needs a receiver: a device of {pair.gateway_b.site} with this role"
        )
    address = _first_ip(receiver)
    flows = [
        {
            "name": name,
            "kind": kind,
            "protocol": protocol,
            "address": address,
            "port": port,
            **more,
        }
        for name, kind, protocol, port, more in TRAFFIC
    ]
    pace = {} if is_traffic_heavy("lab.traffic") else {"is_trickle": True}
    if device == receiver:
        return {"flows": [{**flow, "part": "receiver"} for flow in flows], **pace}
    if device.site_id == receiver.site_id:
        return None
    is_aware = "wan.host" in device.roles
    if pace:
        flows = [{**flow, **TRICKLE[flow["name"]]} for flow in flows]
    sender = {"part": "sender", "local_address": _first_ip(device)}
    own = [{**flow, **sender} for flow in flows if (flow["protocol"] == "mptcp") == is_aware]
    return {"flows": own, **pace}


def traffic_words(device: Device, spec: Spec | None) -> Words:
    """Return the spec of ``lab.traffic`` in words."""
    if spec is None:
        return Words("Idle: its site has no demo traffic")
    flows = spec["flows"]
    verb = "Receives" if any(flow["part"] == "receiver" for flow in flows) else "Sends"
    names = ", ".join(flow["name"] for flow in flows)
    return Words(f"{verb} {len(flows)} flow{pluralize(flows)} of demo traffic: {names}")


def _first_ip(device: Device) -> str:
    addresses = [address for interface in device.interfaces.all() for address in _ipv4(interface)]
    if not addresses:
        raise InvalidInputError(f"device {device.name}", "needs an IPv4 address in the inventory")
    return str(addresses[0].ip)
