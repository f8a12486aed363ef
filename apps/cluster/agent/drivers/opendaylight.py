"""Asks an OpenDaylight controller by Jolokia; only asks, never writes.

Each shard of its data is a Raft cluster of its own; watched is ``default`` of the configuration: every member has it.
Written from its documentation; never tried on a real one.
"""

import http.client
import re
import socket
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.values import Access, Answer, MemberReading, RefusedError, count_of, text_from
from apps.cluster.agent.drivers.web import Web, basic_login

MEMBERS_MAX: Final = 50
SHARD: Final = "-shard-default-config"
BEANS: Final = "/jolokia/read/org.opendaylight.controller:type=DistributedConfigDatastore,Category="
MANAGER: Final = f"{BEANS}ShardManager,name=shard-manager-config"
ALLOWED: Final = re.compile(f"GET ({re.escape(MANAGER)}|{re.escape(BEANS)}Shards,name=[\\w.-]+{SHARD})")
TOLD: Final = (
    "ShardName", "Leader", "CurrentTerm", "LastIndex", "LastTerm", "PeerAddresses", "PeerVotingStates", "Voting",
    "FollowerInfo", "RaftState",
)  # fmt: skip
_HOST = re.compile(r"@(\[[^\]]+\]|[^:/\s]+):\d+/")


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Ask a controller which shards it has, then for the one that is watched."""
    web = Web(connected, url, ALLOWED, basic_login(access))
    shards = [str(name) for name in _read(web, MANAGER)["LocalShards"]]
    shard = next((name for name in shards if name.endswith(SHARD)), None)
    if shard is None:
        raise RefusedError("it has no default configuration shard, which is the only one monitored")
    told = _read(web, f"{BEANS}Shards,name={shard}")
    return {name: told.get(name) for name in TOLD}


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return what a controller said, checked. See ``Adapter``."""
    own_id = _member_of(told["ShardName"])
    own = MemberReading(own_id, own_id, url, told["Voting"] is False, address=urlsplit(url).hostname or "")
    votes = _pairs(told["PeerVotingStates"])
    addresses = list(_pairs(told["PeerAddresses"]).items())[:MEMBERS_MAX]
    peers = [_peer(shard, place, votes.get(shard) != "false", url) for shard, place in addresses]
    return Answer(
        # There is no name for the whole; all members list the same ones.
        cluster_id=",".join(sorted(member.member_id for member in (own, *peers))),
        member_id=own_id,
        members=(own, *peers),
        term=count_of(told["CurrentTerm"]),
        log_index=_entry(told["LastIndex"]),
        log_term=_entry(told["LastTerm"]),
        # A leader that has lost its quorum still names itself. Older agents do not send the state.
        leader_id="" if told.get("RaftState") == "IsolatedLeader" else _member_of(told["Leader"] or ""),
        hears={_member_of(one["id"]): one["active"] is True for one in told["FollowerInfo"] or ()},
    )


def _peer(shard: str, place: str, has_vote: bool, url: str) -> MemberReading:
    """Return another member. Clients are taken to reach all at the same port; who never was up has no place."""
    name, parts, host = _member_of(shard), urlsplit(url), _HOST.search(place)
    if host is None:
        return MemberReading(name, name, "", not has_vote)
    peer_url = f"{parts.scheme}://{host[1]}:{parts.port}"[:500]
    return MemberReading(name, name, peer_url, not has_vote, address=host[1].strip("[]")[:255])


def _pairs(text: Any) -> dict[str, str]:
    """Return what Jolokia tells of peers: ``SHARD: WORD, SHARD: WORD``."""
    pairs = (pair.partition(":") for pair in str(text or "").split(",") if pair.strip())
    return {name.strip(): word.strip() for name, _, word in pairs}


def _member_of(shard: Any) -> str:
    """Return the member that has a shard: ``member-1`` of ``member-1-shard-default-config``."""
    return text_from(str(shard).removesuffix(SHARD), 100)


def _entry(number: Any) -> int:
    """Return a term or index of the log; -1 stands for a log without entries."""
    return count_of(max(0, int(number)))


def _read(web: Web, path: str) -> Mapping[str, Any]:
    """Return the attributes of one bean; Jolokia's own status stands beside them."""
    told = web.get(path)
    if told["status"] != http.client.OK:
        raise RefusedError(
            f"the Jolokia request failed (status {told['status']}): check that the controller has started"
        )
    value: Mapping[str, Any] = told["value"]
    return value
