"""The spec of the role ``wan.gateway``, checked pair by pair and field by field.

A gateway carries any number of site pairs: ``{"pairs": [{"number": 12, "name": "b1-hq", "side": "a", ...}]}``. What is
wrong with one pair is said of this pair and concerns no other. Portals of before sent one pair, without ``pairs``,
number and name; agents find it on their disk after an update.
"""

import contextlib
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network
from typing import Any, Final, Literal

from apps.wan.engine.addresses import EVERYWHERE, of_version, parse_shared, version_of
from apps.wan.engine.detector import DetectorConfig
from apps.wan.engine.internet_policy import InternetPolicy, parse_policy
from apps.wan.engine.map_planner import LinkWeight
from apps.wan.engine.reservation_spec import ReservationSpec, parse_released, parse_reservations
from apps.wan.engine.traffic_classes import COPIES, Match, parse_match
from nfvportal.lib.checks import choice_of, flag_of, list_of, number_of, object_of, whole_of
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.probe_codec import KEY_BYTES, MAX_LINKS

MAX_PAIRS: Final = 1024
MAX_SUBNETS: Final = 64
MAX_LISTED: Final = 256
MAX_LEARNED: Final = 1000
MAX_ROUTED: Final = 100_000
MAX_CLASSES: Final = 8
MAX_PAIR_NUMBER: Final = 65_535
WIREGUARD_KEY: Final = re.compile("[A-Za-z0-9+/]{43}=")
# As the line between the two others of a PEM file.
STANDBY_KEY: Final = re.compile("[A-Za-z0-9+/]{59}=|")
MAX_DRILL_S: Final = 600
MAX_NAME_SERVERS: Final = 6
EITHER: Final = (4, 6)
UNNUMBERED: Final = 0
"""The number of the one pair in a spec of before."""


@dataclass(frozen=True, slots=True)
class Tunnel:
    """The tunnel of a link whose way does not know the sites' prefixes.

    Args:
        underlay: interface that carries it.
        port: UDP port of the headquarters.
        endpoint: address of the headquarters; empty there. With VXLAN each end has the other's.
        peer_key: public key of the other end; empty until it has told it.
        source: our own address, for VXLAN; empty: the tunnel is WireGuard's.
        endpoint_name: DNS name of the headquarters, whose address replaces ``endpoint`` once it is resolved.
        router: the provider's router on the underlay, if the inventory has one.
    """

    underlay: str
    port: int
    endpoint: str
    peer_key: str
    source: str = ""
    endpoint_name: str = ""
    router: str = ""


@dataclass(frozen=True, slots=True)
class GatewayLink:
    """One WAN link of this gateway. A new key of its tunnel's peer is no reason to judge the link anew.

    ``idle_s`` is how seldom a metered link is probed while it is idle; 0: it is not metered. ``peer6`` is the peer's
    address for traffic of IPv6. ``upload_bps`` is the rate from the branch; 0: the same as to it.
    """

    name: str
    interface: str
    local: str
    peer: str
    rate_bps: int
    idle_s: float = 0.0
    tunnel: Tunnel | None = field(default=None, compare=False)
    peer6: str = ""
    upload_bps: int = 0

    @property
    def has_ethernet(self) -> bool:
        """Whether its interface carries frames; that of WireGuard carries bare packets."""
        return self.tunnel is None or bool(self.tunnel.source)

    def peer_of(self, version: int) -> str:
        """Return where packets of a version of IP are sent to; empty: it carries none."""
        return self.peer6 if version == 6 else self.peer

    def rate_from(self, side: str) -> int:
        """Return the bit/s that one side can send."""
        return (side == "a" and self.upload_bps) or self.rate_bps


@dataclass(frozen=True, slots=True)
class Drill:
    """A link that delivers nothing until ``until_s`` on this device's wall clock, for ``duration_s`` at most."""

    link: str
    until_s: float
    duration_s: float


