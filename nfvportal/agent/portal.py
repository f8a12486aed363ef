"""Connects to the portal: to whichever of its servers responds, over whichever uplink works."""

import asyncio
import contextlib
import http.client
import logging
import math
import random
import socket
import time
from collections.abc import AsyncGenerator
from ipaddress import ip_address, ip_interface
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from websockets.asyncio.client import ClientConnection, connect, unix_connect
from websockets.exceptions import InvalidHandshake

from nfvportal.agent.portal_names import PortalNames
from nfvportal.agent.portal_routes import ROUTES, NetworkPath
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netlink import family_of
from nfvportal.datapath.linux.uplinks import all_uplinks, ports
from nfvportal.sdk.tls import client_context

logger = logging.getLogger(__name__)
PATH: Final = "/ws/agent/"
OPEN_TIMEOUT_S: Final = 5.0
HEAD_START_S: Final = 1.0  # of each path over the next one
DOWNLOAD_TIMEOUT_S: Final = 30.0


class Opened(NamedTuple):
    """A websocket to the portal, and its path; a Unix socket has none."""

    socket: ClientConnection
    path: NetworkPath | None = None

    @property
    def is_fallback(self) -> bool:
        """Whether it bypasses the system's routing."""
        return bool(self.path and self.path.uplink)


