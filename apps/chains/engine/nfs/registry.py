"""Which class runs which type of network function: a built-in one, or one from the entry points ``nfvportal.nfs``."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from apps.chains.engine.chain import NfInstance
from apps.chains.engine.nfs.firewall import Firewall, has_reject_action
from apps.chains.engine.nfs.header_enrichment import HeaderEnrichment
from apps.chains.engine.nfs.ids import SignatureDetector
from apps.chains.engine.nfs.load_balancer import LoadBalancer
from apps.chains.engine.nfs.monitor import Monitor
from apps.chains.engine.nfs.nat import Nat
from apps.chains.engine.nfs.network_function import NetworkFunction
from apps.chains.engine.nfs.rate_limiter import RateLimiter
from apps.chains.engine.nfs.url_filter import UrlFilter
from apps.chains.engine.nfs.vpn import Vpn
from apps.chains.engine.nfs.waiter import Waiter
from apps.chains.engine.packages.function import PackagedFunction
from apps.chains.engine.packages.loading import package_entry_points
from nfvportal.common.errors import InvalidInputError

Maker = Callable[[Mapping[str, object]], NetworkFunction]

# The built-in types. A package cannot replace them.
MAKERS: Final[dict[str, Maker]] = {
    "firewall": Firewall,
    "monitor": Monitor,
    "load_balancer": LoadBalancer,
    "ids": SignatureDetector,
    "ips": partial(SignatureDetector, is_blocking=True),
    "dpi": SignatureDetector,
    "header_enrichment": HeaderEnrichment,
    "nat": Nat,
    "rate_limiter": RateLimiter,
    "url_filter": UrlFilter,
    "vpn": Vpn,
    "waiter": Waiter,
}


def type_names() -> list[str]:
    """Return the types that are built in or installed as Python packages."""
    return sorted({*MAKERS, *package_entry_points()})


def maker_of(type: str) -> Maker:
    """Return what creates NFs of a type. A package is looked up and imported only when its NF starts."""
    return MAKERS.get(type) or partial(PackagedFunction, type)


def may_reply(implementation: str, nf: NfInstance) -> bool:
    """Whether an NF may reply to senders: a firewall by its rules, a URL filter always, any other by its profile."""
    if implementation == "firewall":
        return has_reject_action(nf.params)
    return implementation == "url_filter" or nf.profile.replies


def make_nf(type: str, params: Mapping[str, object]) -> NetworkFunction:
    """Return a new network function.

    Raises:
        InvalidInputError: ``type`` is not installed, or ``params.<field>`` breaks its limit.
    """
    if type not in MAKERS and type not in type_names():
        raise InvalidInputError("type", "must be one of: " + ", ".join(type_names()))
    return maker_of(type)(params)