@dataclass(frozen=True, slots=True)
class StandbySpec:
    """This gateway's part where a site has two.

    Args:
        number: of their virtual router, 1..255.
        addresses: (interface, address with length) that the one at work holds; they talk over the first interface.
        is_first: whether the site had this one before.
        peer_key: public key of the other one; empty until it has told it.
    """

    number: int
    addresses: tuple[tuple[str, str], ...]
    is_first: bool
    peer_key: str


@dataclass(frozen=True, slots=True)
class Proxy:
    """TCP of hosts without Multipath TCP, carried over all links.

    Args:
        addresses: of this gateway: at side ``a`` one in each virtual subnet, at side ``b`` the one that is called.
        hosts: prefixes of this site whose connections are carried.
        peer_hosts: those of the other site: the peer may speak for nobody else.
        peer: what side ``a`` calls; empty at side ``b``.
        bypass_ports: of servers whose connections are left alone.
        bypass_prefixes: likewise.
    """

    addresses: tuple[str, ...]
    hosts: tuple[str, ...]
    peer_hosts: tuple[str, ...]
    peer: str = ""
    bypass_ports: tuple[int, ...] = ()
    bypass_prefixes: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class QueuedClass:
    """A kind of traffic with a queue of its own on every link.

    Args:
        match: how its packets are known; empty: all that no other class takes.
        share: of a link's rate that it gets at least.
        avoids: links that it uses only while nothing else works.
        copies: when its datagrams travel on a second link, too: while theirs is doubtful, always, or never.
    """

    name: str
    match: tuple[Match, ...]
    share: float
    avoids: tuple[str, ...] = ()
    copies: str = "never"


@dataclass(frozen=True, slots=True)
class PairSpec:
    """What a gateway should do for one site pair.

    Args:
        number: tells its kernel entries from those of other pairs.
        side: ``a``: virtual subnets are here, traffic is sorted by source prefix; ``b``: they are at the peer, traffic
            is sorted by destination prefix.
        subnets: index -> prefix of the virtual subnet.
        single_path: indices of those whose hosts may know no Multipath TCP.
        remote_prefixes: what lies behind the peer, for side ``a``.
        home: index -> link it belongs on.
        advice: index -> link the portal chose; counts while the home link is down.
        epoch: number of the portal's map.
        is_rerouting: ``False`` only watches (for comparison).
        is_replaying: whether what was under way on a failing link is sent again.
        proxy: how TCP of hosts without Multipath TCP is carried; ``None``: as it comes, over one link.
        classes: kinds of traffic that wait in queues of their own, most urgent first; empty: nothing is sorted.
        name_servers: what hosts of side ``a`` are told along with their addresses; empty: they get none from us.
        has_twin_peer: whether the other site has two gateways.
        internet: how the branch reaches the Internet; ``None``: unmanaged.
        lan_prefixes: networks behind the branch's LAN routers; see ``prefixes_of``.
        drained: links that carry traffic only while no other link can.
        has_disjoint_paths: whether the subflows of an MPTCP connection are spread over the links.
        released: numbers of former reservations, whose removal the portal awaits.
    """

    number: int
    name: str
    side: Literal["a", "b"]
    links: tuple[GatewayLink, ...]
    subnets: Mapping[int, str]
    single_path: frozenset[int]
    remote_prefixes: tuple[str, ...]
    home: Mapping[int, str]
    advice: Mapping[int, str]
    epoch: int
    detector: DetectorConfig
    probe_port: int
    probe_key: bytes
    is_rerouting: bool
    is_replaying: bool
    proxy: Proxy | None = None
    classes: tuple[QueuedClass, ...] = ()
    name_servers: tuple[str, ...] = ()
    drill: Drill | None = None
    internet: InternetPolicy | None = None
    has_twin_peer: bool = False
    lan_prefixes: tuple[str, ...] = ()
    drained: frozenset[str] = frozenset()
    has_disjoint_paths: bool = False
    reservations: tuple[ReservationSpec, ...] = ()
    released: tuple[int, ...] = ()

    @property
    def weights(self) -> tuple[LinkWeight, ...]:
        """Return the links weighted by their rate."""
        return tuple(LinkWeight(link.name, link.rate_bps) for link in self.links)

    def prefixes_of(self, index: int) -> tuple[str, ...]:
        """Return a virtual subnet's prefix and, for the default subnet of an IP version, the LAN prefixes."""
        own = self.subnets[index]
        if not self.lan_prefixes:
            return (own,)
        alike = {other for other, prefix in self.subnets.items() if version_of(prefix) == version_of(own)}
        is_default = index == min(alike & self.single_path or alike)
        return (own, *of_version(version_of(own), self.lan_prefixes)) if is_default else (own,)


