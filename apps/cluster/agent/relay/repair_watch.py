"""A member's part in verifying a repair: it resets stalled peer connections, tests writes and tests the relay.

The portal requests this with ``{"id": 17, "cut": ["b"], "for_s": 15}``; ``cut`` names the peers that were unreachable.
The checks block, so each has a thread.
"""

import logging
import socket
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from apps.cluster.agent.probes.peer_connections import stalled_reset
from apps.cluster.agent.probes.syn_probes import port_probe
from apps.cluster.agent.relay.hop_probes import hops_probe
from apps.cluster.agent.relay.tunnel import interface_name
from apps.cluster.engine.peer_checks import PortState
from apps.cluster.engine.repair_results import RepairReport
from nfvportal.common.checks import fields_of, list_of, number_of, text_of, whole_of

logger = logging.getLogger(__name__)
ROUND_S: Final = 0.25
# The pause after a successful test write. With authentication, every member logs each one as denied.
REWRITE_AFTER_S: Final = 5.0
# A hop counts as blocked after this many probes without a response.
HOP_ROUNDS: Final = 12


@dataclass(frozen=True, slots=True)
class Request:
    """See the module."""

    id: int
    cut: frozenset[str]
    for_s: float


def request_of(value: object) -> Request:
    """Return the checked request.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    row = fields_of("verify", value, required=("id", "cut", "for_s"))
    return Request(
        whole_of("verify.id", row["id"], 1, 2**63 - 1),
        frozenset(text_of("verify.cut", name, 150) for name in list_of("verify.cut", row["cut"], 0, 50)),
        number_of("verify.for_s", row["for_s"], 0, 600),
    )


@dataclass(frozen=True, slots=True)
class LocalMember:
    """The member on this host.

    Args:
        number: of its cluster.
        peers: name -> address.
        ports: returns the peer ports that are known, by name; that of this member has the empty name.
        write: tries a write and returns why it failed; ``None`` if its software has no write probe.
    """

    number: int
    address: str
    peers: Mapping[str, str]
    ports: Callable[[], Mapping[str, int]]
    write: Callable[[], str] | None


class RepairWatch:
    """Works on one request until it expires or is closed."""

    def __init__(self, request: Request, member: LocalMember) -> None:
        self.request, self._member = request, member
        self._until_s = time.monotonic() + request.for_s
        self._closed = threading.Event()
        self._write_error: str | None = None
        self._reset_error = ""
        self._received: frozenset[str] = frozenset()
        self._returned: frozenset[str] = frozenset()
        self._hop_rounds = 0
        checks: list[Callable[[], None]] = [partial(self._reconnect, peer) for peer in member.peers]
        for work in (self._write, self._probe_hops, *checks):
            threading.Thread(target=work, name="verify repair", daemon=True).start()

    @property
    def report(self) -> RepairReport:
        """The results so far."""
        peers = self._member.peers if self._hop_rounds >= HOP_ROUNDS else {}
        return RepairReport(
            self.request.id,
            self._write_error,
            self._reset_error,
            {name: address in self._received for name, address in peers.items()},
            {name: address in self._returned for name, address in peers.items()},
        )

    def close(self) -> None:
        """Stop checking."""
        self._closed.set()

    def _is_active(self, after_s: float = 0.0) -> bool:
        return not self._closed.wait(after_s) and time.monotonic() < self._until_s

    def _write(self) -> None:
        while self._member.write and self._is_active(REWRITE_AFTER_S if self._write_error == "" else ROUND_S):
            self._write_error = self._member.write()

    def _probe_hops(self) -> None:
        member = self._member
        while self._is_active():
            try:
                received, returned = hops_probe(
                    interface_name(member.number), member.address, member.peers.values(), ROUND_S
                )
            except OSError:  # there is no relay, or not yet
                self._closed.wait(ROUND_S)
            else:
                self._received |= received
                self._returned |= returned
                self._hop_rounds += 1

    def _reconnect(self, peer: str) -> None:
        """Reset the stalled connections to a peer once it is reachable: earlier, the resets would be lost too."""
        pause_s = 0.0
        while self._is_active(pause_s):
            pause_s, host = ROUND_S, self._member.peers[peer]
            own_port = self._member.ports().get("")
            port = self._member.ports().get(peer, own_port)
            try:
                address = socket.gethostbyname(host)
                if not port or port_probe((address, port)).state is not PortState.OPEN:
                    continue
            except (OSError, UnicodeError):  # the diagnosis reports names that do not resolve
                continue
            try:
                count = stalled_reset((address, port), own_port, was_cut=peer in self.request.cut)
            except OSError as error:
                self._reset_error = str(error)
            else:
                logger.info("reset %d stalled connections to %s", count, peer)
            return
