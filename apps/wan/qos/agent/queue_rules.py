"""The nftables rules that select each packet's queue, and redirect the traffic of shared uplinks to their IFB devices.

Tunnel traffic is queued unencrypted, where its class can be seen, so the encrypted packets bypass the queues. So do
probes and link protocols, whose loss would look like a failure, and a small rate to and from the portal, so that
no bandwidth setting can cut a site off from it.
"""

import socket
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from apps.wan.formats.direct_spec import DIRECT_INTERFACE, DIRECT_PORT, DIRECT_PROBE_PORT, PROBE_NETWORK
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.nft import matches_of, place_of, reservation_matches
from apps.wan.shared.agent.queue_layout import Lane, LinkLane, class_id
from apps.wan.shared.engine.addresses import version_of
from nfvportal.datapath.linux.icmp import HAS_MAGIC
from nfvportal.datapath.linux.nftables import FAMILIES, chain, listed, quoted
from nfvportal.datapath.linux.numbers import CLASS_QUEUEING, QUEUE_EGRESS, QUEUE_INGRESS

TABLE: Final = "nfvportal_wan_classes"
# Limited, because hosts may use the portal's address too. What exceeds this is queued.
_PORTAL_RATE: Final = "limit rate 32 kbytes/second"
Servers = Collection[tuple[str, int]]
_IS_MEASUREMENT: Final = f"icmp type {{ echo-request, echo-reply }} {HAS_MAGIC}"
_LINK_PROTOCOLS: Final = (
    "meta protocol != { ip, ip6 }",
    "meta l4proto { 2, 112 }",  # IGMP and VRRP
    "icmpv6 type { 130-136, 143 }",  # MLD and ND
    "udp dport { 67, 68, 546, 547 }",  # DHCP
)


def rules_text(
    lanes: Sequence[Lane], pairs: Collection[PairSpec], portal: Servers = (), direct: str = ""
) -> str:
    """Return the tables for all lanes of a gateway. Direct tunnels share the queues of the uplink ``direct``."""
    sending = [lane for lane in lanes if not lane.is_download]
    lines = [line for version in FAMILIES for line in _classification(sending, version, portal, direct)]
    if shared := [lane for lane in lanes if lane.uplink]:
        present = {name for _, name in socket.if_nameindex()}
        chains = (
            text
            for lane in shared
            for name, text in _redirections(lane, pairs, portal, direct)
            if name in present
        )
        lines += [f"table netdev {TABLE} {{", *chains, "}"]
    return "\n".join(lines)


def _portal_bypass(portal: Servers, ends: str, versions: Collection[int] = FAMILIES) -> list[str]:
    """Return the rules for packets from (``s``) or to (``d``) the portal."""
    return [
        f"{FAMILIES[version_of(address)]} {end}addr {address} tcp {end}port {port} {_PORTAL_RATE} accept"
        for address, port in portal
        for end in ends
        if version_of(address) in versions
    ]


def _classification(lanes: Sequence[Lane], version: int, portal: Servers, direct: str) -> Iterator[str]:
    """Yield the table for packets that leave. Site pairs with the same classes share their rules."""
    linked = [lane for lane in lanes if isinstance(lane, LinkLane)]
    tunnelled = [lane for lane in linked if lane.line.peer_of(version)]
    lanes = [
        lane for lane in lanes if lane.uplink or (isinstance(lane, LinkLane) and lane.line.peer_of(version))
    ]
    if not lanes:
        return
    numbers = {classes: at for at, classes in enumerate(dict.fromkeys(lane.classes for lane in lanes))}
    yield f"table {FAMILIES[version]} {TABLE} {{"
    for classes, number in numbers.items():
        names = [f"{number}_{at}" for at in range(len(classes))]
        for at, name in enumerate(names):
            rules = [
                f"oifname {_exits(lane.uplink.name, direct)} meta priority set {class_id(lane.class_number(at))}"
                for lane in lanes
                if lane.uplink and lane.classes == classes
            ]
            if queues := ", ".join(
                f"{place_of(lane.line, version)} : {class_id(lane.class_number(at))}"
                for lane in tunnelled
                if lane.classes == classes
            ):
                yield f"map queues_{name} {{\ntype ifname . ipv{version}_addr : classid\nelements = {{ {queues} }}\n}}"
                rules.append(f"meta priority set oifname . rt nexthop map @queues_{name}")
            yield chain(f"class_{name}", "", *rules)
        named = list(zip(classes, names, strict=True))
        yield chain(
            f"sort_{number}",
            "",
            *_portal_bypass(portal, "sd", [version]),
            *(
                f"{match} goto class_{name}"
                for each, name in named
                for match in matches_of(each.match, version)
            ),
            *(f"goto class_{name}" for each, name in named if not each.match),
        )
    places = ", ".join(
        f"{place_of(lane.line, version)} : goto sort_{numbers[lane.classes]}" for lane in tunnelled
    )
    ports = ", ".join(sorted({str(lane.pair.probe_port) for lane in linked}))
    yield chain(
        "leave",
        CLASS_QUEUEING,
        *(
            f"oifname {_exits(lane.uplink.name, direct)} goto sort_{numbers[lane.classes]}"
            for lane in lanes
            if lane.uplink
        ),
        ports and f"{FAMILIES[version]} dscp cs6 udp dport {{ {ports} }} accept",
        places and f"oifname . rt nexthop vmap {{ {places} }}",
    )
    yield "}"


