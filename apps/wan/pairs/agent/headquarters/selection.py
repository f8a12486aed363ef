"""Gives each remote prefix to the best headquarters that has it."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from apps.wan.formats.pair_spec import MAX_RANK, PairSpec
from apps.wan.pairs.engine.reachability import Standing
from apps.wan.shared.engine.addresses import EVERYWHERE


def selected(pairs: Collection[PairSpec], standings: Mapping[int, Standing]) -> Iterator[PairSpec]:
    """Yield the pairs that have a rank, as they shall run now. One in hold-down ranks after all others."""
    taken: set[str] = set()
    for pair in sorted((each for each in pairs if each.rank), key=lambda each: _order(each, standings)):
        standing, rank, _ = _order(pair, standings)
        ranked = replace(pair, rank=rank + MAX_RANK * standing, is_unreachable=standing == Standing.LOST)
        if pair.side == "b":
            yield ranked
            continue
        # Both headquarters gateways may be in one network. Each proxy must be reached by its own tunnels.
        proxy = [f"{pair.proxy.peer}/32"] if pair.proxy else []
        own = tuple(
            each for each in (*pair.listed_prefixes, *pair.more_prefixes, *proxy) if each not in taken
        )
        policy = pair.internet
        if policy and EVERYWHERE[4] in taken:
            policy = replace(policy, adds_default_route=False)
        taken.update(pair.remote_prefixes)
        yield replace(ranked, listed_prefixes=own, more_prefixes=(), internet=policy)


def _order(pair: PairSpec, standings: Mapping[int, Standing]) -> tuple[Standing, int, int]:
    return standings.get(pair.number, Standing.REACHABLE), pair.rank, pair.number
