"""Which flows are offloaded, and when each is probed. ``fast/handover`` has how a flow moves.

All flows of a route share one lease, which any of their probes renews. So the flows take turns, and the more there are,
the longer each waits. An NF's table forgets the flow that it saw least recently, so they take turns faster while many
other flows pass, and they may fill only a part of that table.
"""

import heapq
import time
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from apps.chains.agent.classifier.fast.handover import DECIDED, ENDED, FLOWS_MAX, are_probes_due
from apps.chains.agent.classifier.fast.kernel_entries import FIRST_LEASE
from apps.chains.agent.classifier.fast.plane import ClassifierPlane
from apps.chains.agent.classifier.fast.probes import CHECK, END, END_SILENTLY
from apps.chains.agent.classifier.fast.routes import Route
from apps.chains.agent.classifier.matching import PathFlow
from apps.chains.agent.classifier.offload.kernel import KernelFlows, key_of
from apps.chains.agent.classifier.offload.leftovers import remove_leftovers
from apps.chains.agent.classifier.offload.segmenter import ring_takes_offloaded_udp
from apps.chains.engine.plane.return_path import direction_of, return_number
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.bpf import refusal_of
from nfvportal.datapath.linux.offloads import udp_segmentation_off
from nfvportal.datapath.plane.packet_socket import PacketSocket

PERIOD_MIN_S, PROBES_PER_S = 0.5, 5000
# A flow that the chain has not decided is probed again after this time, then after twice as long, up to the period.
RETRY_S: Final = 0.004
# Packets wait while probes are sent, and no more probes than ``PROBES_MAX`` fit into a server's queue at once.
PROBES_PER_TICK, PROBES_MAX = 256, 2048
# The share of the smallest NF table that a chain's offloaded flows may fill.
TABLE_SHARE: Final = 0.77
# Short and slow flows are offloaded only while there are fewer flows, and fewer new ones in a second, than this.
EAGER_FLOWS_MAX, EAGER_PER_S = 10_000, 500


class _Flow(NamedTuple):
    """One direction of a connection: its address in ``handover``, its key and entry in the kernel, and its route's."""

    address: int
    key: bytes
    entry: int
    route: int


@dataclass(slots=True)
class _Group:
    """The flows of one route.

    Args:
        decided: in the order of their next probes; ``owed``: how many of these are due.
        flows_seen: the chain's counter of that name at the last tick.
    """

    route: Route
    lease: int
    flows_seen: int
    decided: deque[_Flow] = field(default_factory=deque)
    owed: float = 0.0

    @property
    def chain(self) -> int:
        """The number of the chain's forward path."""
        return direction_of(self.route.run.spec.path)[0]


