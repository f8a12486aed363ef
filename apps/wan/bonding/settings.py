"""How a site pair uses several links at once."""

from dataclasses import dataclass
from itertools import filterfalse
from typing import Annotated, Final

from apps.wan.shared.engine.addresses import bypassed_ports, check_prefix, is_port
from apps.wan.shared.settings import Setting, settings_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import OMIT, Key

GROUP: Final = "Bonding"
MAX_BYPASSED: Final = 256


def _check_bypass(field: str, value: object) -> None:
    if not isinstance(value, list) or len(value) > MAX_BYPASSED:
        limit = f'must be a list of at most {MAX_BYPASSED} ports and prefixes like ["22", "10.20.0.7/32"]'
        raise InvalidInputError(field, limit)
    bypassed_ports(value)
    for item in filterfalse(is_port, value):
        check_prefix(field, item)


@dataclass(frozen=True, kw_only=True)
class BondingOptions:
    """Those that the agent gets as they are."""

    spreads_flows: Annotated[
        bool,
        Setting(
            "spread flows",
            "UDP and unproxied TCP flows use all unmetered links, each flow one. Calls are not spread.",
            GROUP,
            default=True,
        ),
        OMIT,
    ] = False
    has_disjoint_paths: Annotated[
        bool,
        Setting(
            "disjoint paths",
            "Route the subflows of an MPTCP connection over different links, even if they share an address.",
            GROUP,
        ),
        Key("disjoint_paths"),
        OMIT,
    ] = False


@dataclass(frozen=True, kw_only=True)
class ProxySettings:
    """Those that the portal turns into the two ends of the TCP proxy."""

    has_tcp_proxy: Annotated[
        bool,
        Setting("TCP proxy", "Relay plain TCP connections over MPTCP, so that they use all links.", GROUP),
    ] = False
    proxies_ipv6: Annotated[
        bool,
        Setting(
            "proxy IPv6", "Wherever the TCP proxy carries IPv4, it also carries IPv6.", GROUP, default=True
        ),
    ] = False
    tcp_bypass: Annotated[
        tuple[str, ...],
        Setting(
            "TCP proxy bypass",
            'Server ports and prefixes that are not proxied, e.g. ["22", "10.20.0.7/32"].',
            GROUP,
            check=_check_bypass,
        ),
    ] = ()


BONDING: Final = settings_of(BondingOptions, ProxySettings)
