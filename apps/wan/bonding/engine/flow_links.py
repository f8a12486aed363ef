"""Which links a flow between two sites may take. The query ``wan.flow_links`` and *Explain a packet* both ask here."""

from typing import Final, Literal, NamedTuple

Choice = Literal["", "spread", "proxied", "disjoint"]
# For each choice, why the flow may take another link than that of its virtual subnet.
REASONS: Final = {
    "spread": "Flow spreading may choose another of its links.",
    "proxied": "The TCP proxy may use all its links.",
    "disjoint": "If it is an MPTCP subflow, it may get another of its links.",
}


class Bonding(NamedTuple):
    """What a site pair does with flows like the one in question.

    Args:
        link_count: the links that are not spare.
        is_proxied: whether the TCP proxy takes connections to its destination.
    """

    link_count: int
    spreads_flows: bool
    is_proxied: bool
    has_disjoint_paths: bool


def link_choice(bonding: Bonding, protocol: str, *, is_single_path: bool) -> Choice:
    """Return what may give a flow any link; empty if it takes that of its virtual subnet.

    Args:
        is_single_path: whether that subnet is one of hosts without MPTCP.

    >>> link_choice(Bonding(2, True, False, False), "udp", is_single_path=True)
    'spread'
    >>> link_choice(Bonding(2, True, True, False), "icmp", is_single_path=True)
    ''
    """
    if bonding.link_count == 1 or protocol not in ("tcp", "udp"):
        return ""
    if protocol == "tcp" and bonding.is_proxied:
        return "proxied"
    if bonding.spreads_flows and is_single_path:
        return "spread"
    return "disjoint" if protocol == "tcp" and bonding.has_disjoint_paths else ""
