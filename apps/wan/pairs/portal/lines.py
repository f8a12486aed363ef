"""Tunnels to each line of a headquarters that has several uplinks."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from ipaddress import ip_interface
from itertools import count, product
from typing import Final

from django.db.models import Count, Exists, OuterRef, Q

from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.pairs.portal.mapping import end_at
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.routing.portal.models import GatewayRouting
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.uplinks.portal.models import PROVIDER_FIELDS, Uplink
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.section import Data, Edit
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.inventory.tunnel_ports import TunnelPorts

MAX_GATEWAYS_OFFERED: Final = 200


def reachable_lines(hub: Device) -> list[Interface]:
    """Return the uplinks of a gateway at which branches can reach it, the best first.

    Behind NAT, that takes a public address of its own.
    """
    routing = GatewayRouting.objects.filter(gateway=hub).first()
    named = {item.partition("=")[0] for item in routing.public_addresses if "=" in item} if routing else set()
    uplinks = sorted(
        hub.uplinks.select_related("interface__device"), key=lambda each: each.monthly_gb is not None
    )
    ends = [each.interface for each in uplinks if each.interface.addresses]
    return [end for end in ends if end.name in named or not is_private(end)]


def endpoints_of(hubs: Sequence[Device]) -> list[Interface]:
    """Return the interfaces of some gateways at which a tunnel could end, the most likely ones first."""
    ends = Interface.objects.filter(device__in=hubs).exclude(addresses=[]).select_related("device", "uplink")
    order = {hub.pk: at for at, hub in enumerate(hubs)}

    def rank(end: Interface) -> tuple[int, bool, bool, int]:
        uplink = getattr(end, "uplink", None)
        return order[end.device_id], uplink is None, is_private(end), -uplink.capacity_bps if uplink else 0

    return sorted(ends, key=rank)


def is_private(end: Interface) -> bool:
    """Whether an interface has no address that the Internet reaches."""
    return all(containing(str(ip_interface(each).ip), PRIVATE) for each in end.addresses)


def other_lines(end: Interface) -> list[Interface]:
    """Return the further lines to which a tunnel to an uplink of a headquarters gets spares."""
    is_uplink = Uplink.objects.filter(interface=end).exists()
    return [each for each in reachable_lines(end.device) if each != end] if is_uplink else []


def spares_of(link: Link, lines: Iterable[Interface], ports: TunnelPorts) -> list[Link]:
    """Return an unsaved link to each of some further lines of a headquarters. ``link`` begins at the branch."""
    values = {name: getattr(link, name) for name in ("kind", "a", *PROVIDER_FIELDS)}
    return [
        Link(
            name=f"{link.name[:48]}-{line.name}".lower(),
            b=line,
            tunnel_port=ports.take(link.a.device, line.device),
            **values,
        )
        for line in lines
    ]


class TunnelEdits:
    """Collects the edits that add tunnels: first the links, each with a free name, then their places in site pairs."""

    def __init__(self) -> None:
        self.edits: list[Edit] = []
        self._names: set[str] = set()

    def add(self, stem: str, near: str, far: Interface, values: Data) -> str:
        """Add a link from ``device:port``, and return its name. Without ``tunnel_port``, it gets a tunnel."""
        stem = stem[:60].lower()
        names = (stem + f"-{number}" * (number > 1) for number in count(1))
        name = next(
            each for each in names if each not in self._names and not Link.objects.filter(name=each).exists()
        )
        self._names.add(name)
        link = {"name": name, "kind": "wan", "a": near, "b": str(far), "tunnel_port": "auto"}
        self.edits.append(Edit("links", None, link | values))
        return name

    def add_to_lines(self, gateway: Device, port: str, lines: Iterable[Interface], values: Data) -> list[str]:
        """Add a tunnel from an uplink to each of some lines, the best first."""
        stem = f"{gateway.site.name[:32]}-{port}"
        return [
            self.add(f"{stem}-{line.name}" if at else stem, f"{gateway}:{port}", line, values)
            for at, line in enumerate(lines)
        ]

    def change_pair(self, pair: SitePair, added: Iterable[str] = (), removed: Iterable[str] = ()) -> None:
        """Add links to a pair, or take them out of it and delete them."""
        gone, rows = set(removed), list(pair.links.select_related("link"))
        seen = {"links": sorted(row.link.name for row in rows), "class_avoids": pair.class_avoids}
        values = {
            name: [each for each in items if each.rpartition("=")[2] not in gone]
            for name, items in seen.items()
        }
        values["links"] += added
        if not values["links"]:
            limit = (
                f"This is the only link between {pair.gateway_a} and {pair.gateway_b}. Add another one first."
            )
            raise InvalidInputError("", limit)
        self.edits += [Edit("links", row.link_id, None) for row in rows if row.link.name in gone]
        self.edits.append(Edit("wan.site_pairs", pair.pk, values, seen))


def missing_tunnels(
    hub: Device, lines: Collection[Interface]
) -> dict[SitePair, list[tuple[Link, Interface]]]:
    """Return, for each pair of a headquarters, a link of each branch uplink with a line that the uplink lacks."""
    rows = WanLink.objects.filter(pair__gateway_b=hub, uplink__isnull=False).order_by("is_spare", "pk")
    firsts: dict[tuple[SitePair, int | None], Link] = {}
    covered = set()
    for row in rows.select_related("pair", "link__a__device", "link__b__device") if lines else ():
        firsts.setdefault((row.pair, row.uplink_id), row.link)
        covered.add((row.pair, row.uplink_id, end_at(row.link, hub.pk).name))
    found = defaultdict[SitePair, list[tuple[Link, Interface]]](list)
    for ((pair, uplink_id), link), line in product(firsts.items(), lines):
        if (pair, uplink_id, line.name) not in covered:
            found[pair].append((link, line))
    return dict(found)


def missing_tunnel_edits(hub: Device, lines: Collection[Interface]) -> list[Edit]:
    """Return the edits that give each uplink of a headquarters' branches a tunnel to each of some lines."""
    tunnels = TunnelEdits()
    for pair, missing in missing_tunnels(hub, lines).items():
        added = [
            tunnels.add(
                f"{link.name}-{line.name}", str(end_at(link, pair.gateway_a_id)), line, provider_values(link)
            )
            for link, line in missing
        ]
        tunnels.change_pair(pair, added)
    return tunnels.edits


def provider_values(row: Link | Uplink) -> Data:
    """Return the bandwidth, provider and cost of a link or an uplink, for an edit."""
    return {name: value for name in PROVIDER_FIELDS if (value := getattr(row, name))}


def headquarters_offered() -> list[Device]:
    """Return the gateways that could serve a branch, those with the most branches first. Branches are left out."""
    joined = Device.objects.filter(roles__contains=["wan.gateway"], standby_for=None).exclude(interfaces=None)
    is_branch = Exists(SitePair.objects.filter(gateway_a=OuterRef("pk")))
    counted = joined.annotate(branch_count=Count("pairs_b")).filter(Q(branch_count__gt=0) | ~is_branch)
    return list(counted.order_by("-branch_count", "name")[:MAX_GATEWAYS_OFFERED])