class Portal:
    """Where the portal listens: ``unix:/path`` or ``ws://host:port`` / ``wss://host``.

    ``failed_source`` is the local address of a connection that stalled; its paths are tried last, once.
    ``responded_s`` is the monotonic time at which a server last responded at all, even with an error.
    ``spread_s`` is how long the portal needs to admit all its agents, as its last welcome said.

    Raises:
        InvalidInputError: the address is neither.
    """

    def __init__(self, address: str) -> None:
        self.address, self.is_local = address, address.startswith("unix:/")
        try:
            self._url = urlsplit(address)
            self._is_secure = self._url.scheme == "wss"
            self._port = self._url.port or (443 if self._is_secure else 80)
        except ValueError as error:
            raise InvalidInputError("portal", f"must be a valid URL: {error}") from error
        self._host = self._url.hostname or ""
        if not (self.is_local or (self._url.scheme in {"ws", "wss"} and self._host)):
            raise InvalidInputError("portal", "must be unix:/path/to/socket, ws://host:port or wss://host")
        self.routes = ROUTES
        self.names = PortalNames(self._host, self.routes)
        self.failed_source = ""
        self.spread_s = 0.0
        self.responded_s = -math.inf
        self._last_server = ""

    async def open(self, token: str) -> ClientConnection:
        """Return the websocket of ``connect``."""
        return (await self.connect(token)).socket

    async def connect(self, token: str) -> Opened:
        """Connect with the device token over the first path that works.

        Raises:
            OSError, InvalidHandshake: no path works.
        """
        if self.is_local:
            file = self.address.removeprefix("unix:")
            return Opened(await unix_connect(file, f"ws://nfvportal{PATH}", **_options(token, self.spread_s)))
        failure: Exception = OSError(f"could not resolve {self._host}")
        tried: set[str] = set()
        async with contextlib.aclosing(self._server_lists()) as server_lists:
            async for servers in server_lists:
                if untried := [server for server in servers if server not in tried]:
                    tried.update(untried)
                    try:
                        opened = await self.connect_by(token, await asyncio.to_thread(self._paths, untried))
                    except (OSError, InvalidHandshake) as error:
                        failure = error
                        continue
                    self.names.remember(servers)
                    return opened
        raise failure

    async def connect_by(self, token: str, paths: list[NetworkPath]) -> Opened:
        """Connect over one of these paths, preferring the earlier ones.

        TCP connections overlap, as in RFC 8305. Handshakes do not: the portal keeps only a device's newest.
        """
        waiting, errors = list(paths), []
        attempts: dict[asyncio.Task[socket.socket], NetworkPath] = {}
        try:
            while waiting or attempts:
                if waiting:
                    path = waiting.pop(0)
                    attempts[asyncio.create_task(self._dial(path))] = path
                await asyncio.wait(attempts, timeout=HEAD_START_S, return_when=asyncio.FIRST_COMPLETED)
                for attempt in [attempt for attempt in attempts if attempt.done()]:
                    path = attempts.pop(attempt)
                    try:
                        return await self._handshake(token, attempt.result(), path)
                    except (OSError, InvalidHandshake) as error:  # includes timeouts, and a proxy's 502
                        logger.debug("%s is unavailable: %r", path, error)
                        errors.append(error)
                        if isinstance(error, ConnectionRefusedError | InvalidHandshake):
                            self.responded_s = time.monotonic()
        finally:
            for attempt in attempts:
                if not attempt.cancel() and not attempt.exception():
                    attempt.result().close()
        raise next((error for error in errors if str(error)), TimeoutError(f"no response from {self._host}"))

    async def download(self, path: NetworkPath | None, file: str, limit_bytes: int, token: str = "") -> bytes:
        """Return a file of the portal, fetched over a path or the Unix socket. Raises ``OSError`` if that fails."""
        connected = await self._dial(path) if path else socket.socket(socket.AF_UNIX)
        return await asyncio.to_thread(self._get, connected, file, limit_bytes, token)

    def _get(self, connected: socket.socket, file: str, limit_bytes: int, token: str) -> bytes:
        connected.settimeout(DOWNLOAD_TIMEOUT_S)
        host, prefix = ("nfvportal", "") if self.is_local else (self._url.netloc, self._url.path.rstrip("/"))
        headers = {"Host": host, **({"Authorization": f"Bearer {token}"} if token else {})}
        with connected, contextlib.closing(http.client.HTTPConnection(self._host, self._port)) as client:
            if self.is_local:
                connected.connect(self.address.removeprefix("unix:"))
            client.sock = connected
            if self._is_secure:
                client.sock = client_context().wrap_socket(connected, server_hostname=self._host)
            try:
                client.request("GET", prefix + file, headers=headers)
                with client.getresponse() as response:
                    if response.status != http.client.OK:
                        raise OSError(f"{file}: HTTP {response.status} {response.reason}")
                    return response.read(limit_bytes)
            except http.client.HTTPException as error:
                raise OSError(f"{file}: {error!r}") from error

    async def _server_lists(self) -> AsyncGenerator[list[str], None]:
        resolved = await self.names.from_system()
        yield resolved
        # A modem without service may resolve every name to itself. Only a certificate makes it safe to overrule DNS.
        if self._is_secure or not resolved:
            yield self.names.known
        if not resolved:
            yield await self.names.from_uplinks()

    def _paths(self, addresses: list[str]) -> list[NetworkPath]:
        """Return the system's routes, then each uplink. Servers are shuffled, with the last one used at the end."""
        servers = sorted(
            random.sample(addresses, len(addresses)),
            key=lambda one: (family_of(one) != family_of(addresses[0]), one == self._last_server),
        )
        paths = [NetworkPath(server) for server in servers]
        paths += [
            NetworkPath(one, uplink) for one in servers if _is_remote(one) for uplink in all_uplinks(one)
        ]
        failed, self.failed_source = self.failed_source, ""
        return sorted(paths, key=lambda path: _source_of(path) == failed) if failed else paths

    async def _dial(self, path: NetworkPath) -> socket.socket:
        self.routes.note_server(path.server.partition("%")[0], self._port)
        with contextlib.ExitStack() as stack:
            made = stack.enter_context(self.routes.socket_for(path))
            # asyncio sets this only on sockets that it has made.
            made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            async with asyncio.timeout(OPEN_TIMEOUT_S):
                await asyncio.get_running_loop().sock_connect(made, (path.server, self._port))
            stack.pop_all()
        return made

    async def _handshake(self, token: str, connected: socket.socket, path: NetworkPath) -> Opened:
        """Open the websocket. The certificate is always checked against the portal's name."""
        # A new context each time, so that a CA added to the system's store needs no restart.
        tls = client_context() if self._is_secure else None
        opened = await connect(
            self.address.rstrip("/") + PATH, sock=connected, ssl=tls, **_options(token, self.spread_s)
        )
        self._last_server = path.server
        return Opened(opened, path)


def _options(token: str, spread_s: float) -> dict[str, Any]:
    return {
        "additional_headers": {"Authorization": f"Bearer {token}", wire.WAITS_HEADER: "1"},
        "max_size": wire.MAX_FRAME_BYTES,
        "open_timeout": OPEN_TIMEOUT_S + 2 * spread_s,
        "close_timeout": OPEN_TIMEOUT_S,
        "compression": None,
        "ping_interval": None,
    }


def _is_remote(server: str) -> bool:
    """Whether a router lies in between. Behind a provider, a neighbour's address would be another machine's."""
    address = ip_address(server)
    return not address.is_loopback and not any(
        address in ip_interface(own).network for port in ports() for own in port.addresses
    )


def _source_of(path: NetworkPath) -> str:
    if path.uplink:
        return path.uplink.source
    with contextlib.suppress(OSError), socket.socket(family_of(path.server), socket.SOCK_DGRAM) as unused:
        unused.connect((path.server, 1))  # selects a route, and sends nothing
        return str(unused.getsockname()[0])
    return ""
