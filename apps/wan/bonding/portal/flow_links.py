"""Finds the link by which a flow leaves its branch: as the gateway observed it, or as the routing dictates."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from socket import IPPROTO_TCP, IPPROTO_UDP
from typing import Any, Final, NamedTuple

from django.db.models import QuerySet
from django.utils import timezone

from apps.wan.bonding.engine.flow_links import Bonding, link_choice
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.internet.portal.specs import enabled_classes, needs_proxy
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair, SubflowLink, VirtualSubnet, prefix_overlaps
from apps.wan.shared.engine.addresses import is_within
from apps.wan.shared.engine.site_prefixes import is_default_route
from nfvportal.portal.inventory.models import DeviceStatus

# Later, the ports may belong to another connection.
OBSERVED_WITHIN: Final = timedelta(minutes=10)
UNKNOWN: Final = {"site": None, "pair": None, "link": None, "source": "unknown"}


class _Ends(NamedTuple):
    """A flow as a branch sends it."""

    local: str
    local_port: int
    remote: str
    remote_port: int


def links_of_flows(flows: Sequence[Mapping[str, Any]], pairs: QuerySet[SitePair]) -> list[dict[str, Any]]:
    """Return each flow with ``site``, ``pair``, ``link`` and ``source``, in a constant number of queries.

    A flow between two branches is reported for the branch of its source.
    """
    if not flows:
        return []
    addresses = {flow[end] for flow in flows for end in ("src", "dst")}
    near = VirtualSubnet.objects.filter(prefix_overlaps(addresses), pair__in=pairs)
    rows = list(
        described_pairs().filter(pk__in=near.values("pair")).prefetch_related("links__states", "reservations")
    )
    reports = SubflowLink.objects.filter(
        pair__in=rows,
        local__in=addresses,
        local_port__in={flow[end] for flow in flows for end in ("src_port", "dst_port")},
        at__gt=timezone.now() - OBSERVED_WITHIN,
    )
    observed = {
        (pair_id, _Ends(*ends)): link
        for pair_id, link, *ends in reports.values_list("pair", "wan_link__link__name", *_Ends._fields)
    }
    return [{**flow, **UNKNOWN, **_locate(flow, rows, observed)} for flow in flows]


def _locate(
    flow: Mapping[str, Any], pairs: Sequence[SitePair], observed: Mapping[tuple[int, _Ends], str]
) -> dict[str, str]:
    source, target = (flow["src"], flow["src_port"]), (flow["dst"], flow["dst_port"])
    is_tcp = flow["proto"] == IPPROTO_TCP
    for ends in (_Ends(*source, *target), _Ends(*target, *source)):
        crossed = {pair: index for pair in pairs if (index := _subnet_of(pair, ends))}
        seen = [pair for pair in crossed if is_tcp and (pair.pk, ends) in observed]
        if len(candidates := seen or list(crossed)) != 1:
            continue
        (pair,) = candidates
        place = {"site": pair.gateway_a.site.name, "pair": pair.name}
        if seen:
            return {**place, "link": observed[pair.pk, ends], "source": "observed"}
        is_spread = _is_spread(pair, crossed[pair], ends, flow["proto"])
        link = None if is_spread else _only_link(pair, crossed[pair])
        return {**place, "link": link, "source": "routing"} if link else place
    return {}


def _subnet_of(pair: SitePair, ends: _Ends) -> int | None:
    """Return the index of the virtual subnet from which a flow crosses a site pair."""
    subnets = {row.prefix: row.index for row in pair.subnets.all()}
    if _containing(subnets, ends.remote) or not _containing(pair.remote_prefixes, ends.remote):
        return None
    return subnets.get(_containing(subnets, ends.local))


def _containing(prefixes: Iterable[str], address: str) -> str:
    return next((prefix for prefix in prefixes if is_within(address, prefix)), "")


def _is_spread(pair: SitePair, index: int, ends: _Ends, protocol: int) -> bool:
    """Whether the gateway may choose a link for each such flow, or use several."""
    sites = [prefix for prefix in pair.remote_prefixes if not is_default_route(prefix)]
    is_proxied = pair.has_tcp_proxy if _containing(sites, ends.remote) else needs_proxy(pair)
    link_count = sum(not row.is_spare for row in pair.links.all())
    bonding = Bonding(link_count, pair.spreads_flows, is_proxied, pair.has_disjoint_paths)
    is_single_path = any(row.index == index and row.is_single_path for row in pair.subnets.all())
    name = {IPPROTO_TCP: "tcp", IPPROTO_UDP: "udp"}.get(protocol, "")
    return bool(link_choice(bonding, name, is_single_path=is_single_path))


def _only_link(pair: SitePair, index: int) -> str | None:
    """Return the link of a virtual subnet, unless the gateway could be routing one of its flows differently."""
    link = (pair.riding or {}).get(str(index))
    states = {
        row.link.name: next(
            (each.state for each in row.states.all() if each.device_id == pair.gateway_a_id), ""
        )
        for row in pair.links.all()
    }
    # In the other states, subnets move faster than the portal's map follows.
    is_settled = states.get(link or "") == "up" and set(states.values()) <= {"up", "down"}
    is_online = at_work(pair.gateway_a).status == DeviceStatus.ONLINE
    # The class can depend on the DSCP, which a 5-tuple lacks.
    is_steered = any(link in pair.avoids_of(each.name) for each in enabled_classes(pair.branch))
    is_steered |= bool(pair.reservations.all() or pair.class_limits)
    return link if is_settled and is_online and not is_steered else None
