"""Polls an OpenDaylight controller through Jolokia, and transfers leadership through RESTCONF.

Each shard of its two data stores is a Raft group. Every member has the default configuration shard, so that one gives
the member list, the term and the log.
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
SHARDS_MAX: Final = 100
TOLD: Final = (
    "ShardName", "Leader", "CurrentTerm", "LastIndex", "LastTerm", "PeerAddresses", "PeerVotingStates", "Voting",
    "FollowerInfo", "RaftState",
)  # fmt: skip
SHARDS: Final = f"/jolokia/read/org.opendaylight.controller:Category=Shards,*/{','.join(TOLD)}"
ALLOWED: Final = re.compile(re.escape(f"GET {SHARDS}"))
MAKE_LEADER: Final = "/rests/operations/cluster-admin:make-leader-local"
MOVES: Final = re.compile(f"{ALLOWED.pattern}|POST {MAKE_LEADER}")
CUT_EFFECT: Final = (
    "OpenDaylight's split-brain resolver restarts members that do not reach each other, "
    "about 10 s after the cut and again for as long as it lasts."
)
TRANSFER_WARNING: Final = "This moves every shard. It helps only if the split-brain resolver is turned off."
_PLACE = re.compile(r"@(\[[^\]]+\]|[^:/\s]+):(\d+)/")


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Return the attributes of the default configuration shard, and under ``shards`` the leaders of all."""
    beans = _beans(Web(connected, url, ALLOWED, basic_login(access)))
    default = next((bean for bean in beans if bean["ShardName"].endswith(SHARD)), None)
    if default is None:
        raise RefusedError("it has no default configuration shard: check that the controller has started")
    shards = {_shard_of(bean["ShardName"]): _leader_of(bean) for bean in beans}
    return {**{name: default.get(name) for name in TOLD}, "shards": shards}


def move(connected: socket.socket, url: str, access: Access, member_id: str) -> Mapping[str, Any]:
    """Make the member that is asked the leader of all its shards."""
    web = Web(connected, url, MOVES, {**basic_login(access), "Content-Type": "application/json"})
    for shard in (_shard_of(bean["ShardName"]) for bean in _beans(web) if _leader_of(bean) != member_id):
        name, _, store = shard.rpartition("-")
        status, _ = web.ask("POST", MAKE_LEADER, {"input": {"shard-name": name, "data-store-type": store}})
        if status not in (http.client.OK, http.client.NO_CONTENT):
            raise RefusedError(
                f"the transfer of {shard} failed (HTTP status {status}): it needs RESTCONF and an administrator's login"
            )
    return {}


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return what a controller said, checked. See ``Adapter``."""
    own_id = _member_of(told["ShardName"])
    own = MemberReading(own_id, own_id, url, told["Voting"] is False, address=urlsplit(url).hostname or "")
    votes = _pairs(told["PeerVotingStates"])
    addresses = list(_pairs(told["PeerAddresses"]).items())[:MEMBERS_MAX]
    peers = [_peer(shard, place, votes.get(shard) != "false", url) for shard, place in addresses]
    shards = {  # older agents send none
        text_from(name, 100): text_from(leader, 100)
        for name, leader in [*told.get("shards", {}).items()][:SHARDS_MAX]
    }
    leaderless = ", ".join(sorted(name for name, leader in shards.items() if not leader))
    return Answer(
        # There is no name for the whole; all members list the same ones.
        cluster_id=",".join(sorted(member.member_id for member in (own, *peers))),
        member_id=own_id,
        members=(own, *peers),
        term=count_of(told["CurrentTerm"]),
        log_index=_entry(told["LastIndex"]),
        log_term=_entry(told["LastTerm"]),
        leader_id=_leader_of(told),
        shards=shards,
        refuses=f"these shards have no leader: {leaderless}" if leaderless and _leader_of(told) else "",
        hears={_member_of(one["id"]): one["active"] is True for one in told["FollowerInfo"] or ()},
    )


def _peer(shard: str, place: str, has_vote: bool, url: str) -> MemberReading:
    """Return another member. Clients are taken to reach all at the same port; who never was up has no place."""
    name, parts, host = _member_of(shard), urlsplit(url), _PLACE.search(place)
    if host is None:
        return MemberReading(name, name, "", not has_vote)
    peer_url = f"{parts.scheme}://{host[1]}:{parts.port}"[:500]
    return MemberReading(
        name,
        name,
        peer_url,
        not has_vote,
        address=host[1].strip("[]")[:255],
        peer_port=count_of(host[2], 2**16),
    )


def _pairs(text: Any) -> dict[str, str]:
    """Return what Jolokia tells of peers: ``SHARD: WORD, SHARD: WORD``."""
    pairs = (pair.partition(":") for pair in str(text or "").split(",") if pair.strip())
    return {name.strip(): word.strip() for name, _, word in pairs}


def _member_of(shard: Any) -> str:
    """Return the member that has a shard: ``member-1`` of ``member-1-shard-default-config``."""
    return text_from(str(shard).partition("-shard-")[0], 100)


def _shard_of(shard: str) -> str:
    """Return ``default-config`` of ``member-1-shard-default-config``."""
    return shard.partition("-shard-")[2]


def _leader_of(bean: Mapping[str, Any]) -> str:
    """Return the member that leads a shard. One that has lost its quorum still names itself."""
    return "" if bean.get("RaftState") == "IsolatedLeader" else _member_of(bean["Leader"] or "")


def _entry(number: Any) -> int:
    """Return a term or index of the log; -1 stands for a log without entries."""
    return count_of(max(0, int(number)))


def _beans(web: Web) -> list[Mapping[str, Any]]:
    """Return the attributes of each shard."""
    told = web.get(SHARDS)
    if told["status"] != http.client.OK:
        raise RefusedError(
            f"the Jolokia request failed (status {told['status']}): check that the controller has started"
        )
    return [*told["value"].values()]
