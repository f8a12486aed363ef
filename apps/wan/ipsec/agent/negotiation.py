"""Keeps strongSwan's connections equal to the wanted ones, initiates them, and finds out why they fail."""

import contextlib
import re
import threading
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from apps.wan.ipsec.agent.connections import Connection
from apps.wan.ipsec.agent.vici import Message, Vici
from apps.wan.ipsec.engine.status import MAX_DETAIL, Cause, Selectors, TunnelStatus, cause_of, uncovered

RETRY_S: Final = 10.0
_AT_ONCE: Final = -1
_ROUTINE: Final = re.compile(
    r"(sending|received) packet|(generating|parsed) INFORMATIONAL \w+ \d+ \[ \]|sending (DPD|keep)"
)
_CARRYING: Final = ("INSTALLED", "UPDATING", "REKEYING", "REKEYED")


@dataclass(frozen=True, slots=True)
class Negotiated:
    """The state of a tunnel, and the selectors of its child SAs."""

    status: TunnelStatus
    children: Sequence[Selectors] = ()


class Negotiation:
    """Thread-safe. Methods block, and raise ``OSError`` if strongSwan does not respond."""

    def __init__(self, socket: Path) -> None:
        self._socket, self._lock = socket, threading.RLock()
        self._log: Vici | None = None
        self._connections: dict[str, Connection] = {}
        self._failures: dict[str, tuple[Cause, str]] = {}
        self._retry_at_s: dict[str, float] = {}
        self._settled: dict[int, Negotiated] | None = None

    def ensure(self, connections: Sequence[Connection]) -> None:
        """Load these connections, and end all others. One that has not changed is not disturbed."""
        wanted = {each.name: each for each in connections}
        with self._lock, Vici(self._socket) as vici:
            loaded = set(vici.call("get-conns")["conns"])
            self._connections, self._settled = wanted, None
            if loaded == wanted.keys():
                return
            for name in loaded - wanted.keys():
                vici.call("unload-conn", {"name": name})
                self._failures.pop(name, None)
                self._retry_at_s.pop(name, None)
            vici.call("clear-creds")
            for name, each in wanted.items():
                vici.call(*each.secret)
                vici.call("load-conn", {name: each.settings})

    def poll(self) -> dict[int, Negotiated]:
        """Initiate what is missing, and return the state of each tunnel by its number.

        While all are complete and the log has no news, that costs one system call.
        """
        with self._lock:
            if not self._read_log() and self._settled is not None:
                return self._settled
            with Vici(self._socket) as vici:
                associations = _associations(vici)
                self._advance(vici, associations)
            found = {
                each.tunnel.number: self._state_of(each, associations.get(name, ()))
                for name, each in self._connections.items()
            }
            is_complete = associations.keys() == self._connections.keys() and not any(
                _missing(each, associations[name]) for name, each in self._connections.items()
            )
            self._settled = found if is_complete else None
            return found

    def close(self) -> None:
        """Stop reading the log, and forget the failures."""
        with self._lock:
            if self._log:
                self._log.close()
            self._log, self._failures, self._retry_at_s = None, {}, {}

    def _read_log(self) -> bool:
        """Note the failures; return whether anything may have changed."""
        try:
            events = self._log.events() if self._log else []
        except OSError:  # strongSwan has restarted
            self.close()
        if self._log is None:
            self._log = Vici(self._socket)
            self._log.subscribe("log")
            return True
        for event in events:
            name, line = event.get("ikesa-name", ""), event.get("msg", "")
            cause = cause_of(line) if name in self._connections else Cause.NONE
            # Userspace ESP cannot install selectors without an address of the gateway, and logs both causes.
            is_consequence = cause == Cause.GATEWAY and Cause.NETWORKS in self._failures.get(name, ())
            if cause and not is_consequence:
                self._failures[name] = cause, line[:MAX_DETAIL]
        return any(not _ROUTINE.match(event.get("msg", "")) for event in events)

    def _advance(self, vici: Vici, associations: Mapping[str, Sequence[Message]]) -> None:
        former = associations.keys() - self._connections.keys()
        for name in former:
            with contextlib.suppress(OSError):  # it may have ended meanwhile
                vici.call("terminate", {"ike": name, "force": "yes", "timeout": _AT_ONCE})
        # While a former SA exists, a new one would not ask the peer to forget it.
        for name, connection in () if former else self._connections.items():
            self._initiate(vici, connection, associations.get(name, ()))

    def _initiate(self, vici: Vici, connection: Connection, associations: Sequence[Message]) -> None:
        name, missing = connection.name, _missing(connection, associations)
        is_busy = any(
            each["state"] != "ESTABLISHED" or each.get("tasks-queued") or each.get("tasks-active")
            for each in associations
        )
        if not missing or is_busy or time.monotonic() < self._retry_at_s.get(name, 0):
            return
        # Further child SAs follow once the IKE SA exists, so that they all use it.
        for child in missing if associations else missing[:1]:
            vici.call("initiate", {"ike": name, "child": child, "timeout": _AT_ONCE})
        is_first = not associations and name not in self._failures
        self._retry_at_s[name] = time.monotonic() + (1 if is_first else RETRY_S)

    def _state_of(self, connection: Connection, associations: Sequence[Message]) -> Negotiated:
        peer, installed = connection.peer, _children(associations)
        children = [Selectors(each["local-ts"], each["remote-ts"]) for each in installed]
        missing = uncovered(children, peer.local_prefixes, peer.prefixes)
        if not missing:
            self._failures.pop(connection.name, None)
        cause, detail = self._failures.get(connection.name, (Cause.NONE, ""))
        if missing and (cause == Cause.NETWORKS or not _missing(connection, associations)):
            cause, detail = Cause.NETWORKS, ", ".join(missing)[:MAX_DETAIL]
        elif installed and cause != Cause.ESP_PROPOSAL:
            cause, detail = Cause.NONE, ""  # of an earlier attempt
        is_up = any(
            child.touches(near, far)
            for child in children
            for near in peer.local_prefixes
            for far in peer.prefixes
        )
        algorithms = _algorithms(installed[0]) if installed else ""
        status = TunnelStatus(connection.tunnel.number, is_up, cause, detail, connection.uplink, algorithms)
        return Negotiated(status, sorted(children))


def _associations(vici: Vici) -> Mapping[str, Sequence[Message]]:
    """Return the IKE SAs of each connection. One that a stranger has begun has none yet."""
    vici.subscribe("list-sa")
    vici.call("list-sas")
    found = defaultdict(list)
    for event in vici.events():
        for name, association in event.items():
            if name != "(unnamed)":
                found[name].append(association)
    return found


def _children(associations: Sequence[Message]) -> list[Message]:
    return [
        child for each in associations for child in each["child-sas"].values() if child["state"] in _CARRYING
    ]


def _missing(connection: Connection, associations: Sequence[Message]) -> list[str]:
    present = {child["name"] for child in _children(associations)}
    return [child for child in connection.settings["children"] if child not in present]


def _algorithms(child: Message) -> str:
    cipher = "-".join(filter(None, (child.get("encr-alg"), child.get("encr-keysize"))))
    return ", ".join(filter(None, (cipher, child.get("integ-alg"))))
