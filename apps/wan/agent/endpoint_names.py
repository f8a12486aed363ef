"""Resolves the DNS names of headquarters in the background, and keeps the last good result across restarts."""

import asyncio
import contextlib
import json
import logging
import socket
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from apps.wan.agent.bgp_spec import parse_unicast
from apps.wan.agent.commands import secret_write
from apps.wan.agent.gateway_spec import AskedPair, GatewayLink
from apps.wan.engine.addresses import of_version, version_of
from nfvportal.lib.errors import InvalidInputError

logger = logging.getLogger(__name__)
RESOLVE_EVERY_S: Final = 10.0


class EndpointNames:
    """For the event loop's thread only.

    Args:
        on_change: asks for another ``resolved``, because a name has new addresses.
    """

    def __init__(self, state_dir: Path, on_change: Callable[[], object]) -> None:
        self._path, self._on_change = state_dir / "endpoint-names.json", on_change
        self._addresses: dict[str, list[str]] = {}
        self._due_s: dict[str, float] = {}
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

    def _link(self, link: GatewayLink) -> GatewayLink:
        if link.tunnel is None or not (name := link.tunnel.endpoint_name):
            return link
        if time.monotonic() >= self._due_s.get(name, 0):
            self._due_s[name] = float("inf")
            # Not in the loop's executor: a resolver that hangs must not delay the agent's exit.
            arguments = name, asyncio.get_running_loop()
            threading.Thread(target=self._resolve, args=arguments, name="wan-dns", daemon=True).start()
        known = of_version(version_of(link.tunnel.endpoint), self._addresses.get(name, ()))
        return replace(link, tunnel=replace(link.tunnel, endpoint=known[0])) if known else link

    def _resolve(self, name: str, loop: asyncio.AbstractEventLoop) -> None:
        found = []
        try:
            for *_, place in socket.getaddrinfo(name, None, type=socket.SOCK_DGRAM):
                with contextlib.suppress(InvalidInputError):  # DNS filters respond with 0.0.0.0
                    found.append(parse_unicast(name, place[0]))
        except (OSError, UnicodeError) as error:
            logger.warning("could not resolve %s: %s", name, error)
        with contextlib.suppress(RuntimeError):  # the agent has stopped
            loop.call_soon_threadsafe(self._store, name, found)

    def _store(self, name: str, found: list[str]) -> None:
        self._due_s[name] = time.monotonic() + RESOLVE_EVERY_S
        before = self._addresses.get(name, [])
        # The address in use stays first while it is valid, so round-robin DNS does not move the tunnel.
        kept = [one for one in before if one in found or not of_version(version_of(one), found)]
        if (addresses := list(dict.fromkeys([*kept, *found]))) == before:
            return
        logger.info("%s resolves to %s", name, ", ".join(addresses))
        self._addresses[name] = addresses
        self._on_change()
        try:
            secret_write(self._path, json.dumps(self._addresses))
        except OSError as error:
            logger.warning("could not store the address of %s: %s", name, error)
