"""The addresses of the hosts that rules name. They come from the resolver that the site's hosts ask, and its cache."""

import asyncio
import contextlib
import socket
import time
from collections.abc import Callable, Collection, Mapping
from itertools import product
from pathlib import Path
from typing import Final

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.shared.agent.name_servers import RESOLVER_ADDRESS
from apps.wan.shared.engine.addresses import version_of
from apps.wan.shared.engine.site_prefixes import PRIVATE, containing
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role import end_task
from nfvportal.datapath.linux.dns import DNS_PORT, RECORD_TYPES, address_query, answered_addresses
from nfvportal.datapath.linux.netlink import family_of

EVERY_S, WITHIN_S = 2.0, 1.0
# Many names answer with a few of their addresses at a time, and connections to the others are still open.
# A private address may go to another host, so it ends with its record.
PUBLIC_KEPT_S: Final = 6 * 3600
MAX_ADDRESSES, AT_ONCE = 256, 64
UNRESOLVED_AFTER_S: Final = 60.0
_ANSWERED: Final = (0, 3)  # NOERROR and NXDOMAIN
Addresses = Mapping[str, frozenset[str]]


class HostNames:
    """For the event loop's thread. A name keeps its addresses while the resolver fails, and across a restart."""

    def __init__(self, state_dir: Path, on_change: Callable[[], object]) -> None:
        self._file, self._on_change = state_dir / "host_names.json", on_change
        # Name -> address -> when it was last seen, on the monotonic clock.
        self._seen_s = {
            name: dict.fromkeys(addresses, time.monotonic())
            for name, addresses in read_json(self._file, {}).items()
        }
        self._resolved_s: dict[str, float] = {}
        self._server = ""
        self._task: asyncio.Task[None] | None = None

    @property
    def addresses(self) -> Addresses:
        """Those of each name."""
        return {name: frozenset(own) for name, own in self._seen_s.items()}

    @property
    def unresolved(self) -> list[str]:
        """The names that have lacked an address for some time."""
        since_s = time.monotonic() - UNRESOLVED_AFTER_S
        return sorted(
            name for name, at_s in self._resolved_s.items() if at_s < since_s and not self._seen_s[name]
        )

    async def watch(self, lan: LanSpec) -> None:
        """Follow the names of a site's rules. New ones are looked up at once, so that their rules start right."""
        names, self._server = lan.host_names, server_of(lan)
        await self.close()
        added = names - self._seen_s.keys()
        self._seen_s = {name: self._seen_s.get(name, {}) for name in names}
        self._resolved_s = dict.fromkeys(names, time.monotonic())
        if not names:
            self._file.unlink(missing_ok=True)
            return
        await self._refresh(added)
        self._task = asyncio.create_task(self._keep(), name="wan-host-names")

    async def close(self) -> None:
        """Stop the lookups."""
        await end_task(self._task)
        self._task = None

    async def _keep(self) -> None:
        while True:
            if await self._refresh(list(self._seen_s)):
                self._on_change()
            await asyncio.sleep(EVERY_S)

    async def _refresh(self, names: Collection[str]) -> bool:
        before, answers = self.addresses, await asyncio.to_thread(look_up, self._server, names)
        now_s = time.monotonic()
        for (name, version), found in answers.items():
            kept = {
                address: at_s
                for address, at_s in self._seen_s[name].items()
                if version_of(address) != version
                or (now_s - at_s < PUBLIC_KEPT_S and not is_private(address))
            }
            newest = sorted((kept | dict.fromkeys(found, now_s)).items(), key=lambda item: -item[1])
            self._seen_s[name] = dict(newest[:MAX_ADDRESSES])
            if found:
                self._resolved_s[name] = now_s
        if has_changed := self.addresses != before:
            with contextlib.suppress(OSError):  # the rules matter more than the file
                replace_json(self._file, {name: sorted(own) for name, own in self._seen_s.items()})
        return has_changed


def is_private(address: str) -> bool:
    """Whether an address is of a local network."""
    return bool(containing(address, PRIVATE))


def server_of(lan: LanSpec) -> str:
    """Return the name server of a site's hosts; empty if the gateway does not know it."""
    return RESOLVER_ADDRESS if lan.has_resolver else next(iter(lan.dns.servers), "")


def look_up(server: str, names: Collection[str]) -> dict[tuple[str, int], list[str]]:
    """Return name and IP version -> addresses, for the queries that are answered in time. It blocks."""
    asked, answers = list(product(names, RECORD_TYPES)) if server else [], {}
    for at in range(0, len(asked), AT_ONCE):
        queries = {address_query(*each): each for each in asked[at : at + AT_ONCE]}
        with contextlib.suppress(OSError), socket.socket(family_of(server), socket.SOCK_DGRAM) as opened:
            opened.settimeout(WITHIN_S)
            opened.connect((server, DNS_PORT))
            for query in queries:
                opened.send(query)
            for _ in queries:
                response = opened.recv(4096)
                query = next((each for each in queries if _answers(response, each)), b"")
                if query and response[3] & 0xF in _ANSWERED:
                    with contextlib.suppress(ValueError):
                        answers[queries[query]] = answered_addresses(query, response)
    return answers


def _answers(response: bytes, query: bytes) -> bool:
    """Whether a response has the ID and the question of a query."""
    return response[:2] == query[:2] and response[12 : len(query)] == query[12:]
