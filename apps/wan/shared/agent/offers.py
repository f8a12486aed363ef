"""What the links of a site pair offer to new traffic, and the marks that lead to them."""

from typing import Final

from apps.wan.bonding.engine.link_shares import Offer
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.marks import carrier_mark
from apps.wan.shared.agent.part import GatewayState

# Bonding may still gain from a link that loses more, but a whole flow would crawl there.
MAX_LOSS_RATIO: Final = 0.01


def link_marks(state: GatewayState, pair: PairSpec, version: int) -> dict[str, int]:
    """Return link -> the mark of packets that take it now. The default subnet's link is the first."""
    mapping = state.mapping(pair.number)
    marks: dict[str, int] = {}
    for index in pair.carriers(version):
        if index in mapping:
            marks.setdefault(mapping[index], carrier_mark(pair, index))
    return marks


def offers_of(state: GatewayState, pair: PairSpec, names: list[str], *, is_loaded: bool) -> list[Offer]:
    """Return the offers of the first of some links, and of those others that are fit for any traffic.

    Args:
        is_loaded: whether the current load counts. An offer is then for the fuller direction.
    """
    links = {link.name: link for link in pair.links}
    offers: list[Offer] = []
    for name in names:
        link, condition = links.get(name), state.conditions.get(name)
        if link is None or condition is None:
            continue
        is_fit = condition.state in ("up", "pausing") and condition.loss_ratio < MAX_LOSS_RATIO
        if not offers or (is_fit and not link.idle_s and name not in pair.drained):
            rates = state.rates_of(pair, link)
            used = (
                max(load / rate for load, rate in zip(condition.load, rates, strict=True)) if is_loaded else 0
            )
            rtt_ms = condition.rtt_ms if is_loaded else condition.empty_rtt_ms
            offers.append(
                Offer(name, rates.down_bps, rtt_ms or 0, used * rates.down_bps, condition.state == "pausing")
            )
    return offers
