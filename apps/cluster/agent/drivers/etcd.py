"""Asks a member of an etcd cluster by its HTTP gateway; only asks, but for ``move``. Even ``write`` changes nothing.

Status tells only the last *applied* term; ``raft.status`` of ``/debug/vars`` tells the current one, and the leader.
"""

import http.client
import json
import re
import socket
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final
from urllib.parse import urlsplit

from apps.cluster.agent.drivers.connection import ANSWER_WITHIN_S, Call
from apps.cluster.agent.drivers.etcd_settings import settings_find
from apps.cluster.agent.drivers.values import (
    Access,
    Answer,
    MemberReading,
    RefusedError,
    Told,
    count_of,
    text_from,
)
from apps.cluster.agent.drivers.web import Web

MEMBERS_MAX: Final = 50
WRITE_WITHIN_S: Final = 1.5
ALLOWED: Final = re.compile(
    "POST /v3/(cluster/member/list|maintenance/status|auth/authenticate)|GET /(debug/vars|version)"
)
MOVES: Final = re.compile("POST /v3/(auth/authenticate|maintenance/transfer-leadership)")
WRITES: Final = re.compile("POST /v3/kv/txn")
TOKENS_MAX: Final = 1000
# Errors that a login cures. A JWT has an old revision after any change to users or roles.
LOGIN_ERRORS: Final = ("user name is empty", "invalid auth token", "revision of auth store is old")
KEY: Final = b64encode(b"nfvportal").decode()
# Puts the key if its version is below 0, which it never is: etcd takes this through its log and stores nothing.
NO_CHANGE: Final = {
    "compare": [{"key": KEY, "target": "VERSION", "result": "LESS", "version": "0"}],
    "success": [{"requestPut": {"key": KEY}}],
}
# What etcd calls an alarm -> why it takes no writes, and what helps.
ALARMS: Final = {
    "NOSPACE": "the database is full. Compact and defragment it, then run etcdctl alarm disarm",
    "CORRUPT": "members have inconsistent data. Remove the one that etcdctl alarm list names, re-add it empty, "
    "then run etcdctl alarm disarm",
}
# What the gateway answers instead of JSON -> what an operator can do.
GATEWAY_WORDS: Final = {
    "Host header was unrecognized": "it accepts only names in its --host-whitelist: use one in the endpoint",
    "CommonName of client": "its authentication rejects client certificates with a CommonName: use one without",
}
NO_GATEWAY: Final = (
    "etcd responds, but not with its HTTP gateway: use the client port, usually 2379; "
    "if this is the client port, set enable-grpc-gateway to true and restart it"
)
ROOT_NEEDED: Final = "etcd 3.5.28 to 3.5.31 and 3.6.0 to 3.6.11 require one with the role root"
GRPC_ONLY: Final = "this port serves only gRPC: use the port of --listen-client-http-urls"
_tokens: dict[tuple[str, Access], str] = {}


class LoginRequiredError(RefusedError):
    """The request had no valid token."""


