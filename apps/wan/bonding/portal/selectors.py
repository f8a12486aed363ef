"""The settings with which a site pair gets the most from its links. A new pair has them."""

from typing import Final

from apps.wan.internet.engine.policy import LOCAL
from apps.wan.internet.portal.specs import needs_proxy, uses_mode
from apps.wan.pairs.portal.models import SitePair
from apps.wan.shared.engine.addresses import of_version

# Of a site pair and of its branch.
BONDING_FIELDS: Final = ("measures_rates", "spreads_flows", "proxies_ipv6", "internet_balances")


def bonding_hints(pair: SitePair) -> list[str]:
    """Return what each of them that is off would do for a pair, if anything."""
    link_count = len(pair.links.all())
    has_ipv6 = bool(of_version(6, pair.remote_prefixes))
    hints = (
        (
            not pair.branch.measures_rates,
            "Measure link rates keeps QoS and steering right when a line slows down.",
        ),
        (not pair.spreads_flows and link_count > 1, "Spread flows lets UDP, such as QUIC, use all links."),
        (
            not pair.proxies_ipv6 and has_ipv6 and needs_proxy(pair) and link_count > 1,
            "Proxy IPv6 bonds the links for servers with IPv6 too.",
        ),
        (
            not pair.branch.internet_balances and uses_mode(pair, LOCAL) and link_count > 1,
            "Balance break-out, among the Internet settings, distributes hosts over the providers.",
        ),
    )
    return [text for applies, text in hints if applies]
