"""Asks a server of a clustered OVSDB, as OVN's databases are; only asks, never writes.

Its database ``_Server`` tells everybody who may connect whether this server leads and is heard by a quorum, but neither
terms nor the other servers. Those are in ``cluster/status``, which only the control socket tells: a file on the
server's own machine, so an agent there knows more than the portal. Source: ovsdb(7), ovsdb-server(1), RFC 7047.
"""

import json
import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.connection import ANSWER_MAX_BYTES
from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, RefusedError, count_of, text_from

SERVERS_MAX: Final = 50
# As in ``ovs-appctl cluster/status``: enough to tell the servers of one cluster apart.
ID_DIGITS: Final = 4
COLUMNS: Final = ("name", "model", "leader", "connected", "cid", "sid", "index")
SELECT: Final = ("_Server", {"op": "select", "table": "Database", "where": [], "columns": COLUMNS})
# Those of database servers; other daemons have theirs beside them, and may be too busy to answer.
CONTROL_SOCKETS: Final = (
    "/run/ovn/*_db.ctl",
    "/run/openvswitch/*_db.ctl",
    "/run/openvswitch/ovsdb-server.*.ctl",
)
CONTROL_WITHIN_S: Final = 0.5
# A server that has not joined has no cluster ID or one of zeros, and no log index.
UNSET: Final = (["set", []], ["uuid", "00000000-0000-0000-0000-000000000000"])
JOINING: Final = "it has not joined the cluster yet: check that it reaches the Raft port of a member"
KICK: Final = (
    "a server that rejoins gets a new ID, and the old one counts towards the quorum until you run "
    "ovs-appctl -t SOCKET cluster/kick DATABASE {id}"
)
RELAY_WARNING: Final = (
    "In Open vSwitch without pre-vote, such as 3.1, the reconnected server forces an election, and all writes stop "
    "for several seconds. Clients that list all servers need no relay."
)
_FIELD = re.compile(r"^(Term|Leader|Election timer|Log): (.+)$", re.MULTILINE)
_SERVER = re.compile(r"^ +\w+ \((\w+) at (?:tcp|ssl):(.+):(\d+)\)", re.MULTILINE)


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Ask a server for its clustered database, and the control socket if it is on this machine."""
    del url, access
    result = _call(connected, "transact", SELECT)
    rows = [row for row in result[0]["rows"] if row["model"] == "clustered"]
    if not rows:
        raise RefusedError("it serves no clustered database: check the port")
    if len(rows) > 1:
        raise RefusedError("it serves several clustered databases: run one server per database, as OVN does")
    return {"database": rows[0], "status": _status(rows[0]["name"], rows[0]["sid"][1])}


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return what a server said, checked. See ``Adapter``."""
    database, fields = told["database"], dict(_FIELD.findall(str(told["status"])))
    if database["cid"] in UNSET or database["index"] in UNSET:
        raise RefusedError(JOINING)
    own_id = _short(database["sid"][1])
    own = MemberReading(own_id, own_id, url, address=urlsplit(url).hostname or "")
    cluster_id = text_from(database["cid"][1], 100)
    if "Log" not in fields:
        return Answer(
            cluster_id,
            own_id,
            (own,),
            log_index=count_of(database["index"]),
            leader_id=own_id if database["leader"] else None if database["connected"] else "",
            lists_all=False,
        )
    leader_id = {"self": own_id, "unknown": ""}.get(fields["Leader"], fields["Leader"])
    return Answer(
        cluster_id,
        own_id,
        tuple(_servers(str(told["status"]), url)),
        term=count_of(fields["Term"]),
        log_index=count_of(fields["Log"].strip("[]").split(", ")[1]) - 1,
        leader_id=_short(leader_id) if leader_id else "",
        election_timeout_ms=count_of(fields["Election timer"], 2**31),
    )


def _servers(status: str, url: str) -> Iterator[MemberReading]:
    """Yield the servers that a status lists. Clients are taken to reach all at the same port."""
    parts = urlsplit(url)
    for server_id, host, port in _SERVER.findall(status)[:SERVERS_MAX]:
        name = _short(server_id)
        yield MemberReading(
            name,
            name,
            f"{parts.scheme}://{host}:{parts.port}"[:500],
            address=host.strip("[]")[:255],
            peer_port=count_of(port, 2**16),
        )


def _short(server_id: Any) -> str:
    """Return a server's ID as tools show it.

    Raises:
        ValueError: it is none.
    """
    digits = str(server_id)[:ID_DIGITS]
    int(digits, 16)
    return digits


def _status(name: str, server_id: str) -> str:
    """Return ``cluster/status`` of the server with this ID, or nothing when it does not run on this machine."""
    for pattern in CONTROL_SOCKETS:
        for path in Path("/").glob(pattern[1:]):
            with suppress(OSError, ValueError, KeyError), closing(socket.socket(socket.AF_UNIX)) as control:
                control.settimeout(CONTROL_WITHIN_S)
                control.connect(str(path))
                status = str(_call(control, "cluster/status", (name,)))
                if f"({server_id})" in status:
                    return status
    return ""


def _call(connected: socket.socket, method: str, params: tuple[Any, ...]) -> Any:
    """Return the result of one JSON-RPC call; the answer ends where its JSON does.

    Raises:
        ValueError: the answer is an error, too long, or no JSON.
    """
    connected.sendall(json.dumps({"id": 0, "method": method, "params": params}).encode())
    heard = b""
    while len(heard) <= ANSWER_MAX_BYTES:
        fresh = connected.recv(65_536)
        if not fresh:
            break
        heard += fresh
        with suppress(json.JSONDecodeError, UnicodeDecodeError):
            told = json.loads(heard)
            if told.get("error") is not None:
                raise ValueError(told["error"])
            return told["result"]
    if not heard:
        raise ConnectionResetError
    raise ValueError("no answer in JSON")