@dataclass(frozen=True, slots=True)
class AskedPair:
    """One entry of a gateway's spec. Without ``spec``, what the gateway does for the pair stays as it is.

    Args:
        problem: why the portal cannot describe the pair.
        error: which limit its description breaks.
        said: the description from which ``spec`` was read.
    """

    number: int
    name: str
    spec: PairSpec | None = None
    problem: str = ""
    error: InvalidInputError | None = None
    said: str = field(default="", compare=False, repr=False)


def parse_gateway_spec(spec: Mapping[str, Any], before: Iterable[AskedPair] = ()) -> tuple[AskedPair, ...]:
    """Return what is asked for each pair; a pair that breaks a limit says so itself.

    Args:
        before: what was asked last time. Pairs that are described as then are not read again, and keep their ``spec``.

    Raises:
        InvalidInputError: ``pairs`` is no list, or too long.
    """
    known = {item.said: item.spec for item in before if item.spec}
    if "pairs" not in spec:
        return (_asked(UNNUMBERED, "", spec, set(), known),)
    asked = []
    taken: set[object] = set()
    for at, item in enumerate(list_of("pairs", spec.get("pairs"), 0, MAX_PAIRS)):
        field = f"pairs[{at}]"
        try:
            number = whole_of(f"{field}.number", object_of(field, item).get("number"), 1, MAX_PAIR_NUMBER)
            name = _text(item, "name", field, 64)
            _take(taken, number, f"{field}.number")
        except InvalidInputError as error:
            asked.append(AskedPair(-1 - at, field, error=error))  # nothing of ours has such a number
            continue
        asked.append(_asked(number, name, item, taken, known))
    return tuple(asked)


def _asked(
    number: int, name: str, item: Mapping[str, Any], taken: set[object], known: Mapping[str, PairSpec]
) -> AskedPair:
    if item.get("problem"):
        return AskedPair(number, name, problem=str(item["problem"])[:500])
    said = repr(item)
    try:
        pair = known.get(said) or parse_pair_spec(item, number, name)
        for at, link in enumerate(pair.links):
            _take(taken, (link.local, link.peer, pair.probe_port), f"links[{at}].peer")
        for at, prefix in enumerate(pair.subnets.values()):
            if pair.side == "b":
                _take(taken, prefix, f"virtual_subnets[{at}].prefix")
    except InvalidInputError as error:
        return AskedPair(number, name, error=error)
    return AskedPair(number, name, pair, said=said)


def _take(taken: set[object], value: object, field: str) -> None:
    """Refuse what only one pair can have: two would undo each other's work for ever."""
    if value in taken:
        raise InvalidInputError(field, "must differ from that of the gateway's other site pairs")
    taken.add(value)


