"""A drill: both gateways drop what one link delivers, and have to notice that as they would a failure.

The kernel ends it by a timer of its own, whatever happens to agent and portal. The gateway ends it sooner when no
other link works.
"""

import math
import time
from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from apps.wan.formats.pair_spec import Drill, PairSpec
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.shared.engine.addresses import of_version
from nfvportal.datapath.linux.nftables import FAMILIES, NftTable
from nfvportal.datapath.linux.numbers import FAILOVER_TEST

TABLE: Final = "nfvportal_wan_drills"
_DROP: Final = 'drop comment "a failover test has cut this link"'


class LinkCuts:
    """Keeps the rules in line with the site pairs. Its calls wait for commands."""

    def __init__(self) -> None:
        self._ends_s: dict[Drill, float] = {}
        self._ruled: set[Drill] = set()
        self._table = NftTable(TABLE)

    def reconcile(self, pairs: Collection[PairSpec], states: Mapping[int, Mapping[str, Any]]) -> None:
        """Cut the links that these site pairs ask for; a drill that has ended never begins again.

        Args:
            states: of the running pairs by number, see ``SitePair.state``.

        Raises:
            InvalidInputError: the device lacks a program.
            OSError: a command failed.
        """
        now_s, asked = time.monotonic(), {pair.drill: pair for pair in pairs if pair.drill}
        self._ends_s = {
            drill: self._ends_s.get(drill, now_s + min(drill.duration_s, drill.until_s - time.time()))
            if _has_other_link(drill, states.get(pair.number, {}))
            else -math.inf
            for drill, pair in asked.items()
        }
        left_s = {drill: end_s - now_s for drill, end_s in self._ends_s.items() if end_s > now_s}
        if left_s.keys() != self._ruled or not self._table.is_intact():
            lines = (line for drill, each_s in left_s.items() for line in _rules(asked[drill], drill, each_s))
            self._table.install("\n".join(lines))
        self._ruled = set(left_s)


def _has_other_link(drill: Drill, state: Mapping[str, Any]) -> bool:
    return any(link["name"] != drill.link and link["state"] in WORKING for link in state.get("links", ()))


def _rules(pair: PairSpec, drill: Drill, left_s: float) -> Iterator[str]:
    """Yield the rules for nft. What comes from others than the pair's other site passes."""
    link = next(link for link in pair.links if link.name == drill.link)
    far = [
        link.peer,
        *(pair.remote_prefixes if pair.side == "a" else pair.branch_prefixes),
    ]
    name, element = f"drill_{pair.number}", f'"{link.interface}" timeout {math.ceil(left_s)}s'
    for version, family in FAMILIES.items():
        yield f"table {family} {TABLE} {{"
        yield f"set {name} {{\ntype ifname\nflags timeout\nelements = {{ {element} }}\n}}"
        yield f"chain {name} {{\n{FAILOVER_TEST}"
        yield from (f"iifname @{name} {family} saddr {prefix} {_DROP}" for prefix in of_version(version, far))
        yield "}\n}"
