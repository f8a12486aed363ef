"""Finds the WAN link by which a traced packet leaves."""

from apps.wan.formats.pair_spec import GatewayLink, PairSpec
from apps.wan.shared.agent.part import GatewayState
from nfvportal.datapath.linux.trace_records import Trace


def exit_of(state: GatewayState, trace: Trace) -> tuple[PairSpec, GatewayLink] | None:
    """Return the link that leads to the packet's next hop or, at a branch, the one whose provider it uses."""
    links = [(pair, link) for pair in state.specs_of(state.asked) for link in pair.links]
    for pair, link in links:
        if (link.interface, link.peer_of(trace.packet.version)) == (trace.interface, trace.next_hop):
            return pair, link
    below = (each for each in links if state.uplinks.links.get(each[1].name) == trace.interface)
    return next(below, None)