def parse_pair_spec(spec: Mapping[str, Any], number: int = UNNUMBERED, name: str = "") -> PairSpec:
    """Return the checked spec of one pair.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    links = tuple(
        _link(item, f"links[{index}]")
        for index, item in enumerate(list_of("links", spec.get("links"), 1, MAX_LINKS))
    )
    names = {link.name for link in links}
    if len(names) != len(links):
        raise InvalidInputError("links", "must have different names")
    described = list_of("virtual_subnets", spec.get("virtual_subnets"), 1, MAX_SUBNETS)
    subnets = _subnets(described)
    side = spec.get("side")
    if side not in ("a", "b"):
        raise InvalidInputError("side", "must be a or b")
    advice = _map(spec, "map", subnets.keys(), names)
    probe = object_of("probe", spec.get("probe"))
    internet = parse_policy(spec["internet"]) if "internet" in spec else None
    return PairSpec(
        internet=internet,
        number=number,
        name=name,
        side="a" if side == "a" else "b",
        links=links,
        subnets=subnets,
        # Portals that do not say which are the default ones may have such hosts in all.
        single_path=frozenset(
            item["index"]
            for at, item in enumerate(described)
            if flag_of(f"virtual_subnets[{at}].default", item.get("default", True))
        ),
        remote_prefixes=parse_prefixes("remote_prefixes", spec.get("remote_prefixes"), MAX_LISTED)
        + parse_prefixes("more_remote_prefixes", spec.get("more_remote_prefixes", []), MAX_ROUTED)
        + ((EVERYWHERE[4],) if internet and internet.adds_default_route else ()),
        lan_prefixes=parse_prefixes("lan_prefixes", spec.get("lan_prefixes", []), MAX_LEARNED),
        home=_map(spec, "home", subnets.keys(), names) if "home" in spec else advice,
        advice=advice,
        epoch=whole_of("epoch", spec.get("epoch"), 0, 2**31),
        detector=_detector(
            probe, object_of("hold_down", spec.get("hold_down")) if "hold_down" in spec else {}
        ),
        probe_port=whole_of("probe.port", probe.get("port"), 1, 65535),
        probe_key=_key(probe.get("key")),
        is_rerouting=flag_of("reroute", spec.get("reroute", True)),
        is_replaying=flag_of("replay", spec.get("replay", True)),
        proxy=_proxy(object_of("proxy", spec["proxy"]), side) if "proxy" in spec else None,
        classes=tuple(
            _class(item, f"classes[{at}]")
            for at, item in enumerate(list_of("classes", spec.get("classes", []), 0, MAX_CLASSES))
        ),
        name_servers=_name_servers(spec.get("name_servers", [])),
        drill=_drill(object_of("drill", spec["drill"]), names) if "drill" in spec else None,
        has_twin_peer=flag_of("twin_peer", spec.get("twin_peer", False)),
        drained=frozenset(
            choice_of(f"drained[{at}]", item, sorted(names))
            for at, item in enumerate(list_of("drained", spec.get("drained", []), 0, MAX_LINKS))
        ),
        has_disjoint_paths=flag_of("disjoint_paths", spec.get("disjoint_paths", False)),
        reservations=parse_reservations(spec.get("reservations", []), names),
        released=parse_released(spec.get("released", [])),
    )


def parse_standby_spec(value: object) -> StandbySpec:
    """Return the checked ``twin`` of a gateway's spec.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    item = object_of("twin", value)
    if not STANDBY_KEY.fullmatch(key := str(item.get("peer_key"))):
        raise InvalidInputError("twin.peer_key", "must be a public key of X25519, or empty")
    return StandbySpec(
        number=whole_of("twin.number", item.get("number"), 1, 255),
        addresses=parse_shared("twin.addresses", item.get("addresses")),
        is_first=flag_of("twin.is_first", item.get("is_first")),
        peer_key=key,
    )


def parse_prefixes(field: str, value: object, most: int) -> tuple[str, ...]:
    """Return a checked list of IPv4 and IPv6 prefixes.

    Raises:
        InvalidInputError: naming the item.
    """
    items = enumerate(list_of(field, value, 0, most))
    return tuple(_prefix({"prefix": item}, "prefix", f"{field}[{at}]", EITHER) for at, item in items)