def _exits(uplink: str, direct: str) -> str:
    return quoted([uplink, DIRECT_INTERFACE]) if uplink == direct else f'"{uplink}"'


def _redirections(
    lane: Lane, pairs: Collection[PairSpec], portal: Servers, direct: str
) -> Iterator[tuple[str, str]]:
    """Yield interface and chain for the uplink of a lane, and for its tunnel."""
    assert lane.uplink
    hook, redirect = QUEUE_INGRESS if lane.is_download else QUEUE_EGRESS, f'fwd to "{lane.device}"'
    queueing = [redirect]
    if lane.is_download:
        classes = (
            f"{match} meta priority set {queue} {redirect}" for match, queue in _download_classes(lane)
        )
        queueing = [*_portal_bypass(portal, "s"), *classes]
    if isinstance(lane, LinkLane):
        inside = [f"ip dscp cs6 udp dport {lane.pair.probe_port} accept"]
        inside += [f"{_IS_MEASUREMENT} accept", *_reserved(lane, redirect)] if lane.is_download else []
        name = lane.line.interface
        yield name, chain(f"{lane.device}_tunnel", hook.on(name), *inside, *queueing)
    encrypted = list(_encrypted(lane.uplink.name, pairs, is_download=lane.is_download))
    if lane.uplink.name == direct:
        probes = f"ip daddr {PROBE_NETWORK} udp dport {DIRECT_PROBE_PORT} accept"
        yield DIRECT_INTERFACE, chain(f"{lane.device}_direct", hook.on(DIRECT_INTERFACE), probes, *queueing)
        encrypted.append(f"udp {'d' if lane.is_download else 's'}port {DIRECT_PORT}")
    outside = [f"{each} accept" for each in (*encrypted, *_LINK_PROTOCOLS, _IS_MEASUREMENT)]
    yield lane.uplink.name, chain(f"{lane.device}_uplink", hook.on(lane.uplink.name), *outside, *queueing)


def _reserved(lane: Lane, redirect: str) -> Iterator[str]:
    """Yield the rules that queue the downloads of reservations."""
    for each in (each for each in lane.reservations if lane.line.name in each.links):
        matches = (one for version in FAMILIES for one in reservation_matches(each, "b", version))
        for match in dict.fromkeys(matches):
            yield f"{match} meta priority set {class_id(lane.reserved(each.slot))} {redirect}"


def _download_classes(lane: Lane) -> Iterator[tuple[str, str]]:
    """Yield each match with its class ID. Break-out has not been translated yet, so LAN prefixes do not match it."""
    for at, each in sorted(enumerate(lane.classes), key=lambda item: not item[1].match):
        matches = dict.fromkeys(one for version in FAMILIES for one in matches_of(each.match, version))
        for match in matches if each.match else ("",):
            yield match, class_id(lane.class_number(at))


def _encrypted(uplink: str, pairs: Collection[PairSpec], *, is_download: bool) -> Iterator[str]:
    """Yield matches for the outer packets of the tunnels on an uplink. A headquarters may have thousands."""
    far, near = ("s", "d") if is_download else ("d", "s")
    tunnels = [
        link.tunnel for pair in pairs for link in pair.links if link.tunnel and link.tunnel.underlay == uplink
    ]
    for tunnel in (each for each in tunnels if each.endpoint):
        end = "d" if tunnel.source else far  # VXLAN varies its source port
        yield f"{FAMILIES[version_of(tunnel.endpoint)]} {far}addr {tunnel.endpoint} udp {end}port {tunnel.port}"
    if ports := [str(each.port) for each in tunnels if not each.endpoint]:
        yield f"udp {near}port {listed(ports)}"
