"""Flow spreading as a part of a gateway."""

import asyncio
import logging
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

from apps.wan.bonding.agent.spreading import rules
from apps.wan.bonding.engine.flow_links import Bonding, link_choice
from apps.wan.bonding.engine.link_shares import flow_shares, interleaved
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.exits import exit_of
from apps.wan.shared.agent.offers import link_marks, offers_of
from apps.wan.shared.agent.part import GatewayState, Part
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.agent.role import RoleContext, end_task
from nfvportal.datapath.linux import netfilter
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.trace_records import Trace

logger = logging.getLogger(__name__)
FOLLOW_EVERY_S: Final = 0.25
ELEMENTS_PER_COMMIT: Final = 50
# IP version, map and key.
_Element = tuple[int, str, bytes]


class SpreadingPart(Part):
    """Keeps the rules, and their maps in line with the links' load and the subnet maps."""

    name = "spreads_flows"

    def __init__(self, context: RoleContext, state: GatewayState) -> None:
        super().__init__(context, state)
        self._table = NftTable(rules.TABLE, volatile=(rules.CHOICES, rules.ARRIVALS))
        self._pairs: Sequence[PairSpec] | None = None
        self._versions: dict[int, list[int]] = {}
        self._installed: dict[_Element, int] = {}
        # Of a headquarters, whose elements change only with these: pair -> its subnet map.
        self._mappings: dict[int, dict[int, str]] = {}
        self._task: asyncio.Task[None] | None = None

    def users(self) -> list[PairSpec]:
        """Return the pairs that spread their flows. A lost branch's addresses may belong to another pair."""
        return [pair for pair in self.state.classified if pair.spreads_flows and not pair.is_unreachable]

    async def reconcile(self) -> None:
        """Keep the tables of the running pairs."""
        await self._install(self.users())

    def explain(self, trace: Trace) -> Mapping[str, object]:
        """Return whether the packet's flow may get another link. A trace leaves out the rules that choose it."""
        pair, link = exit_of(self.state, trace) or (None, None)
        if pair is None or link is None or link.interface != trace.interface or trace.mark:
            return {}
        # A packet that the proxy takes does not get here.
        bonding = Bonding(len(pair.links), pair.spreads_flows, False, pair.has_disjoint_paths)
        own = trace.packet.source if pair.side == "a" else trace.packet.destination
        is_single_path = any(containing(own, pair.prefixes_of(index)) for index in pair.single_path)
        choice = link_choice(bonding, trace.packet.protocol, is_single_path=is_single_path)
        return {"link_choice": choice} if choice else {}

    async def withdraw(self) -> None:
        """Remove the tables."""
        await self._install([])

    async def close(self) -> None:
        """Stop. New flows are still spread, by the last choices."""
        await end_task(self._task)
        self._task = None

    async def _install(self, pairs: Sequence[PairSpec]) -> None:
        if pairs == self._pairs and (not pairs or await asyncio.to_thread(self._table.is_intact)):
            return
        await self.close()
        self._pairs, self._mappings = None, {}
        self._versions = {pair.number: rules.versions_of(pair) for pair in pairs}
        if await asyncio.to_thread(lambda: self._table.ensure(rules.rules_text(pairs))):
            self._installed = {}
        self._follow(pairs)
        self._pairs = pairs
        if pairs:
            self._task = asyncio.create_task(self._keep(pairs), name="wan-spreading")

    async def _keep(self, pairs: Sequence[PairSpec]) -> None:
        try:
            while True:
                await asyncio.sleep(FOLLOW_EVERY_S)
                self._follow(pairs)
        except OSError as error:
            logger.warning("could not change the links of new flows: %s", error)
            self._pairs = None
            self.state.pass_due.set()

    def _follow(self, pairs: Sequence[PairSpec]) -> None:
        wanted: dict[_Element, int | None] = {}
        for pair in pairs:
            mapping = self.state.mapping(pair.number)
            if pair.side == "a" or mapping != self._mappings.get(pair.number):
                self._mappings[pair.number] = dict(mapping)
                of = self._choices if pair.side == "a" else self._arrivals
                wanted.update(each for version in self._versions[pair.number] for each in of(pair, version))
        changes = iter([each for each in wanted.items() if self._installed.get(each[0]) != each[1]])
        while batch := list(islice(changes, ELEMENTS_PER_COMMIT)):
            self._commit(batch)

    def _commit(self, changes: Sequence[tuple[_Element, int | None]]) -> None:
        messages = []
        for (version, name, key), mark in changes:
            marks = [None] * ((version, name, key) in self._installed) + [mark] * (mark is not None)
            messages += [netfilter.pack_element(version, rules.TABLE, name, key, each) for each in marks]
        with netfilter.netfilter_socket() as opened:
            netfilter.commit(opened, messages)
        for element, mark in changes:
            if mark is None:
                del self._installed[element]
            else:
                self._installed[element] = mark

    def _marks(self, pair: PairSpec, version: int) -> dict[str, int]:
        marks, avoided = link_marks(self.state, pair, version), rules.last_resorts(pair)
        return {name: mark for name, mark in marks.items() if name not in avoided}

    def _choices(self, pair: PairSpec, version: int) -> Iterator[tuple[_Element, int | None]]:
        marks = self._marks(pair, version)
        offers = offers_of(self.state, pair, list(marks), is_loaded=True)
        shares = flow_shares(offers) if offers else {}
        links = [*interleaved(shares, rules.SLOT_COUNT), next(iter(shares))] if shares else []
        for slot in range(rules.SLOT_COUNT + 1):
            yield (
                (version, rules.CHOICES, rules.choice_key(pair, slot)),
                marks[links[slot]] if links else None,
            )

    def _arrivals(self, pair: PairSpec, version: int) -> Iterator[tuple[_Element, int | None]]:
        """Links that share an interface cannot be told apart, so their flows return by the usual route."""
        marks, counts = self._marks(pair, version), Counter(link.interface for link in pair.links)
        for link in pair.links:
            mark = marks.get(link.name) if counts[link.interface] == 1 else None
            yield (version, rules.ARRIVALS, rules.arrival_key(pair, link.interface)), mark
