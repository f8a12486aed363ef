"""Whether two branches get a direct tunnel, and on which lines."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cache, cached_property
from typing import NamedTuple

from apps.wan.formats.lan_spec import HEADQUARTERS, is_mac
from apps.wan.internet.engine.policy import PRIVATE
from apps.wan.internet.portal.specs import needs_proxy
from apps.wan.lan.portal.models import LanSettings, PortForward
from apps.wan.lan.portal.specs import groups_of, site_prefixes
from apps.wan.pairs.portal.mapping import is_in_service
from apps.wan.pairs.portal.models import CARRIES_INTERNET, SitePair, VirtualSubnet, WanLink
from apps.wan.routing.portal.models import ALWAYS, OFF, GatewayRouting, behind_routers
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import BY_ADDRESS, Endpoint, rules_of
from nfvportal.common.inputs.groups import host_names_in, prefixes_in
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.ports import inspected_ports


class Line(NamedTuple):
    """A link, with the branch's public key and the address at which its headquarters sees it."""

    link: str
    identity: str
    host: str


class Branch:
    """A gateway with its site pairs, the first one first."""

    def __init__(self, pairs: Sequence[SitePair], learned: Collection[str]) -> None:
        self.pairs, self.gateway = pairs, pairs[0].gateway_a
        subnets = [
            row.prefix for pair in pairs for row in pair.subnets.all() if row.origin != VirtualSubnet.PROXY
        ]
        self.prefixes = sorted(of_version(4, {*subnets, *learned}))

    def __str__(self) -> str:
        return self.gateway.site.name

    @cached_property
    def line(self) -> Line | None:
        """The fastest working line. Probes would use up a metered one, and a class that avoids one has its reason."""
        rows = [(pair, row) for pair in self.pairs for row in pair.links.all() if is_in_service(row)]
        for pair, row in sorted(
            rows, key=lambda each: (_is_avoided(*each), -each[1].link.capacity_bps, each[1].pk)
        ):
            ends = {each.device_id: each for each in row.tunnel_ends.all()}
            own, far = ends.get(pair.gateway_a_id), ends.get(pair.gateway_b_id)
            if (
                own
                and far
                and "." in far.endpoint
                and "[" not in far.endpoint
                and row.link.monthly_gb is None
            ):
                return Line(row.link.name, own.public_key, far.endpoint.partition(":")[0])
        return None


def _is_avoided(pair: SitePair, row: WanLink) -> bool:
    return any(each.partition("=")[2] == row.link.name for each in (*pair.class_avoids, *pair.shortfalls))


class Policy:
    """Reads some branches at once, and each of their headquarters when it is first needed."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        rows = SitePair.objects.filter(gateway_a__in=gateway_ids).order_by("pk")
        pairs, learned = defaultdict[int, list[SitePair]](list), defaultdict[int, list[str]](list)
        for pair in rows.select_related("settings", "gateway_a__site", "gateway_b").prefetch_related(
            "subnets", "links__link__a", "links__link__b", "links__states", "links__tunnel_ends"
        ):
            pairs[pair.gateway_a_id].append(pair)
        for pk, prefix in behind_routers(gateway__in=gateway_ids):
            learned[pk].append(prefix)
        self.branches = {pk: Branch(own, learned[pk]) for pk, own in pairs.items()}
        hubs = GatewayRouting.objects.filter(gateway__in=rows.values("gateway_b"), connects_branches=True)
        self._modes = dict(hubs.values_list("gateway", "direct_tunnels"))
        forwards = PortForward.objects.filter(gateway__in=gateway_ids, via=HEADQUARTERS)
        self._publishing = set(forwards.values_list("gateway", flat=True))
        self._managed = set(rows.filter(CARRIES_INTERNET).values_list("gateway_a", flat=True))
        self._headquarters = cache(_Headquarters)

    def meeting_points(self, a: Branch, b: Branch) -> list[Device]:
        """Return the headquarters that connect two branches. None if one of them allows no direct tunnels."""
        common = {each.gateway_b_id for each in b.pairs} & self._modes.keys()
        found = [each.gateway_b for each in a.pairs if each.gateway_b_id in common]
        return [] if any(self._modes[each.pk] == OFF for each in found) else found

    def refusals(self, a: Branch, b: Branch) -> Iterator[str]:
        """Yield why the traffic of two branches must stay on their headquarters."""
        for hub in (each for each in self.meeting_points(a, b) if self._modes[each.pk] != ALWAYS):
            for reason in self._headquarters(hub).inspections(a, b):
                yield f"{reason} To bypass that, set Direct tunnels to Always in the routing settings of {hub}."
        for own, other in ((a, b), (b, a)):
            is_public = any(not containing(each, PRIVATE) for each in other.prefixes)
            if any(pair.has_tcp_proxy or (is_public and needs_proxy(pair)) for pair in own.pairs):
                yield f"The TCP proxy of {own} carries its connections to the headquarters."
            if own.gateway.pk in self._publishing and other.gateway.pk in self._managed:
                yield f"{own} has a port forward at the headquarters, whose replies must return there."
            if own.line is None:
                yield f"{own} has no working, unmetered Internet line with IPv4."


class _Headquarters:
    """What a headquarters does to traffic that it only passes on."""

    def __init__(self, gateway: Device) -> None:
        row = (
            LanSettings.objects.filter(gateway=gateway).select_related("zone_policy").first() or LanSettings()
        )
        self._gateway, self._ports = gateway, inspected_ports(gateway)
        self._blocked = of_version(4, [each for each in row.blocked_hosts if not is_mac(each)])
        rules = rules_of(row.zone_policy.rules if row.zone_policy else ())
        self._denials = [each for each in rules if each.action == "deny"]
        self._groups = groups_of(self._denials)
        self._sites = site_prefixes({name for rule in self._denials for name in rule.names("site")})

    def inspections(self, a: Branch, b: Branch) -> Iterator[str]:
        for rule in self._denials:
            if any(
                self._covers(rule.source, x) and self._covers(rule.destination, y)
                for x, y in ((a, b), (b, a))
            ):
                yield f"The zone rule '{rule.text}' of {self._gateway} applies to this traffic."
        for branch in (a, b):
            if _overlap(self._blocked, branch.prefixes):
                yield f"{self._gateway} blocks a host of {branch}."
            own = (
                row.link
                for pair in branch.pairs
                if pair.gateway_b == self._gateway
                for row in pair.links.all()
            )
            for link in own:
                near = link.a if link.a.device_id == self._gateway.pk else link.b
                names = (
                    {f"{kind}{link.tunnel_port}b" for kind in ("wg", "vx")}
                    if link.tunnel_port
                    else {near.name}
                )
                if names & self._ports:
                    yield f"The chains of {self._gateway} inspect the link {link.name}."

    def _covers(self, end: Endpoint, branch: Branch) -> bool:
        """Whether one side of a denial can match a branch's hosts. A site that is gone stands for all."""
        match end.kind:
            case kind if kind in BY_ADDRESS:  # a host name may have any address
                members = end.members(self._groups)
                return bool(host_names_in(members)) or _overlap(prefixes_in(members), branch.prefixes)
            case "site":
                return end.value not in self._sites or _overlap(self._sites[end.value], branch.prefixes)
        return end.kind in ("any", "sites")


def _overlap(some: Collection[str], others: Collection[str]) -> bool:
    return any(containing(each, others) for each in some) or any(containing(each, some) for each in others)
