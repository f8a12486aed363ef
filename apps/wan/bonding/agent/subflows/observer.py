"""Connects the kernel to ``SubflowRoutes``, and reports the link of each MPTCP subflow that leaves a branch."""

import asyncio
import contextlib
import logging
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from ipaddress import ip_address
from itertools import count, islice
from typing import Any, Final

from apps.wan.bonding.agent.subflows.routes import SubflowRoutes
from apps.wan.bonding.agent.subflows.rules import DETOURS, TABLE, detour_key, link_label, rules_text
from apps.wan.bonding.engine.subflow_packets import Flow, parse_packet
from apps.wan.bonding.engine.subflow_table import MAX_SUBFLOWS
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.shared.agent.marks import id_of
from nfvportal.agent.role import end_task
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux import netfilter
from nfvportal.datapath.linux.nft_state import element_count
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.numbers import SUBFLOW_LOG_GROUP
from nfvportal.datapath.linux.repairs import record_repair

logger = logging.getLogger(__name__)
TICK_S: Final = 0.25
TICKS_PER_PLAN, TICKS_PER_EXPIRY = 4, 40
ROWS_PER_REPORT: Final = 250
BATCH_COUNT: Final = 50


class Subflows:
    """For the thread of the event loop only; failover never waits for it.

    Args:
        mapping_of: returns the current subnet map of a running site pair.
        sample: takes reports, as columns.
    """

    def __init__(
        self,
        mapping_of: Callable[[int], Mapping[int, str]],
        sample: Callable[[Mapping[str, list[Any]]], None],
    ) -> None:
        self._mapping_of, self._sample = mapping_of, sample
        self._routes = SubflowRoutes()
        self._pairs: list[PairSpec] = []
        self._last_maps: dict[int, Mapping[int, str]] = {}
        self._settled_maps: dict[int, Mapping[int, str]] = {}
        self._links: dict[str, str] = {}
        self._interfaces: dict[int, str] = {}
        self._unreported: dict[Flow, tuple[float, str]] = {}
        self._table = NftTable(TABLE, volatile=(DETOURS,))
        # What the kernel holds; ``None`` while that is unknown.
        self._rules: str | None = None
        self._installed: set[Flow] = set()
        self._control: socket.socket | None = None
        self._log: socket.socket | None = None
        self._ticker: asyncio.Task[None] | None = None

    async def reconcile(self, pairs: Sequence[PairSpec]) -> None:
        """Observe and separate the subflows of these running site pairs, and of no others.

        Raises:
            InvalidInputError: the device lacks nftables or a kernel module.
        """
        self._pairs = [pair for pair in pairs if pair.has_disjoint_paths]
        self._links = {
            link_label(pair, at): link.name
            for pair in pairs
            if pair.side == "a"
            for at, link in enumerate(pair.links)
        }
        self._interfaces = dict(socket.if_nameindex())
        self._last_maps = {pair.number: dict(self._mapping_of(pair.number)) for pair in self._pairs}
        self._settled_maps = {
            number: self._settled_maps.get(number, mapping) for number, mapping in self._last_maps.items()
        }
        self._routes.reconcile(self._pairs, self._settled_maps)
        try:
            await self._install_rules(rules_text(pairs))
        except OSError as error:
            needs = f"needs nftables, and a kernel with nft_log, nft_limit and nfnetlink_log ({error})"
            raise InvalidInputError("disjoint_paths", needs[:400]) from error
        self._install_detours()

    async def close(self) -> None:
        """Stop observing. Detours stay in the kernel until the next ``reconcile``."""
        await end_task(self._ticker)
        if self._log is not None:
            asyncio.get_running_loop().remove_reader(self._log)
            self._log.close()
        if self._control is not None:
            self._control.close()
        self._ticker = self._log = self._control = self._rules = None

    async def _install_rules(self, rules: str) -> None:
        self._control = self._control or netfilter.netfilter_socket()
        if rules and self._log is None:
            self._log = netfilter.log_socket(SUBFLOW_LOG_GROUP)
            asyncio.get_running_loop().add_reader(self._log, self._read, self._log)
            self._ticker = asyncio.create_task(self._tick(), name="wan-subflows")
        is_intact = rules == self._rules and await asyncio.to_thread(self._table.is_intact)
        if is_intact and self._installed and element_count(TABLE, DETOURS) != len(self._installed):
            record_repair("subflow detours")
            is_intact = False
        if not is_intact:
            self._rules = None
            await asyncio.to_thread(self._table.install, rules)
            self._rules, self._installed = rules, set()
            self._routes.table.rerouted.update(self._routes.table.subflows)

    def _read(self, log: socket.socket) -> None:
        for logged in netfilter.logged_packets(log, BATCH_COUNT):
            if (packet := parse_packet(logged.data)) is None:
                continue
            arrived_by, leaves_by = (
                self._interfaces.get(each, "") for each in (logged.arrived_by, logged.leaves_by)
            )
            self._routes.take(packet, arrived_by, leaves_by, time.monotonic())
            if logged.prefix in self._links and len(self._unreported) < MAX_SUBFLOWS:
                self._unreported[packet.flow] = time.time(), self._links[logged.prefix]
        self._install_detours()

    def _install_detours(self) -> None:
        """Send changed detours to the kernel. After a failure, the next ``reconcile`` installs everything again."""
        changed = self._routes.table.rerouted
        while changed and self._rules and self._control is not None:
            flows = [changed.pop() for _ in range(min(BATCH_COUNT, len(changed)))]
            try:
                netfilter.commit(self._control, [each for flow in flows for each in self._messages(flow)])
            except OSError as error:
                logger.warning("could not separate subflows: %s", error)
                self._rules = None
        changed.clear()

    def _messages(self, flow: Flow) -> list[bytes]:
        marks: list[int | None] = [None] if flow in self._installed else []
        self._installed.discard(flow)
        subflow = self._routes.table.subflows.get(flow)
        if subflow is not None and subflow.detour is not None:
            marks.append(id_of(subflow.connection.pair, subflow.detour))
            self._installed.add(flow)
        return [
            netfilter.pack_element(flow.version, TABLE, DETOURS, detour_key(flow), mark) for mark in marks
        ]

    async def _tick(self) -> None:
        for tick in count():
            await asyncio.sleep(TICK_S)
            self._report()
            if tick % TICKS_PER_EXPIRY == 0:
                self._routes.table.expire(time.monotonic())
            if tick % TICKS_PER_PLAN == 0:
                self._follow_maps()
            self._install_detours()

    def _follow_maps(self) -> None:
        """Plan for subnet maps that are the same twice in a row. Moving subflows during a failover would prolong it."""
        for number, last in self._last_maps.items():
            with contextlib.suppress(KeyError):  # the pair has just stopped
                self._last_maps[number] = dict(self._mapping_of(number))
            if self._last_maps[number] == last:
                self._settled_maps[number] = last
        self._routes.reconcile(self._pairs, self._settled_maps)

    def _report(self) -> None:
        flows = list(islice(self._unreported, ROWS_PER_REPORT))
        if not flows:
            return
        times_s, links = zip(*map(self._unreported.pop, flows), strict=True)
        self._sample(
            {
                "at_s": [round(at_s, 3) for at_s in times_s],
                "wan_link": list(links),
                "local": [str(ip_address(flow.src)) for flow in flows],
                "local_port": [flow.src_port for flow in flows],
                "remote": [str(ip_address(flow.dst)) for flow in flows],
                "remote_port": [flow.dst_port for flow in flows],
                "is_separated": [flow in self._installed for flow in flows],
            }
        )
