"""Resolves the DNS names of headquarters in the background, and keeps the last good result across restarts."""

import asyncio
import contextlib
import json
import logging
import socket
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from dataclasses import replace
from pathlib import Path
from typing import Final

from apps.wan.formats.gateway_spec import AskedPair, parse_unicast
from apps.wan.formats.pair_spec import GatewayLink
from apps.wan.shared.engine.addresses import of_version, version_of
from nfvportal.agent.files import replace_text
from nfvportal.agent.portal_names import RESOLVE_WITHIN_S, PortalNames
from nfvportal.agent.portal_routes import ROUTES
from nfvportal.agent.role import end_task
from nfvportal.common.errors import InvalidInputError

logger = logging.getLogger(__name__)
RESOLVE_EVERY_S: Final = 10.0


class EndpointNames:
    """For the event loop's thread only, except ``unresolved``: the names whose last lookup failed.

    Args:
        on_change: asks for another ``resolved``, because a name has new addresses.
    """

    def __init__(self, state_dir: Path, on_change: Callable[[], object]) -> None:
        self._path, self._on_change = state_dir / "endpoint-names.json", on_change
        self._addresses: dict[str, list[str]] = {}
        self._due_s: dict[str, float] = {}
        self._lookups: dict[str, asyncio.Task[None]] = {}
        self.unresolved: frozenset[str] = frozenset()
        with contextlib.suppress(OSError, ValueError, AttributeError, TypeError, InvalidInputError):
            stored = json.loads(self._path.read_text())
            self._addresses = {
                name: [parse_unicast(name, one) for one in each] for name, each in stored.items()
            }

    def resolved(self, asked: Mapping[int, AskedPair]) -> dict[int, AskedPair]:
        """Return the pairs with the last known address of each name, and start the lookups that are due."""
        pairs = dict(asked)
        for number, item in asked.items():
            if item.spec and any(link.tunnel and link.tunnel.endpoint_name for link in item.spec.links):
                links = tuple(map(self._link, item.spec.links))
                pairs[number] = replace(item, spec=replace(item.spec, links=links))
        return pairs

    async def close(self) -> None:
        """Stop the lookups."""
        for lookup in list(self._lookups.values()):
            await end_task(lookup)
        self._due_s.clear()

    def _link(self, link: GatewayLink) -> GatewayLink:
        if link.tunnel is None or not (name := link.tunnel.endpoint_name):
            return link
        if time.monotonic() >= self._due_s.get(name, 0):
            self._due_s[name] = float("inf")
            self._lookups[name] = asyncio.create_task(self._resolve(name), name="wan-dns")
        known = of_version(version_of(link.tunnel.endpoint), self._addresses.get(name, ()))
        return replace(link, tunnel=replace(link.tunnel, endpoint=known[0])) if known else link

    async def _resolve(self, name: str) -> None:
        """Ask the system's resolver; if that fails or is slow, as behind a failed provider, ask over each uplink."""
        result: Future[list[str]] = Future()
        result.set_running_or_notify_cancel()
        # Not in the loop's executor: a resolver that hangs must not delay the agent's exit.
        threading.Thread(
            target=lambda: result.set_result(_from_system(name)), name="wan-dns", daemon=True
        ).start()
        system = asyncio.wrap_future(result)
        try:
            await asyncio.wait([system], timeout=RESOLVE_WITHIN_S)
            found = system.result() if system.done() else []
            with contextlib.suppress(OSError, UnicodeError):
                found = found or _unicast(await PortalNames(name, ROUTES).from_uplinks())
            self._store(name, found or await system)
        finally:
            system.cancel()

    def _store(self, name: str, found: list[str]) -> None:
        self._due_s[name] = time.monotonic() + RESOLVE_EVERY_S
        self.unresolved = self.unresolved - {name} if found else self.unresolved | {name}
        before = self._addresses.get(name, [])
        # The address in use stays first while it is valid, so round-robin DNS does not move the tunnel.
        kept = [one for one in before if one in found or not of_version(version_of(one), found)]
        if (addresses := list(dict.fromkeys([*kept, *found]))) == before:
            return
        logger.info("%s resolves to %s", name, ", ".join(addresses))
        self._addresses[name] = addresses
        self._on_change()
        try:
            replace_text(self._path, json.dumps(self._addresses))
        except OSError as error:
            logger.warning("could not store the address of %s: %s", name, error)


def _from_system(name: str) -> list[str]:
    try:
        return _unicast(place[0] for *_, place in socket.getaddrinfo(name, None, type=socket.SOCK_DGRAM))
    except (OSError, UnicodeError) as error:
        logger.warning("the system could not resolve %s: %s", name, error)
        return []


def _unicast(addresses: Iterable[object]) -> list[str]:
    found = []
    for address in addresses:
        with contextlib.suppress(InvalidInputError):  # DNS filters respond with 0.0.0.0
            found.append(parse_unicast("address", address))
    return found