def _name_servers(value: object) -> tuple[str, ...]:
    items = enumerate(list_of("name_servers", value, 0, MAX_NAME_SERVERS))
    return tuple(_address({"address": item}, "address", f"name_servers[{at}]", EITHER) for at, item in items)


def _drill(item: Mapping[str, Any], links: set[str]) -> Drill:
    return Drill(
        link=choice_of("drill.link", item.get("link"), sorted(links)),
        until_s=number_of("drill.until_s", item.get("until_s"), 0, 2**33),
        duration_s=number_of("drill.duration_s", item.get("duration_s"), 1, MAX_DRILL_S),
    )


def _subnets(items: list[Any]) -> dict[int, str]:
    subnets: dict[int, str] = {}
    for at, item in enumerate(items):
        field = f"virtual_subnets[{at}]"
        index = whole_of(f"{field}.index", object_of(field, item).get("index"), 1, 255)
        if index in subnets:
            raise InvalidInputError(f"{field}.index", "must differ from the other subnets")
        subnets[index] = _prefix(item, "prefix", field, EITHER)
    return subnets


def _detector(probe: Mapping[str, Any], hold: Mapping[str, Any]) -> DetectorConfig:
    default = DetectorConfig()
    base_s = _number(hold, "base_s", "hold_down", 0.0, 600.0, default.hold_base_s)
    return DetectorConfig(
        interval_ms=_number(probe, "interval_ms", "probe", 1.0, 1000.0, default.interval_ms),
        multiplier=int(_number(probe, "multiplier", "probe", 2, 50, default.multiplier)),
        clean_count=int(_number(hold, "clean_count", "hold_down", 1, 10_000, default.clean_count)),
        hold_base_s=base_s,
        hold_max_s=max(base_s, _number(hold, "max_s", "hold_down", 0.0, 3600.0, default.hold_max_s)),
    )


def _link(value: object, path: str) -> GatewayLink:
    item = object_of(path, value)
    return GatewayLink(
        name=_text(item, "name", path, 64),
        interface=_text(item, "interface", path, 15),
        local=_address(item, "local", path),
        peer=_address(item, "peer", path),
        rate_bps=whole_of(f"{path}.rate_bps", item.get("rate_bps"), 1, 10**13),
        idle_s=_number(item, "idle_s", path, 0.0, 60.0, 0.0),
        tunnel=_tunnel(object_of(f"{path}.tunnel", item["tunnel"]), f"{path}.tunnel")
        if "tunnel" in item
        else None,
        peer6=_address(item, "peer6", path, (6,)) if "peer6" in item else "",
        upload_bps=whole_of(f"{path}.upload_bps", item.get("upload_bps", 0), 0, 10**13),
    )


def _tunnel(item: Mapping[str, Any], path: str) -> Tunnel:
    key = str(item.get("peer_key"))
    if key and not WIREGUARD_KEY.fullmatch(key):
        raise InvalidInputError(f"{path}.peer_key", "must be a public key of WireGuard, or empty")
    return Tunnel(
        underlay=_text(item, "underlay", path, 15),
        port=whole_of(f"{path}.port", item.get("port"), 10_000, 65_535),
        endpoint=_address(item, "endpoint", path, EITHER) if item.get("endpoint") else "",
        endpoint_name=_text(item, "endpoint_name", path, 253) if "endpoint_name" in item else "",
        source=_address(item, "source", path, EITHER) if item.get("source") else "",
        router=_address(item, "router", path, EITHER) if item.get("router") else "",
        peer_key=key,
    )


