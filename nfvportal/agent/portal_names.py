"""Resolves the portal's name, also when the system's resolver depends on a provider that has failed."""

import asyncio
import contextlib
import logging
import socket
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.portal_routes import NetworkPath, PortalRoutes
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.dns import DNS_PORT, address_query, answered_addresses
from nfvportal.datapath.linux.uplinks import INTERNET, all_uplinks

logger = logging.getLogger(__name__)
RESOLVE_WITHIN_S: Final = 2.0
RESOLVER_FILES: Final = (Path("/etc/resolv.conf"), Path("/run/systemd/resolve/resolv.conf"))


class PortalNames:
    """The IP addresses of one name. ``known`` are those from the last successful connection."""

    def __init__(self, name: str, routes: PortalRoutes) -> None:
        self._name = name
        self._routes = routes
        self._file: Path | None = None
        self._lookup: asyncio.Task[list[str]] | None = None
        self.known: list[str] = []

    def restore(self, file: Path) -> None:
        """Keep ``known`` in this file, for a restart during an outage."""
        self._file = file
        with contextlib.suppress(InvalidInputError, OSError, LookupError, TypeError, ValueError):
            self.known = [str(ip_address(address)) for address in read_json(file, {})[self._name]]

    def remember(self, addresses: list[str]) -> None:
        """Record addresses at which the portal was found."""
        if set(addresses) != set(self.known):
            self.known = addresses
            with contextlib.suppress(OSError):
                if self._file:
                    replace_json(self._file, {self._name: addresses})

    async def from_system(self) -> list[str]:
        """Return the system resolver's result, or nothing. A late result serves the next call."""
        with contextlib.suppress(ValueError):
            return [str(ip_address(self._name))]
        # A lookup cannot be cancelled, and several would occupy the threads that the roles need.
        lookup = self._lookup = self._lookup or asyncio.create_task(self._resolve())
        await asyncio.wait([lookup], timeout=RESOLVE_WITHIN_S)
        if not lookup.done():
            return []
        self._lookup = None
        return lookup.result()

    async def from_uplinks(self) -> list[str]:
        """Query each uplink's router and the configured name servers over that uplink."""
        paths = {
            NetworkPath(server, uplink)
            for version, anywhere in INTERNET.items()
            for uplink in await asyncio.to_thread(all_uplinks, anywhere)
            for server in (uplink.router, *system_name_servers())
            if server and ip_address(server).version == version
        }
        results = await asyncio.gather(*map(self._query, paths))
        return sorted({address for result in results for address in result})

    async def _resolve(self) -> list[str]:
        try:
            rows = await asyncio.get_running_loop().getaddrinfo(self._name, None, type=socket.SOCK_STREAM)
        except OSError as error:
            logger.info("could not resolve %s: %s", self._name, error)
            return []
        return list(dict.fromkeys(str(row[4][0]) for row in rows))

    async def _query(self, path: NetworkPath) -> list[str]:
        """Send one recursive query for addresses of the path's IP version."""
        query = address_query(self._name, ip_address(path.server).version)
        try:
            with self._routes.socket_for(path, socket.SOCK_DGRAM) as client:
                client.connect((path.server, DNS_PORT))
                client.send(query)
                async with asyncio.timeout(RESOLVE_WITHIN_S):
                    response = await asyncio.get_running_loop().sock_recv(client, 4096)
            return answered_addresses(query, response) if response[:2] == query[:2] else []
        except (OSError, ValueError):
            return []


def system_name_servers() -> list[str]:
    """Return the name servers that this machine uses, apart from local stubs."""
    found = []
    for file in RESOLVER_FILES:
        with contextlib.suppress(OSError):
            for words in map(str.split, file.read_text(errors="replace").splitlines()):
                with contextlib.suppress(IndexError, ValueError):
                    if words[0] == "nameserver" and not ip_address(words[1]).is_loopback:
                        found.append(words[1].partition("%")[0])
    return found
