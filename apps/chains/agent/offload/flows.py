"""When flows move into the kernel and back.

A route keeps its packets in order, so a probe that returns proves that all earlier packets have left. If no packet of
the flow arrived meanwhile, the kernel takes over without overtaking any. A flow that never pauses that long is moved
anyway after ``MOVE_WITHIN_NS``. Moving back never reorders.
"""

import errno
import heapq
import itertools
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from apps.chains.agent.classifying import PathFlow
from apps.chains.agent.fast.classifier import ClassifierPlane
from apps.chains.agent.offload.kernel import KernelFlows, action_of, key_of, remove_leftovers
from apps.chains.agent.offload.segmenter import ring_takes_offloaded_udp
from nfvportal.lib.errors import InvalidInputError
from nfvportal.plane.frame_ring import receive
from nfvportal.plane.packet_socket import PacketSocket

RETRY_NS, MOVE_WITHIN_NS = 25_000_000, 100_000_000
REFRESH_NS, LEASE_NS = 500_000_000, 2_000_000_000
# With fewer packets between two probes, the probe costs more than the kernel saves.
PACKETS_MIN: Final = 8
# Packets wait while Python sends probes.
PROBES_PER_TICK: Final = 48
_FOREVER_NS: Final = (1 << 63) - 1
_REASONS: Final[Mapping[int | None, str]] = {
    errno.EPERM: "the agent lacks CAP_BPF or CAP_NET_ADMIN; run it as root, outside a user namespace",
    errno.ENOSYS: "the kernel has no BPF support",
}


@dataclass(slots=True)
class _Flow:
    """One direction of a connection. ``token``, ``probed_ns`` and ``drained_ns`` belong to its latest probe."""

    key: bytes
    entry: int
    path: int
    headers: bytes
    added_ns: int
    result: bytes | None = None
    counted: tuple[int, int] = (0, 0)
    token: int = 0
    probed_ns: int = 0
    drained_ns: int = 0


class FlowOffload:
    """The offloaded flows of one classifier.

    Args:
        paths: their counters get what the kernel forwarded.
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
        self._probed: dict[int, _Flow] = {}
        self._due: list[tuple[int, bytes]] = []
        self._tokens = itertools.count(1)
        self._is_segmenting = not ring_takes_offloaded_udp()
        remove_leftovers()

    def is_due_within(self, duration_s: float) -> bool:
        """Whether ``tick`` has work that soon."""
        return bool(self._due) and self._due[0][0] < time.monotonic_ns() + duration_s * 1e9

    def flow_counts(self) -> Counter[int]:
        """Return how many flows of each path the kernel forwards."""
        return Counter(flow.path for flow in self._flows.values() if flow.result and flow.counted[0])

    def attach(self, sides: Sequence[PacketSocket], *, is_wanted: bool) -> None:
        """Offload between these two sockets, or not. The segmenter needs the programs either way."""
        self._load(sides if is_wanted or self._is_segmenting else [])
        self._plane.is_offloading = is_wanted and self._kernel is not None

    def _load(self, sides: Sequence[PacketSocket]) -> None:
        if self._kernel is not None:
            if self._kernel.sides == sides and self._kernel.is_attached:
                return
            self.revoke()
            self._kernel.close()
        self._kernel, self.error = None, ""
        try:
            self._kernel = KernelFlows(sides, is_segmenting=self._is_segmenting) if sides else None
        except OSError as error:
            self.error = _REASONS.get(error.errno, error.strerror or str(error))
        except InvalidInputError as error:
            self.error = error.limit
        if self.error and self._is_segmenting:
            self.error += "; until then, offloaded UDP may be dropped"

    def revoke(self) -> None:
        """Return all flows to user space."""
        for flow in list(self._flows.values()):
            self._remove(flow)
        self._due.clear()
        self._plane.candidates()

    def tick(self) -> None:
        """Adopt busy flows, probe those that are due, and remove idle ones."""
        if self._kernel is not None:
            # An administrator may have detached the programs.
            self.attach(self._kernel.sides, is_wanted=self._plane.is_offloading)
        if self._kernel is None:
            return
        now_ns = time.monotonic_ns()
        for path, headers in self._plane.candidates():
            key = key_of(self._paths[path].side, headers)
            if key is not None and key not in self._flows and (entry := self._kernel.add(key)):
                self._flows[key] = _Flow(key, entry, path, headers, now_ns)
                heapq.heappush(self._due, (now_ns, key))
        for _ in range(PROBES_PER_TICK):
            if not self._due or self._due[0][0] > now_ns:
                break
            self._refresh(self._kernel, self._flows[heapq.heappop(self._due)[1]])

    def take_results(self) -> None:
        """Renew the lease of each flow whose probe returned as before, and end that of the others."""
        for token, result in self._plane.probes.take():
            flow = self._probed.pop(token, None)
            if flow is None or self._kernel is None:
                continue
            if flow.result is None and result:
                self._kernel.set_action(flow.entry, action_of(flow.headers, result))
            flow.result = result if flow.result in (None, result) else b""
            self._kernel.lease(flow.entry, flow.probed_ns + LEASE_NS if flow.result else 0, flow.drained_ns)

    def _refresh(self, kernel: KernelFlows, flow: _Flow) -> None:
        now_ns, packets = time.monotonic_ns(), kernel.counts(flow.entry)[0]
        if now_ns - flow.probed_ns >= REFRESH_NS and flow.token and packets - flow.counted[0] < PACKETS_MIN:
            self._remove(flow)
            return
        is_new = now_ns - flow.added_ns < MOVE_WITHIN_NS
        is_ring_empty = not receive(kernel.sides[self._paths[flow.path].side].ring)
        flow.probed_ns = now_ns
        flow.drained_ns = _FOREVER_NS if not is_new else now_ns if is_ring_empty else 0
        self._probe(kernel, flow)
        self._probed[flow.token] = flow
        is_moving = is_new and not packets and flow.result != b""
        heapq.heappush(self._due, (now_ns + (RETRY_NS if is_moving else REFRESH_NS), flow.key))

    def _probe(self, kernel: KernelFlows, flow: _Flow) -> None:
        before, flow.counted = flow.counted, kernel.counts(flow.entry)
        packets, ip_bytes = flow.counted[0] - before[0], flow.counted[1] - before[1]
        counts = {"in": packets, "out": packets, "offloaded": packets, "offloaded_bytes": ip_bytes}
        self._paths[flow.path].counters.update(counts)
        self._probed.pop(flow.token, None)
        flow.token = next(self._tokens)
        self._plane.probe(flow.path, flow.headers, packets, ip_bytes, flow.token, self._time_us())

    def _remove(self, flow: _Flow) -> None:
        assert self._kernel is not None
        self._kernel.remove(flow.key, flow.entry)
        del self._flows[flow.key]
        self._probed.pop(flow.token, None)
        if self._kernel.counts(flow.entry) != flow.counted:
            self._probe(self._kernel, flow)
