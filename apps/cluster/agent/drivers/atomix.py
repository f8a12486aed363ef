"""Polls a node of Atomix 3, the Raft store of ONOS 1.14 and later, through its REST API.

A node lists the nodes that it reaches, including ONOS controllers, and nothing marks the Raft members among them. The
members are therefore the configured endpoints. The list is gossip (SWIM), so a listed node may be behind a cut link.
"""

import re
import socket
from collections.abc import Mapping
from typing import Any, Final

from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, count_of, text_from
from apps.cluster.agent.drivers.web import Web, basic_login

NODES_MAX: Final = 100
ALLOWED: Final = re.compile("GET /v1/cluster/nodes?")
CUT_EFFECT: Final = "Each Raft partition of Atomix has its own leader, so any cut can stall writes."


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Request the node's identity and the nodes that it reaches; neither needs a quorum."""
    web = Web(connected, url, ALLOWED, basic_login(access))
    return {"node": web.get("/v1/cluster/node"), "nodes": web.get("/v1/cluster/nodes")[:NODES_MAX]}


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return the checked response. See ``Adapter``."""
    node, name = told["node"], text_from(told["node"]["id"], 100)
    own = MemberReading(
        name, name, url, address=text_from(node["host"], 255), peer_port=count_of(node["port"], 2**16)
    )
    ports = {text_from(row["id"], 100): count_of(row["port"], 2**16) for row in told["nodes"][:NODES_MAX]}
    return Answer(
        "atomix",
        name,
        (own,),
        leader_id="",
        hears=dict.fromkeys(ports, True),
        lists_all=False,
        omits_unreachable=True,
        peer_ports=ports,
    )
