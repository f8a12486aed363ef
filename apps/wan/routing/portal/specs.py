"""What routing between sites adds to the specs of gateways."""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import replace
from ipaddress import ip_address

from apps.wan.formats.gateway_spec import BgpSpec, Neighbour
from apps.wan.formats.pair_spec import MAX_LISTED, GatewayLink, PairSpec
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.routing.portal.models import OFF, BgpNeighbour, GatewayRouting, StaticRoute
from apps.wan.shared.engine.site_prefixes import containing, is_default_route
from apps.wan.zones.engine.rules import TRUSTED


class RoutingSpecs:
    """The routing settings and learned prefixes of some gateways, read in five queries."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        self._settings = {
            row.gateway_id: row for row in GatewayRouting.objects.filter(gateway__in=gateway_ids)
        }
        # Headquarters whose branches may build direct tunnels -> where those branches are.
        self.direct_summaries = {
            pk: row.branch_summary
            for pk, row in self._settings.items()
            if row.connects_branches and row.direct_tunnels != OFF
        }
        self._neighbours: defaultdict[int, list[BgpNeighbour]] = defaultdict(list)
        rows = BgpNeighbour.objects.filter(gateway__in=gateway_ids).defer("received", "rejected")
        for row in rows.order_by("address"):
            self._neighbours[row.gateway_id].append(row)
        self.static_routes: defaultdict[int, list[StaticRoute]] = defaultdict(list)
        for route in StaticRoute.objects.filter(gateway__in=gateway_ids):
            self.static_routes[route.gateway_id].append(route)
        self.networks: defaultdict[int, list[LanNetwork]] = defaultdict(list)
        for network in LanNetwork.objects.filter(gateway__in=gateway_ids):
            self.networks[network.gateway_id].append(network)
        self.ipsec_peers: defaultdict[int, list[IpsecPeer]] = defaultdict(list)
        for peer in IpsecPeer.objects.filter(gateway__in=gateway_ids):
            self.ipsec_peers[peer.gateway_id].append(peer)

    def connects_branches(self, gateway_id: int) -> bool:
        """Whether a headquarters has branch-to-branch routing."""
        return gateway_id in self._settings and self._settings[gateway_id].connects_branches

    def bgp(self, gateway_id: int) -> BgpSpec:
        """Return a gateway's BGP neighbours."""
        return BgpSpec(
            tuple(
                Neighbour(
                    address=row.address,
                    remote_as=row.remote_as,
                    local_as=row.local_as,
                    max_prefixes=row.max_prefixes,
                    allowed=tuple(row.allowed_prefixes),
                    accepted=frozenset(row.accepted),
                    announces_default=row.announces_default,
                    password=row.password,
                )
                for row in self._neighbours[gateway_id]
            )
        )

    def extended(self, spec: PairSpec, pair: SitePair) -> PairSpec:
        """Return the spec of a pair with learned prefixes, other branches and the headquarters' public address."""
        spec = replace(spec, lan_prefixes=tuple(self._learned(pair.gateway_a_id)))
        if spec.side != "a":
            return spec
        remote = tuple(dict.fromkeys([*spec.listed_prefixes, *self.routed(pair)]))
        links = tuple(self._public(pair, *each) for each in zip(pair.links.all(), spec.links, strict=True))
        return replace(
            spec, links=links, listed_prefixes=remote[:MAX_LISTED], more_prefixes=remote[MAX_LISTED:]
        )

    def _public(self, pair: SitePair, row: WanLink, link: GatewayLink) -> GatewayLink:
        """Return a link whose WireGuard tunnel leads to the headquarters' public address, if that has one."""
        settings = self._settings.get(pair.gateway_b_id)
        far = row.link.b if row.link.b.device_id == pair.gateway_b_id else row.link.a
        host = settings.public_address_of(far.name) if settings else ""
        if not host or link.tunnel is None or row.link.is_trusted:
            return link
        if _is_address(host):
            return replace(link, tunnel=replace(link.tunnel, endpoint=host))
        return replace(link, tunnel=replace(link.tunnel, endpoint_name=host))

    def routed(self, pair: SitePair) -> list[str]:
        """Return what a branch routes to its headquarters in addition to the configured remote prefixes."""
        settings = self._settings.get(pair.gateway_b_id)
        own = [*(row.prefix for row in pair.subnets.all()), *self._learned(pair.gateway_a_id)]
        others = [
            prefix for prefix in (settings.branch_summary if settings else ()) if not containing(prefix, own)
        ]
        trusted = (
            each
            for row in self.networks[pair.gateway_b_id]
            if row.zone == TRUSTED or row.interface == REMOTE_INTERFACE
            for each in row.prefixes
        )
        listed = [prefix for prefix in pair.remote_prefixes if not is_default_route(prefix)]
        lans = [prefix for prefix in trusted if not containing(prefix, listed)]
        peers = [peer for peer in self.ipsec_peers[pair.gateway_b_id] if peer.serves(own)]
        behind_peers = [prefix for peer in peers for prefix in peer.prefixes]
        return [*others, *lans, *self._learned(pair.gateway_b_id), *behind_peers]

    def _learned(self, gateway_id: int) -> list[str]:
        sources: list[BgpNeighbour | StaticRoute] = [
            *self._neighbours[gateway_id],
            *self.static_routes[gateway_id],
        ]
        return sorted({prefix for row in sources for prefix in row.accepted})


def _is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
