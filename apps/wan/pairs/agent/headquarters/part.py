"""Watches whether the other site is reachable, for the pairs that have an alternative: a rank, or local fallback."""

import asyncio
import contextlib
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from apps.wan.diagnostics.engine.diagnosis import Result
from apps.wan.formats.gateway_spec import AskedPair
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.headquarters.lan_ports import LanPorts
from apps.wan.pairs.agent.headquarters.selection import selected
from apps.wan.pairs.engine.reachability import PING_TIMEOUT_S, TAKEOVER_S, Reachability, Standing
from apps.wan.shared.agent.echo import EchoSocket
from apps.wan.shared.agent.part import GatewayState, Hearing, Part
from nfvportal.agent.files import read_json, replace_json
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.errors import InvalidInputError

TICK_S: Final = 0.125


class HeadquartersPart(Part):
    """Writes ``state.asked``. A file names the lost pairs, so that a restart does not send traffic to them."""

    name = "headquarters"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._record = context.state_dir / "unreachable.json"
        self._watched: Mapping[int, tuple[PairSpec, Reachability]] = {}
        self._standings: Mapping[int, Standing] = {}
        self._asked: Mapping[int, AskedPair] = {}
        self._report: Mapping[str, object] = {}
        self._watcher: asyncio.Task[None] | None = None
        self._ports = LanPorts(context.state_dir)
        self._unplugged: Mapping[int, list[str]] = {}
        self._lost: list[int] = []
        with contextlib.suppress(InvalidInputError, OSError, TypeError):
            self._lost = sorted(read_json(self._record, []))

    async def reconcile(self) -> None:
        """Select again after a change of the spec or of a peer's reachability."""
        state = self.state
        if state.is_new:
            await self._watch_pairs()
        unplugged, standings = await self._check_lan(), self._current()
        if state.is_new or (standings, unplugged) != (self._standings, self._unplugged):
            state.is_new, self._standings, self._unplugged = True, standings, unplugged
            pairs = {pair.number: pair for pair, _ in self._watched.values()}
            pairs |= {number: replace(pairs[number], lacks_lan=True) for number in unplugged}
            pairs |= {pair.number: pair for pair in selected(pairs.values(), standings)}
            self._asked = {
                number: replace(item, spec=pairs[number]) if item.spec and number in pairs else item
                for number, item in state.described.items()
            }
            self._conclude([pair for pair in pairs.values() if pair.side == "a"])
        state.asked = self._asked
        lost = sorted(key for key, each in standings.items() if each == Standing.LOST)
        state.lost_since_s = {number: state.lost_since_s.get(number, time.monotonic()) for number in lost}
        if lost != self._lost:
            self._lost = lost
            await asyncio.to_thread(replace_json, self._record, lost)

    def report(self) -> Mapping[str, object]:
        """Return the headquarters in use at a branch."""
        return {"headquarters": self._report} if self._report else {}

    async def close(self) -> None:
        """Stop watching."""
        await end_task(self._watcher)
        self._watcher = None

    async def withdraw(self) -> None:
        """Stop watching, and forget what was lost."""
        await self.close()
        self._watched, self._report, self._lost = {}, {}, []
        self._record.unlink(missing_ok=True)

    async def _check_lan(self) -> dict[int, list[str]]:
        """Return the pairs whose networks this headquarters cannot reach, each with the ports to them."""
        pairs = [pair for pair, _ in self._watched.values() if pair.served_prefixes]
        if pairs:
            await asyncio.to_thread(self._ports.read)
        ports = {each: self._ports.unplugged(each) for each in {pair.served_prefixes for pair in pairs}}
        fix = "Branches prefer another headquarters meanwhile. Check the cable and the switch."
        names = sorted({name for each in ports.values() for name in each})
        self.state.set_findings(
            self, [Result("lan", "failed", f"{name} has no carrier.", fix) for name in names]
        )
        return {pair.number: lost for pair in pairs if (lost := ports[pair.served_prefixes])}

    def _current(self) -> dict[int, Standing]:
        return {number: each.standing for number, (_, each) in self._watched.items()}

    def _conclude(self, pairs: list[PairSpec]) -> None:
        """Report to the other parts and the portal which of a branch's headquarters is in use."""
        state, before = self.state, self._report
        best = min(pairs, key=lambda pair: (pair.rank, pair.number), default=None)
        standing = self._standings[best.number] if best else Standing.REACHABLE
        state.is_headquarters_lost = standing != Standing.REACHABLE
        if best is None:
            self._report = {}
            return
        is_fallback = state.is_headquarters_lost and bool(best.internet and best.internet.falls_back)
        active = "" if standing == Standing.LOST else best.name
        self._report = {"pair": active, "is_fallback": is_fallback}
        if self._report != before:
            state.has_news = True
            if before:
                access = "local fallback" if is_fallback else "as configured"
                self.context.emit(
                    "wan.headquarters_changed", {"active": active or "none", "internet": access}
                )

    async def _watch_pairs(self) -> None:
        known = {number: each for number, (_, each) in self._watched.items()}
        watched = {}
        for pair in self.state.specs_of(self.state.described):
            if pair.rank or (pair.internet and pair.internet.falls_back):
                first = Reachability(Standing.LOST if pair.number in self._lost else Standing.REACHABLE)
                watched[pair.number] = pair, known.get(pair.number, first)
        self._watched = watched
        if not watched:
            await self.close()
        elif self._watcher is None or self._watcher.done():
            self._watcher = asyncio.create_task(self._watch(), name="wan-headquarters")

    async def _watch(self) -> None:
        with contextlib.closing(EchoSocket()) as echo:
            while True:
                await asyncio.sleep(TICK_S)
                now_s, hearing = time.monotonic(), self.state.hearing()
                replied = {reply.sender for reply in echo.replies(now_s)}
                for number, (pair, each) in self._watched.items():
                    if any(link.peer in replied for link in pair.links):
                        each.replied_s = now_s
                    timeout_s = TAKEOVER_S if pair.has_twin_peer else PING_TIMEOUT_S
                    is_heard, lacks_lan = hearing.get(number, Hearing())
                    each.update(now_s, is_heard, timeout_s=timeout_s, hold_down_s=pair.hold_down.max_s)
                    if lacks_lan:
                        each.hold(now_s)
                    for link in pair.links if each.needs_ping else ():
                        echo.send(link.peer, now_s)
                if self._current() != self._standings:
                    self.state.is_urgent = True
                    self.state.pass_due.set()
