"""Asks an ONOS controller by its REST API; only asks, never writes.

Since 1.14, controllers are clients of a Raft cluster (see ``atomix.py``) and list only the controllers that they reach.
``/mastership`` is never requested, because it rebalances. Source: ``AtomixClusterStore`` and ``SystemInfoWebResource``
in ONOS; never run against a real controller.
"""

import re
import socket
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, RefusedError, count_of, text_from
from apps.cluster.agent.drivers.web import Web, basic_login

MEMBERS_MAX: Final = 50
ALLOWED: Final = re.compile("GET /onos/v1/(cluster|system)")
SYSTEM_WITHIN_S: Final = 1.0
_addresses: dict[str, str] = {}  # URL -> the address under which its controller is listed


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Ask a controller who it is, and who the others are.

    ``/system`` reads distributed stores and can hang without a quorum. It is needed only to identify a controller that
    is polled at another address than it is listed under.
    """
    web, address = Web(connected, url, ALLOWED, basic_login(access)), connected.getpeername()[0]
    nodes = web.get("/onos/v1/cluster")["nodes"][:MEMBERS_MAX]
    if all(row["ip"] != address for row in nodes):
        connected.settimeout(SYSTEM_WITHIN_S)
        try:
            _addresses[url] = text_from(web.get("/onos/v1/system")["node"], 255)
        except (TimeoutError, RefusedError):
            if url not in _addresses:
                raise
        address = _addresses[url]
    return {"nodes": nodes, "node": address}


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return what a controller said, checked. See ``Adapter``."""
    parts = urlsplit(url)
    members = {
        str(row["ip"]): _member(row, f"{parts.scheme}://", parts.port) for row in told["nodes"][:MEMBERS_MAX]
    }
    own = members[str(told["node"])]
    if any(row["ip"] == told["node"] and row["status"] == "ACTIVE" for row in told["nodes"][:MEMBERS_MAX]):
        raise RefusedError("it is still starting: its state is ACTIVE, not READY")
    others = [row for row in told["nodes"][:MEMBERS_MAX] if row["ip"] != told["node"]]
    return Answer(
        "onos",
        own.member_id,
        tuple(members.values()),
        leader_id="",
        hears={members[str(row["ip"])].member_id: row["status"] != "INACTIVE" for row in others},
        lists_all=False,
        omits_unreachable=True,
    )


def _member(row: Mapping[str, Any], scheme: str, port: int | None) -> MemberReading:
    """Return a controller of the list. Clients are taken to reach all at the same port."""
    name, address = text_from(row["id"], 100), text_from(row["ip"], 255)
    host = f"[{address}]" if ":" in address else address
    return MemberReading(
        name, name, f"{scheme}{host}:{port}", address=address, peer_port=count_of(row["tcpPort"], 2**16)
    )
