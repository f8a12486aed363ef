"""Polls an OpenDaylight controller through Jolokia, and transfers leadership through RESTCONF.

Each shard of its two data stores is a Raft group. Every member has the default configuration shard, so that one gives
the member list, the term and the log.
"""

import http.client
import json
import re
import socket
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.connection import ANSWER_WITHIN_S, Call
from apps.cluster.agent.drivers.values import (
    Access,
    Answer,
    MemberReading,
    RefusedError,
    Told,
    count_of,
    text_from,
)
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
MOVES: Final = re.compile(f"POST {MAKE_LEADER}")
MOVES_WITHIN_S: Final = 60.0  # the controller's limit for one shard
AWAITED_S: Final = 15.0  # for a shard's result; the default election timeout is 10 s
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


def move(call: Call, url: str, access: Access, member_id: str) -> Told:
    """Make the member that is asked the leader of all its shards.

    Each request returns only after its shard's election, so all are sent at once, and a slow one holds up no other.
    """
    told = call(lambda connected: ask(connected, url, access), ANSWER_WITHIN_S)
    if isinstance(told, str):
        return told
    shards = [shard for shard, leader in told["shards"].items() if leader != member_id][:SHARDS_MAX]

    def request(shard: str) -> Told:
        return call(lambda connected: _shard_move(connected, url, access, shard), AWAITED_S + ANSWER_WITHIN_S)

    failed: dict[str, list[str]] = {}
    with ThreadPoolExecutor(len(shards) or 1) as pool:
        for shard, result in zip(shards, pool.map(request, shards), strict=True):
            if isinstance(result, str):
                failed.setdefault(result, []).append(shard)
    return (
        "; ".join(f"the transfer of {', '.join(names)} failed: {why}" for why, names in failed.items()) or {}
    )


def _shard_move(connected: socket.socket, url: str, access: Access, shard: str) -> Mapping[str, Any]:
    headers = {**basic_login(access), "Content-Type": "application/json", "Accept": "application/json"}
    name, _, store = shard.rpartition("-")
    connected.settimeout(AWAITED_S)
    try:
        status, content = Web(connected, url, MOVES, headers).ask(
            "POST", MAKE_LEADER, {"input": {"shard-name": name, "data-store-type": store}}
        )
    except TimeoutError:  # the controller goes on, and the repair's verification has the result
        return {}
    if status in (http.client.OK, http.client.NO_CONTENT):
        return {}
    if status in (http.client.UNAUTHORIZED, http.client.FORBIDDEN):
        raise RefusedError(f"it needs an administrator's login (HTTP status {status})")
    if reason := _error_of(content):
        raise RefusedError(f"the controller reports: {reason}")
    advice = "install RESTCONF" if status == http.client.NOT_FOUND else "check the controller's log"
    raise RefusedError(f"HTTP status {status}: {advice}")


def _error_of(content: bytes) -> str:
    """Return the message of a RESTCONF error (RFC 8040, section 7.1), with its cause; empty for other content."""
    with suppress(ValueError, LookupError, TypeError, AttributeError):
        body = json.loads(content)
        error = (body.get("ietf-restconf:errors") or body["errors"])["error"][0]
        parts = (str(error.get(name) or "").partition("\n")[0] for name in ("error-message", "error-info"))
        return ": ".join(filter(None, parts))[:300]
    return ""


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