class FlowOffload:
    """The offloaded flows of one classifier.

    Args:
        time_us: the classifier's clock for packets.

    Attributes:
        error: why all flows stay in user space although offload is wanted, or offloaded UDP is dropped; else empty.
    """

    def __init__(
        self, plane: ClassifierPlane, paths: Mapping[int, PathFlow], time_us: Callable[[], int]
    ) -> None:
        self.error = ""
        self._plane, self._paths, self._time_us = plane, paths, time_us
        self._kernel: KernelFlows | None = None
        self._flows: dict[bytes, _Flow] = {}
        self._groups: dict[int, _Group] = {}
        self._counts: Counter[int] = Counter()  # by chain
        # Of undecided flows: when each is due, and how long it has waited for that.
        self._retries: list[tuple[float, float, _Flow]] = []
        self._ticked_s = 0.0
        self._is_segmenting = not ring_takes_offloaded_udp()
        self._has_attached = False
        self._ports: Mapping[int, PacketSocket] = {}
        self._adopted, self._adopted_since_s = 0, 0.0

    def is_due_within(self, duration_s: float) -> bool:
        """Whether ``tick`` must be called sooner than that."""
        if self._retries and self._retries[0][0] < time.monotonic() + duration_s:
            return True
        return len(self._flows) * duration_s / PERIOD_MIN_S > PROBES_PER_TICK

    def flow_counts(self) -> Counter[int]:
        """Return how many flows of each path skip the chain."""
        counts: Counter[int] = Counter()
        for group in self._groups.values():
            counts[group.route.run.spec.path] += len(group.decided) * group.route.counts_offload
        return counts

    def attach(self, sides: Sequence[PacketSocket], *, is_wanted: bool) -> None:
        """Offload between these two sockets, or not. The segmenter needs the programs either way."""
        if sides and not self._has_attached:  # earlier, they may be those of a forwarder that still runs
            self._has_attached = True
            remove_leftovers()
        self._load(sides if is_wanted or self._is_segmenting else [])
        self._plane.is_offloading = is_wanted and self._kernel is not None
        if self._kernel is not None:
            self._kernel.use_ports(self._ports)

    def use_ports(self, sockets: Mapping[int, PacketSocket]) -> None:
        """Also offload from and to these ports of stages. Call ``revoke`` first."""
        self._ports = dict(sockets)
        for port in sockets.values() if self._is_segmenting else ():
            udp_segmentation_off(port.interface)  # the ring behind the stage would drop such frames
        if self._kernel is not None:
            self._kernel.use_ports(self._ports)

    def _load(self, sides: Sequence[PacketSocket]) -> None:
        if self._kernel is not None:
            if self._kernel.sides == sides and self._kernel.is_attached:
                return
            self.revoke()
            self._plane.handover.use_clocks(0)
            self._kernel.close()
        self._kernel, self.error = None, ""
        try:
            self._kernel = KernelFlows(sides, is_segmenting=self._is_segmenting) if sides else None
        except OSError as error:
            self.error = refusal_of(error)
        except InvalidInputError as error:
            self.error = error.limit
        self._plane.handover.use_clocks(self._kernel.clocks if self._kernel else 0)
        if self.error and self._is_segmenting:
            self.error += "; until then, offloaded UDP may be dropped"

    def revoke(self) -> None:
        """Return all flows to user space."""
        self._plane.candidates()
        if self._kernel is None:
            return
        flows = list(self._flows.values())
        self._probe(flows[:PROBES_MAX], END)
        self._probe(flows[PROBES_MAX:], END_SILENTLY)
        self._kernel.end_leases()
        for group in self._groups.values():
            group.route.set_full(False)
        self._groups.clear()
        self._retries.clear()

    def after_burst(self) -> None:
        """Do what cannot wait for the next tick."""
        self._adopt()
        if are_probes_due(self._plane.handover.address):
            self._probe_due()

    def _adopt(self) -> None:
        """Probe the flows that have become busy."""
        added = [flow for route, headers in self._plane.candidates() if (flow := self._add(route, headers))]
        for flow in self._probe(added, CHECK):
            heapq.heappush(self._retries, (time.monotonic() + RETRY_S, RETRY_S, flow))
        if added or not self._plane.is_eager:
            self._limit_eagerness(len(added))

    def _limit_eagerness(self, added: int) -> None:
        now_s = time.monotonic()
        if now_s - self._adopted_since_s >= 1:
            self._adopted, self._adopted_since_s = 0, now_s
        self._adopted += added
        self._plane.set_eager(self._adopted < EAGER_PER_S and len(self._flows) < EAGER_FLOWS_MAX)

    def tick(self) -> None:
        """Adopt busy flows, probe those that are due, and remove those that have ended."""
        if self._kernel is not None:
            # An administrator may have detached the programs.
            self.attach(self._kernel.sides, is_wanted=self._plane.is_offloading)
        self._adopt()
        self._probe_due()

    def _probe_due(self) -> None:
        now_s, period_s = time.monotonic(), max(PERIOD_MIN_S, len(self._flows) / PROBES_PER_S)
        # A changed result may mean that an NF has lost its state, which concerns all flows.
        elapsed_s = period_s if self._plane.handover.take_changed() else now_s - self._ticked_s
        self._ticked_s = now_s
        self._retry(now_s, period_s)
        due: list[_Flow] = []
        for group in self._groups.values():
            group.route.set_full(not self._has_room(group))
            count = self._due_count(group, elapsed_s, period_s)
            due += (group.decided.popleft() for _ in range(count))
        self._probe(due, CHECK)

    def _retry(self, now_s: float, period_s: float) -> None:
        waited_s: dict[_Flow, float] = {}
        while self._retries and self._retries[0][0] <= now_s and len(waited_s) < PROBES_PER_TICK:
            _, wait_s, flow = heapq.heappop(self._retries)
            waited_s[flow] = wait_s
        for flow in self._probe(list(waited_s), CHECK):
            wait_s = min(2 * waited_s[flow], period_s)
            heapq.heappush(self._retries, (now_s + wait_s, wait_s, flow))

    def _due_count(self, group: _Group, elapsed_s: float, period_s: float) -> int:
        """Return how many of a route's flows to probe now."""
        count, before, group.flows_seen = len(group.decided), group.flows_seen, self._flows_seen(group.chain)
        # Each flow has its turn before other flows have replaced half of the rest of a table.
        spare = max(1, group.route.table_flows - self._counts[group.chain])
        share = max(elapsed_s / period_s, 2 * (group.flows_seen - before) / spare)
        group.owed = min(count, group.owed + max(count * share, elapsed_s / PERIOD_MIN_S))
        limit = PROBES_MAX if share > elapsed_s / period_s else PROBES_PER_TICK
        due = min(int(group.owed), 1 + limit * count // len(self._flows)) if count else 0
        group.owed -= due
        return due

    def _flows_seen(self, chain: int) -> int:
        """Return how many flows have taken a chain so far, each once per second."""
        paths = (self._paths.get(chain), self._paths.get(return_number(chain)))
        return sum(path.counters["flows_seen"] for path in paths if path)

    def _has_room(self, group: _Group) -> bool:
        limit = TABLE_SHARE * group.route.table_flows
        return len(self._flows) < FLOWS_MAX and self._counts[group.chain] < limit

    def _add(self, route: Route, headers: bytes) -> _Flow | None:
        key, kernel = key_of(route.source, headers), self._kernel
        if kernel is None or key is None or key in self._flows:
            return None
        if route.address not in self._groups:
            flows_seen = self._flows_seen(direction_of(route.run.spec.path)[0])
            self._groups[route.address] = _Group(route, FIRST_LEASE + len(self._groups), flows_seen)
        group = self._groups[route.address]
        if not self._has_room(group) or not (entry := kernel.add(key, group.lease, route.target)):
            return None
        places = (
            route.address,
            self._plane.fork_of(route),
            kernel.entry_at(entry),
            kernel.clocks + 8 * group.lease,
        )
        self._flows[key] = _Flow(self._plane.handover.add(entry, *places, headers), key, entry, route.address)
        self._counts[group.chain] += 1
        return self._flows[key]

    def _probe(self, flows: Sequence[_Flow], task: int) -> list[_Flow]:
        """Probe flows. Queue the decided ones for their next turn, remove the ended ones, and return the others."""
        undecided = []
        states = self._plane.probe([flow.address for flow in flows], task, self._time_us()) if flows else ()
        for flow, state in zip(flows, states, strict=True):
            if state == DECIDED:
                self._groups[flow.route].decided.append(flow)
            elif state == ENDED:
                self._remove(flow)
            else:
                undecided.append(flow)
        return undecided

    def _remove(self, flow: _Flow) -> None:
        assert self._kernel is not None
        self._kernel.remove(flow.key, flow.entry)
        self._plane.handover.remove(flow.address)
        del self._flows[flow.key]
        self._counts[self._groups[flow.route].chain] -= 1
