"""Between rows and the engine's values: the one file that knows both."""

from collections.abc import Collection, Iterable, Mapping

from apps.wan.pairs.engine.map_planner import LinkWeight, Usable, plan_home, plan_map, plan_pair
from apps.wan.pairs.engine.probe_pace import idle_interval_s
from apps.wan.pairs.portal.models import LinkState, SitePair, VirtualSubnet, WanLink
from apps.wan.shared.engine.addresses import version_of
from nfvportal.portal.inventory.models import Device, Interface, Link

# What is worse wins where two gateways disagree.
_RANK = {"up": 0, "pausing": 1, "lossy": 2, "unknown": 3, "hold_down": 4, "down": 5}


def weights_of(links: Iterable[WanLink]) -> list[LinkWeight]:
    """Return the planner's links, weighted by capacity."""
    return [LinkWeight(link.link.name, link.link.capacity_bps) for link in links]


def at_work(gateway: Device) -> Device:
    """Return who does the work of a gateway: itself, or the site's second one."""
    return gateway.standby.at_work if hasattr(gateway, "standby") else gateway


def idle_s_of(link: Link) -> float | None:
    """Return how seldom a metered link is probed while it is idle; ``None``: it is not metered."""
    if link.monthly_gb is None:
        return None
    return idle_interval_s(link.monthly_gb, is_tunnelled=link.tunnel_port is not None)


def home_of(subnets: Iterable[VirtualSubnet], links: Iterable[WanLink]) -> dict[int, str]:
    """Return the home map: as set by people, the rest planned."""
    rows, weights = list(subnets), weights_of(links)
    planned: dict[int, str] = {}
    link = weights[0].name if weights else ""
    # A connection has subflows of one version.
    for version in sorted({version_of(row.prefix) for row in rows}):
        own = [row for row in rows if version_of(row.prefix) == version]
        planned |= plan_home([row.index for row in own if not row.follows_default], weights)
        first = min(own, key=lambda row: (not row.is_default, row.follows_default))
        # If only guest networks have IPv6, they follow the default of IPv4.
        link = first.home.link.name if first.home else planned.get(first.index, link)
        planned |= {row.index: link for row in own if row.follows_default}
    return {row.index: row.home.link.name if row.home else planned[row.index] for row in rows}


def drained_of(links: Iterable[WanLink]) -> frozenset[str]:
    """Return the names of the drained and the spare links."""
    return frozenset(row.link.name for row in links if row.is_reserve)


def is_in_service(link: WanLink) -> bool:
    """Whether a link can take more traffic: it is up, possibly with stalls, and neither drained nor spare."""
    return not link.is_reserve and worst_state_name(row.state for row in link.states.all()) in (
        "up",
        "pausing",
    )


def undrained_home_of(subnets: Iterable[VirtualSubnet], links: Collection[WanLink]) -> dict[int, str]:
    """Return the home map with substitutes for drained links. Agents that know no drains follow it too."""
    home, drained = home_of(subnets, links), drained_of(links)
    if not drained:
        return home
    others = [row.link for row in links if not row.is_reserve]
    substitutes = {link.name for link in [link for link in others if link.monthly_gb is None] or others}
    moved = [index for index, name in home.items() if name in drained]
    return {**home, **plan_map(moved, weights_of(links), substitutes, home, home).mapping}


def planned_map(pair: SitePair) -> dict[str, str]:
    """Return the map that a pair should have by what its gateways say; empty without links.

    Args:
        pair: of ``specs.described_pairs``, its links with their states.
    """
    links, subnets = list(pair.links.all()), list(pair.subnets.all())
    if not links:
        return {}
    home, riding = undrained_home_of(subnets, links), mapping_from_json(pair.riding or {})
    worst = {row.link.name: worst_state(row.states.all()) for row in links}
    words = {name: state.state if state else "unknown" for name, state in worst.items()}
    pausing = frozenset(name for name, word in words.items() if word == "pausing")
    in_service = {row.link.name: words[row.link.name] for row in links if not row.is_reserve}
    if {"up", "unknown", "pausing"}.intersection(in_service.values()):
        words = in_service
    usable = Usable(_links_usable(words, is_default=False), _links_usable(words, is_default=True), pausing)
    prefixes = {row.index: row.prefix for row in subnets}
    defaults = [row.index for row in subnets if row.is_single_path]
    return mapping_to_json(plan_pair(prefixes, defaults, weights_of(links), usable, home, riding).mapping)


def _links_usable(words: Mapping[str, str], *, is_default: bool) -> frozenset[str]:
    """Return the links that gateways let a virtual subnet ride on; before any word came, all.

    Args:
        words: link -> its state.
        is_default: hosts without Multipath TCP live there, which pauses hurt.
    """
    good = {"up", "unknown"} if is_default else {"up", "unknown", "pausing"}
    chosen = {name for name, word in words.items() if word in good}
    return frozenset(chosen or (name for name, word in words.items() if word not in ("down", "hold_down")))


def state_rank(name: str) -> int:
    """Return how bad a link state is; higher is worse."""
    return _RANK.get(name, _RANK["unknown"])


def worst_state(states: Iterable[LinkState]) -> LinkState | None:
    """Return the state that counts among what the gateways say of one link."""
    return max(states, key=lambda row: (state_rank(row.state), row.since), default=None)


def worst_state_name(names: Iterable[str]) -> str:
    """Return the worst of the states that gateways report for one link; ``unknown`` if there is none."""
    known = (name if name in _RANK else "unknown" for name in names)
    return max(known, key=_RANK.__getitem__, default="unknown")


def merged_direction(reports: dict[str, dict[str, object]]) -> str:
    """Return which direction failed, from what each gateway saw.

    One gateway hearing nothing and the other not being heard is the same one-way failure; both hearing nothing is a
    two-way failure, although each for itself only sees its receiving side.

    >>> merged_direction({"gw-a": {"direction": "rx"}, "gw-b": {"direction": "tx"}})
    'rx'
    >>> merged_direction({"gw-a": {"direction": "rx"}, "gw-b": {"direction": "rx"}})
    'both'
    """
    directions = [str(report.get("direction", "")) for report in reports.values()]
    if "both" in directions or directions.count("rx") > 1 or directions.count("tx") > 1:
        return "both"
    return directions[0] if directions else ""


def mapping_to_json(mapping: Mapping[int, str]) -> dict[str, str]:
    """Return a map as JSON keeps it."""
    return {str(index): link for index, link in sorted(mapping.items())}


def mapping_from_json(mapping: Mapping[str, str]) -> dict[int, str]:
    """Return a map as the planner takes it."""
    return {int(index): link for index, link in mapping.items()}


def end_at(link: Link, device_id: int) -> Interface:
    """Return the end of a link at one of its devices."""
    return link.a if link.a.device_id == device_id else link.b