def ask(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Ask a member for everything, on one connection."""
    web = Web(connected, url, ALLOWED, {})
    members, status = _authenticated(
        web, url, access, lambda: (_members(web), _ask(web, "POST", "/v3/maintenance/status", {}))
    )
    variables = _ask(web, "GET", "/debug/vars", None)
    settings, has_defaults = settings_find(connected, variables.get("cmdline", ()))
    return {
        "members": members,
        "header": status["header"],
        "errors": status.get("errors", ()),
        "version": status.get("version"),
        "raft": variables["raft.status"],
        "options": [f"--{name}={value}" for name, value in settings.items()],
        "has_defaults": has_defaults,
    }


def move(call: Call, url: str, access: Access, member_id: str) -> Told:
    """Have the leader hand over to another member. Sent only when an operator asks for it."""
    return call(lambda connected: _move(connected, url, access, member_id), ANSWER_WITHIN_S)


def _move(connected: socket.socket, url: str, access: Access, member_id: str) -> Mapping[str, Any]:
    web = Web(connected, url, MOVES, {})
    body = {"targetID": str(int(member_id, 16))}
    path = "/v3/maintenance/transfer-leadership"
    return {"moved": _authenticated(web, url, access, lambda: _ask(web, "POST", path, body))}


def write(connected: socket.socket, url: str, access: Access) -> Mapping[str, Any]:
    """Try whether clients of the member can write, with ``NO_CHANGE``; sent only where an operator wants that.

    No password is needed: whether a user may write is checked after the log has taken the request.
    """
    del access
    connected.settimeout(WRITE_WITHIN_S)
    try:
        status, content = Web(connected, url, WRITES, {}).ask("POST", "/v3/kv/txn", NO_CHANGE)
    except TimeoutError:
        why = f"a test write timed out after {WRITE_WITHIN_S} s. Check for slow disks and packet loss between members"
        return {"refuses": why}
    why = "" if status == http.client.OK else error_message(content) or f"HTTP status {status}"
    is_taken = not why or "permission denied" in why or "user name is empty" in why
    return {"refuses": "" if is_taken else f"etcd reports {why}"}


def _members(web: Web) -> Any:
    """Return the list of members; a learner refuses to tell any but itself."""
    try:
        return _ask(web, "POST", "/v3/cluster/member/list", {})["members"][:MEMBERS_MAX]
    except RefusedError as error:
        if "not supported for learner" in str(error):
            return []
        raise


def error_message(content: bytes) -> str:
    """Return the text of an error response. Since 3.6 it has only ``code`` and ``message``."""
    body = json.loads(content)
    return text_from(body.get("error") or body["message"], 200)


def _authenticated(web: Web, url: str, access: Access, request: Callable[[], Any]) -> Any:
    """Make a request with the last token, and log in only on demand: a login runs bcrypt and needs a leader."""
    key = url, access
    if token := _tokens.get(key):
        web.headers["Authorization"] = token
    try:
        return request()
    except LoginRequiredError:
        if not access.user:
            raise
    except (OSError, http.client.HTTPException):
        _tokens.pop(key, None)  # some releases close the connection on an invalid token (etcd issue 20332)
        raise
    _tokens.pop(key, None)
    if len(_tokens) >= TOKENS_MAX:
        _tokens.clear()
    web.headers.pop("Authorization", None)
    login = {"name": access.user, "password": access.password}
    web.headers["Authorization"] = _tokens[key] = str(
        _ask(web, "POST", "/v3/auth/authenticate", login)["token"]
    )
    return request()


def answer(url: str, told: Mapping[str, Any]) -> Answer:
    """Return what a member said, checked. See ``Adapter``."""
    del url
    leader = int(told["raft"]["lead"], 16)
    return Answer(
        cluster_id=_hexadecimal(told["header"]["cluster_id"]),
        member_id=_hexadecimal(told["header"]["member_id"]),
        members=tuple(_member(row) for row in told["members"][:MEMBERS_MAX]),
        term=count_of(told["raft"]["term"]),
        log_index=count_of(told["raft"]["commit"]),
        last_index=max(
            (count_of(one["match"]) for one in told["raft"].get("progress", {}).values()), default=None
        ),
        leader_id=f"{leader:x}" if leader else "",
        has_pre_vote=_has_pre_vote(str(told["version"]), told["options"], told.get("has_defaults", True)),
        election_timeout_ms=_election_timeout_ms(told["options"]),
        refuses=_refuses(told),
        lists_all=bool(told["members"]),
    )


def _refuses(told: Mapping[str, Any]) -> str:
    """Return why clients cannot write, as far as it is known. Agents of before tell none."""
    errors = str(told.get("errors", ""))
    alarms = (why for alarm, why in ALARMS.items() if f"alarm:{alarm}" in errors)
    return next(alarms, text_from(told.get("write", ""), 300))


def _settings(options: Sequence[str]) -> dict[str, str]:
    pairs = (str(option).lstrip("-").partition("=") for option in options)
    return {name: value for name, _, value in pairs}


def _has_pre_vote(version: str, options: Sequence[str], has_defaults: bool) -> bool | None:
    """Return whether a member asks before it calls an election: since 3.5 unless somebody turned it off."""
    settings = _settings(options)
    if "pre-vote" in settings:
        return settings["pre-vote"].lower() not in ("false", "0", "f", "no", "n", "off")
    if not has_defaults or "config-file" in settings:  # older agents send that flag
        return None
    release = [int(part) for part in version.split(".")[:2] if part.isdecimal()]
    return release >= [3, 5] if len(release) == 2 else None


def _election_timeout_ms(options: Sequence[str]) -> int | None:
    value = _settings(options).get("election-timeout", "")
    return count_of(value, 2**31) if value.isdecimal() else None


def _ask(web: Web, method: str, path: str, body: object) -> Any:
    """Return one answer, parsed."""
    try:
        status, content = web.ask(method, path, body)
    except http.client.BadStatusLine as error:
        if error.args[0][:4:3] == "\0\4":  # a frame of settings, with which HTTP/2 begins
            raise RefusedError(GRPC_ONLY) from error
        raise
    if status == http.client.OK:
        return json.loads(content)
    if status == http.client.NOT_FOUND and b"etcdserver" in web.ask("GET", "/version")[1]:
        raise RefusedError(NO_GATEWAY)
    for sign, words in GATEWAY_WORDS.items():
        if sign.encode() in content:
            raise RefusedError(words)
    why = error_message(content)
    if "invalid user ID or password" in why:
        raise RefusedError("authentication failed: check the user name and password")
    if status == http.client.SERVICE_UNAVAILABLE and not why.startswith("etcdserver"):
        raise RefusedError(
            f"its HTTP gateway cannot connect to etcd ({why}): "
            "reissue its certificate so that it is also valid for clients (extendedKeyUsage clientAuth)"
        )
    denied = f"the request was denied ({why}): configure a user; {ROOT_NEEDED}"
    if any(sign in why for sign in LOGIN_ERRORS):
        raise LoginRequiredError(denied)
    raise RefusedError(denied if "permission denied" in why else f"the request failed ({why})")


def _member(row: Mapping[str, Any]) -> MemberReading:
    urls = [str(url)[:500] for url in row.get("clientURLs", ())]
    member_id = _hexadecimal(row["ID"])
    peer = urlsplit(str(next(iter(row.get("peerURLs", ())), ""))[:500])
    return MemberReading(
        member_id,
        text_from(row.get("name", ""), 100) or member_id,
        urls[0] if urls else "",
        bool(row.get("isLearner")),
        address=(peer.hostname or "")[:255],
        peer_port=peer.port,
    )


def _hexadecimal(number: str) -> str:
    return f"{count_of(number, 2**64):x}"
