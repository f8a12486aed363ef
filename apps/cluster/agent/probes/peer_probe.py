"""Checks what a member needs to reach a peer: its name, its TCP port and full-size packets.

The checks block, so each has a thread: a resolver that hangs delays neither other probes nor polling.
"""

import socket
import threading
import time
from dataclasses import replace
from typing import Final

from apps.cluster.agent.probes.peer_connections import is_flowing
from apps.cluster.agent.probes.syn_probes import port_probe, size_probe
from apps.cluster.engine.peer_checks import PeerCheck, PortState

PORT_EVERY_S: Final = 1.0
SIZE_EVERY_S: Final = 3.0
RESOLVE_EVERY_S: Final = 5.0
RESOLVE_WITHIN_S: Final = 7.0  # glibc tries the next name server after 5 s


class Resolver:
    """Resolves a host repeatedly. ``address`` is the last IPv4 address that it had; empty if there was none."""

    def __init__(self, host: str) -> None:
        self.address = self._error = ""
        self._started_s: float | None = None
        self._closed = threading.Event()
        threading.Thread(target=self._run, args=(host,), name=f"resolve {host}", daemon=True).start()

    @property
    def error(self) -> str:
        """Why the name does not resolve now; empty if it does."""
        started_s = self._started_s
        is_overdue = started_s is not None and time.monotonic() - started_s > RESOLVE_WITHIN_S
        return self._error or ("the resolver does not respond" if is_overdue else "")

    def close(self) -> None:
        """Stop resolving."""
        self._closed.set()

    def _run(self, host: str) -> None:
        while True:
            self._started_s = time.monotonic()
            try:
                found = [str(row[4][0]) for row in socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)]
            except (OSError, UnicodeError) as error:
                found, self._error = [], getattr(error, "strerror", None) or "invalid name"
            else:
                self._error = ""
                if self.address not in found:
                    self.address = next((one for one in found if ":" not in one), "")
            self._started_s = None
            if host in found or self._closed.wait(RESOLVE_EVERY_S):
                return


class PeerProbe:
    """Probes one peer, once ``port_set`` has named its port."""

    def __init__(self, host: str) -> None:
        self.resolver = Resolver(host)
        self._check = PeerCheck()
        self._port: int | None = None
        self._own_port: int | None = None
        self._is_closed = False
        self._next_size_s = 0.0
        self._restart = threading.Event()
        threading.Thread(target=self._run, name=f"probe {host}", daemon=True).start()

    @property
    def check(self) -> PeerCheck:
        """The current results."""
        is_pending = self._restart.is_set() and self._check.tcp is not None
        check = PeerCheck(self._port, PortState.PENDING) if is_pending else self._check
        return replace(check, dns_error=self.resolver.error)

    def port_set(self, port: int, own_port: int | None) -> None:
        """Probe this port from now on. The peer connects to ``own_port``."""
        self._own_port = own_port
        if port != self._port:
            self._port = port
            self.restart()

    def restart(self) -> None:
        """Discard the results, including those under way, and probe again: the path has changed."""
        self._restart.set()

    def close(self) -> None:
        """Stop probing."""
        self._is_closed = True
        self._restart.set()
        self.resolver.close()

    def _run(self) -> None:
        while not self._is_closed:
            started_s = time.monotonic()
            if self._restart.is_set():
                self._check, self._next_size_s = self.check, 0.0
                self._restart.clear()
            try:
                self._probe()
            except OSError:  # a local shortage of sockets says nothing about the peer
                self._check = PeerCheck()
            self._restart.wait(started_s + PORT_EVERY_S - time.monotonic())

    def _probe(self) -> None:
        address, port = self.resolver.address, self._port
        if not address or port is None:
            self._check = PeerCheck()
            return
        handshake = port_probe((address, port))
        if handshake.state is not PortState.OPEN:
            self._check = PeerCheck(
                port, handshake.state, is_flowing=is_flowing((address, port), self._own_port)
            )
        elif not self._check.is_open:
            self._check = PeerCheck(port, handshake.state)
        if handshake.state is PortState.OPEN and time.monotonic() >= self._next_size_s:
            passes = size_probe(handshake.local, (address, port), handshake.packet_bytes)
            self._check = PeerCheck(port, handshake.state, handshake.packet_bytes, passes)
            self._next_size_s = time.monotonic() + (0 if passes is False else SIZE_EVERY_S)