def _proxy(item: Mapping[str, Any], side: str) -> Proxy:
    addresses = list_of("proxy.addresses", item.get("addresses"), 1, MAX_SUBNETS)
    ports = list_of("proxy.bypass_ports", item.get("bypass_ports", []), 0, MAX_LISTED)

    def prefixes_of(name: str, least: int) -> tuple[str, ...]:
        prefixes = list_of(f"proxy.{name}", item.get(name, []), least, MAX_LISTED)
        return tuple(
            _prefix({"prefix": prefix}, "prefix", f"proxy.{name}[{at}]") for at, prefix in enumerate(prefixes)
        )

    return Proxy(
        addresses=tuple(
            _address({"address": value}, "address", f"proxy.addresses[{at}]")
            for at, value in enumerate(addresses)
        ),
        hosts=prefixes_of("hosts", 1),
        peer_hosts=prefixes_of("peer_hosts", 1),
        peer=_address(item, "peer", "proxy") if side == "a" else "",
        bypass_ports=tuple(
            whole_of(f"proxy.bypass_ports[{at}]", port, 1, 65_535) for at, port in enumerate(ports)
        ),
        bypass_prefixes=prefixes_of("bypass_prefixes", 0),
    )


def _class(value: object, path: str) -> QueuedClass:
    item = object_of(path, value)
    return QueuedClass(
        name=_text(item, "name", path, 64),
        match=tuple(
            parse_match(f"{path}.match[{index}]", text)
            for index, text in enumerate(list_of(f"{path}.match", item.get("match", []), 0, MAX_LISTED))
        ),
        share=number_of(f"{path}.share", item.get("share"), 0.01, 1.0),
        avoids=tuple(
            _text({"link": name}, "link", f"{path}.avoids[{index}]", 64)
            for index, name in enumerate(list_of(f"{path}.avoids", item.get("avoids", []), 0, MAX_LINKS))
        ),
        copies=choice_of(f"{path}.copies", item.get("copies", "never"), COPIES),
    )


def _text(item: Mapping[str, Any], name: str, field: str, limit: int) -> str:
    value = item.get(name)
    if (
        not isinstance(value, str)
        or not 1 <= len(value) <= limit
        or not value.isprintable()
        or any(c in " /" for c in value)
    ):
        raise InvalidInputError(
            f"{field}.{name}", f"must be text of 1 to {limit} printable characters without spaces and /"
        )
    return value


def _number(item: Mapping[str, Any], name: str, field: str, low: float, high: float, default: float) -> float:
    return number_of(f"{field}.{name}", item.get(name, default), low, high)


def _address(item: Mapping[str, Any], name: str, field: str, versions: tuple[int, ...] = (4,)) -> str:
    with contextlib.suppress(ValueError):
        address = ip_address(str(item.get(name)))  # else a number would pass as an address
        if address.version in versions and "%" not in str(address):
            return str(address)
    words = {4: "an IPv4 address like 192.0.2.1", 6: "an IPv6 address like 2001:db8::1"}
    raise InvalidInputError(f"{field}.{name}", f"must be {' or '.join(words[each] for each in versions)}")


def _prefix(item: Mapping[str, Any], name: str, field: str, versions: tuple[int, ...] = (4,)) -> str:
    with contextlib.suppress(ValueError):
        network = ip_network(str(item.get(name)))
        if network.version in versions and "%" not in str(network):
            return str(network)
    words = {4: "an IPv4 prefix like 10.1.1.0/24", 6: "an IPv6 prefix like 2001:db8:1::/64"}
    raise InvalidInputError(f"{field}.{name}", f"must be {' or '.join(words[each] for each in versions)}")


def _map(spec: Mapping[str, Any], name: str, indices: Any, links: set[str]) -> dict[int, str]:
    mapping: dict[int, str] = {}
    for key, link in object_of(name, spec.get(name)).items():
        if str(key) not in {str(index) for index in indices}:
            raise InvalidInputError(f"{name}.{key}", "must be the index of a virtual subnet")
        if not isinstance(link, str) or link not in links:
            raise InvalidInputError(f"{name}.{key}", f"must be one of {', '.join(sorted(links))}")
        mapping[int(key)] = link
    return mapping


def _key(value: object) -> bytes:
    try:
        key = bytes.fromhex(value) if isinstance(value, str) else b""
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise InvalidInputError("probe.key", f"must be {KEY_BYTES} bytes in hexadecimal")
    return key
