"""Counts the bytes that cross the WAN by host and by destination, in nftables sets. Reports them and the hosts."""

import asyncio
import logging
import time
from collections.abc import Collection, Iterator, Mapping
from heapq import nlargest
from typing import Any, Final

from apps.wan.formats.batches import BatchKind
from apps.wan.formats.direct_spec import DIRECT_INTERFACE
from apps.wan.formats.lan_spec import MAX_TALKERS
from apps.wan.lan.agent.usage.hosts import seen_hosts
from apps.wan.shared.agent.counters import growth
from apps.wan.shared.agent.nft import interface_set
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.agent.rows import batches_of
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.datapath.linux.nft_state import counted_bytes
from nfvportal.datapath.linux.nftables import FAMILIES, NftTable, chain
from nfvportal.datapath.linux.numbers import PROXY_MARK, USAGE_FORWARD, USAGE_INPUT, USAGE_OUTPUT

logger = logging.getLogger(__name__)
TABLE: Final = "nfvportal_wan_usage"
REPORT_EVERY_S: Final = 5.0
# Addresses that one set holds. An address leaves after 30 s without traffic.
SIZES: Final = {"hosts": 2048, "destinations": 8192}
DIRECTIONS: Final = ("down", "up")


class UsagePart(Part):
    """Keeps the sets while the site counts its usage."""

    name = "usage"
    is_site_wide = True

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table = NftTable(TABLE)
        self._counted: dict[str, Mapping[str, int]] = {}
        self._reporter: asyncio.Task[None] | None = None

    async def reconcile(self) -> None:
        """Count and report, or stop doing so."""
        state = self.state
        if not (state.settings.lan.counts_usage and state.is_active):
            await self.withdraw()
            return
        links = {link.interface for pair in state.running for link in pair.links}
        links.update([DIRECT_INTERFACE] * bool(state.settings.direct.others))
        if await asyncio.to_thread(self._table.ensure, "".join(_tables(state.uplinks.networks, links))):
            self._counted = {}
        if self._reporter is None or self._reporter.done():
            self._reporter = asyncio.create_task(self._report(), name="wan-usage")

    async def close(self) -> None:
        """Stop reporting."""
        await end_task(self._reporter)
        self._reporter = None

    async def withdraw(self) -> None:
        """Stop, and remove the sets."""
        await self.close()
        await asyncio.to_thread(self._table.ensure, "")

    async def _report(self) -> None:
        last_s = time.monotonic()
        while True:
            await asyncio.sleep(REPORT_EVERY_S)
            try:
                columns = {kind: [await asyncio.to_thread(self._largest, kind)] for kind in SIZES}
                active = {address for address, down, up in columns["hosts"][0] if down and up}
                hosts = await asyncio.to_thread(seen_hosts, self.state, active)
            except OSError as error:
                logger.warning("could not read the usage counters: %s", error)
                continue
            interval_s, last_s = time.monotonic() - last_s, time.monotonic()
            self.sampler(BatchKind.USAGE)(
                {"at_s": [round(time.time(), 3)], "interval_s": [round(interval_s, 3)], **columns}
            )
            for batch in batches_of(hosts):
                self.sampler(BatchKind.HOSTS)(batch)

    def _largest(self, kind: str) -> list[list[Any]]:
        """Return address, bytes down and bytes up since the last call, of the largest."""
        down, up = (self._growth(f"{kind}_{direction}") for direction in DIRECTIONS)
        top = nlargest(
            MAX_TALKERS, down.keys() | up.keys(), key=lambda each: down.get(each, 0) + up.get(each, 0)
        )
        return [[each, down.get(each, 0), up.get(each, 0)] for each in top]

    def _growth(self, name: str) -> dict[str, int]:
        before, self._counted[name] = self._counted.get(name, {}), counted_bytes(TABLE, name)
        return growth(before, self._counted[name])


def _tables(uplinks: Collection[str], links: Collection[str]) -> Iterator[str]:
    """At a headquarters, a branch's host counts for what it sends to the Internet."""
    for version, family in FAMILIES.items():
        parts = [
            f"set {kind}_{direction} {{\ntype ipv{version}_addr; size {size}; flags dynamic, timeout; timeout 30s\n}}"
            for kind, size in SIZES.items()
            for direction in DIRECTIONS
        ]
        parts += [interface_set("uplinks", uplinks), interface_set("wan", {*uplinks, *links})]
        for direction, ends in (("up", ("saddr", "daddr")), ("down", ("daddr", "saddr"))):
            updates = (
                f"update @{kind}_{direction} {{ {family} {end} counter }}"
                for kind, end in zip(SIZES, ends, strict=True)
            )
            parts.append(chain(direction, "", *updates))
        parts += [
            chain(
                "forward",
                USAGE_FORWARD,
                "oifname @uplinks goto up",
                "iifname @uplinks goto down",
                "oifname @wan iifname != @wan goto up",
                "iifname @wan oifname != @wan goto down",
            ),
            chain(
                "input",
                USAGE_INPUT,
                f"meta mark != {PROXY_MARK:#x} accept",
                "iifname @uplinks goto down",
                "iifname != @wan fib daddr type != local goto up",
            ),
            chain(
                "output",
                USAGE_OUTPUT,
                "meta l4proto != tcp accept",
                "fib saddr type local accept",
                "oifname @uplinks goto up",
                "oifname != @wan goto down",
            ),
        ]
        yield "\n".join([f"table {family} {TABLE} {{", *parts, "}\n"])
