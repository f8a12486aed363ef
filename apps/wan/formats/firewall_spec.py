"""What a gateway's firewall needs to know beyond its site pairs and networks."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated, Final

from apps.wan.formats.pair_spec import MAX_ROUTED
from apps.wan.internet.engine.policy import parse_inbound
from apps.wan.qos.engine.traffic_classes import Match
from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import OMIT, items, prefix

_PREFIXES: Final = items(prefix(4, 6), 0, MAX_ROUTED)


@dataclass(frozen=True, slots=True)
class FirewallSpec:
    """The firewall of a gateway. Every gateway has one, also with these defaults.

    Args:
        inbound: ports of the gateway, and source prefixes, that are accepted from providers.
        closes_ports: whether the gateway's own ports are filtered, as they always are with managed Internet access.
        former_uplinks: interfaces that have carried tunnels.
        former_subnets: of a branch that has lost its last site pair. They show which interface carries its LAN.
        served_prefixes: at a headquarters, the remote prefixes of its branches.
        rejected_prefixes: destinations that are not forwarded to a provider.
        separates_branches: whether a headquarters drops traffic from one branch to another.
    """

    inbound: Annotated[tuple[Match, ...], partial(parse_inbound, most=MAX_ROUTED), OMIT] = ()
    closes_ports: Annotated[bool, flag_of, OMIT] = False
    former_uplinks: Annotated[tuple[str, ...], items(interface_of, 0, MAX_ROUTED), OMIT] = ()
    former_subnets: Annotated[tuple[str, ...], _PREFIXES, OMIT] = ()
    served_prefixes: Annotated[tuple[str, ...], _PREFIXES, OMIT] = ()
    rejected_prefixes: Annotated[tuple[str, ...], _PREFIXES, OMIT] = ()
    separates_branches: Annotated[bool, flag_of, OMIT] = False


DEFAULT_FIREWALL: Final = FirewallSpec()
