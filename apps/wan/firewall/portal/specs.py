"""The part of a gateway's spec that configures its firewall."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from apps.wan.formats.firewall_spec import FirewallSpec
from apps.wan.formats.pair_spec import MAX_ROUTED
from apps.wan.internet.engine.policy import PRIVATE, parse_inbound
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.specs import is_internet_link
from apps.wan.lan.portal.models import KeptFirewall, LanSettings
from apps.wan.pairs.portal.models import SitePair, VirtualSubnet, prefix_overlaps
from apps.wan.routing.portal.models import behind_routers
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.engine.site_prefixes import containing, is_default_route


def exceptions_of(settings: WanSettings) -> list[str]:
    """Return the inbound exceptions of a gateway's Internet access."""
    ssh = ["tcp:22"] if settings.is_managed and settings.internet_allows_ssh else []
    return list(dict.fromkeys([*settings.internet_inbound, *ssh]))


def _still_lost(networks: Collection[str], served: Iterable[SitePair], inbound: Iterable[str]) -> list[str]:
    """Return the former networks of branches that no branch has again, and that no exception places at a provider."""
    current = {subnet.prefix for pair in served for subnet in pair.subnets.all()} if networks else set()
    outside = [each for each in inbound if "/" in each and not is_default_route(each)]
    return sorted(each for each in networks if each not in current and not containing(each, outside))


class FirewallSpecs:
    """The firewalls of some gateways, read in a constant number of queries.

    Args:
        pairs_at: gateway -> all its site pairs, as rows of ``described_pairs``.
    """

    def __init__(
        self,
        pairs_at: Mapping[int, Sequence[SitePair]],
        routing: RoutingSpecs,
        settings_of: Callable[[int], WanSettings],
    ) -> None:
        self._pairs_at, self._routing, self._settings_of = pairs_at, routing, settings_of
        self._kept = {row.gateway_id: row for row in KeptFirewall.objects.filter(gateway__in=pairs_at)}
        settings = LanSettings.objects.filter(gateway__in=pairs_at)
        self._exceptions = dict(settings.values_list("gateway", "inbound_exceptions"))
        # Headquarters that keeps its branches apart -> their gateways and prefixes.
        self._branches: defaultdict[int, list[tuple[int, str]]] = defaultdict(list)
        if hubs := {pair.gateway_b_id for pk in pairs_at for pair in self._separated(pk)}:
            self._read_branches(hubs)

    def spec(self, gateway_id: int) -> FirewallSpec:
        """Return the firewall of a gateway."""
        pairs, kept = self._pairs_at[gateway_id], self._kept.get(gateway_id)
        settings = self._settings_of(gateway_id)
        inbound = [*self._exceptions.get(gateway_id, ()), *exceptions_of(settings)]
        served = [pair for pair in pairs if pair.gateway_b_id == gateway_id]
        remote = {
            prefix for pair in served for prefix in pair.remote_prefixes if not is_default_route(prefix)
        }
        has_branches = len({pair.gateway_a_id for pair in served}) > 1
        former = None if pairs else kept
        rejected = former.rejected_prefixes if former else self._other_branches(gateway_id)
        lost = _still_lost(kept.former_networks, served, inbound) if kept else []
        return FirewallSpec(
            inbound=parse_inbound("inbound_exceptions", inbound, MAX_ROUTED),
            closes_ports=settings.is_managed,
            former_uplinks=tuple(kept.uplinks if kept else ()),
            former_subnets=tuple(former.subnets if former else ()),
            served_prefixes=tuple(sorted(remote)),
            rejected_prefixes=(*rejected, *lost),
            separates_branches=has_branches and not self._routing.connects_branches(gateway_id),
        )

    def _separated(self, gateway_id: int) -> list[SitePair]:
        """Return a branch's pairs whose headquarters has no branch-to-branch routing."""
        own = (pair for pair in self._pairs_at[gateway_id] if pair.gateway_a_id == gateway_id)
        return [pair for pair in own if not self._routing.connects_branches(pair.gateway_b_id)]

    def _needs_private(self, gateway_id: int) -> bool:
        """Whether a branch must list private prefixes. Managed Internet access rejects all of them anyway."""
        own = [pair for pair in self._pairs_at[gateway_id] if pair.gateway_a_id == gateway_id]
        return not self._settings_of(gateway_id).is_managed and any(
            is_internet_link(row.link) for pair in own for row in pair.links.all()
        )

    def _read_branches(self, hubs: Collection[int]) -> None:
        subnets = VirtualSubnet.objects.order_by().filter(pair__gateway_b__in=hubs)
        if not any(map(self._needs_private, self._pairs_at)):
            subnets = subnets.exclude(prefix_overlaps(PRIVATE))
        subnets = subnets.exclude(origin=VirtualSubnet.PROXY)
        for hub, branch, prefix in subnets.values_list("pair__gateway_b", "pair__gateway_a", "prefix"):
            self._branches[hub].append((branch, prefix))
        for hub in hubs:
            self._branches[hub] += behind_routers(gateway__pairs_a__gateway_b=hub)

    def _other_branches(self, gateway_id: int) -> list[str]:
        """Return the networks of the branches that a branch has no routes to."""
        hubs = {pair.gateway_b_id for pair in self._separated(gateway_id)}
        found = {prefix for hub in hubs for branch, prefix in self._branches[hub] if branch != gateway_id}
        needs_private = bool(found) and self._needs_private(gateway_id)
        return sorted(prefix for prefix in found if needs_private or not containing(prefix, PRIVATE))
