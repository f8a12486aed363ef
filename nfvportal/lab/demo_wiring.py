"""Connects the demo's branch to its data centre, so that one connection can cross both the WAN and a chain.

branch-laptop -- gw-a == WAN == gw-b -- hq-server -- dc-generator -- dc-classifier -- dc-sink
"""

from dataclasses import replace
from typing import Final

from nfvportal.lab.topology import DEMO, Interface, Link, LinkEnd, Node, Route, Topology

# The laptop has one address in the virtual subnet of the fiber link, and one in that of the DSL link.
LAPTOP, LAPTOP_ADDRESSES = "branch-laptop", ("10.1.1.30", "10.1.2.30")
SERVER, SERVER_ADDRESS = "dc-sink", "10.2.0.200"
_BRANCH, _SERVICE = "10.1.0.0/22", f"{SERVER_ADDRESS}/32"
_INTERFACES: Final = {
    "branch-switch": Interface("to-laptop"),
    "hq-server": Interface("to-dc", ("10.9.1.1/30",)),
    "dc-generator": Interface("to-hq", ("10.9.1.2/30",)),
}
_ROUTES: Final = {
    "gw-b": (Route(_SERVICE, "10.2.0.10"),),
    "hq-server": (Route(_SERVICE, "10.9.1.2"),),
    "dc-generator": (Route(_SERVICE, "10.9.0.20"), Route(_BRANCH, "10.9.1.1")),
    SERVER: (Route(_BRANCH, "10.9.0.10"),),
}
_LINKS: Final = (
    Link("lan-laptop", LinkEnd(LAPTOP, "lan0"), LinkEnd("branch-switch", "to-laptop")),
    Link("hq-dc", LinkEnd("hq-server", "to-dc"), LinkEnd("dc-generator", "to-hq")),
)


def with_demo_wiring(topology: Topology) -> Topology:
    """Return a topology with the laptop and its path to the server added, if it includes the demo."""
    if DEMO not in topology.name.split("+"):
        return topology
    lan = Interface("lan0", tuple(f"{address}/24" for address in LAPTOP_ADDRESSES))
    laptop = Node(LAPTOP, "host", (lan,), (Route("default", "10.1.1.1"),))
    return replace(topology, nodes=(*map(_wired, topology.nodes), laptop), links=(*topology.links, *_LINKS))


def _wired(node: Node) -> Node:
    node = replace(node, routes=(*node.routes, *_ROUTES.get(node.name, ())))
    if node.name == SERVER:
        (lan,) = node.interfaces
        return replace(node, interfaces=(replace(lan, addresses=(*lan.addresses, _SERVICE)),))
    if node.name in _INTERFACES:
        kind = "gateway" if node.kind == "host" else node.kind
        return replace(node, kind=kind, interfaces=(*node.interfaces, _INTERFACES[node.name]))
    return node
