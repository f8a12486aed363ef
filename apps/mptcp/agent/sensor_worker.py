"""The sensor's process: takes what the kernel sampled on an interface, decodes it and hands it on."""

import logging
import select
import socket
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict
from typing import Any, Final

from apps.mptcp.agent.packet_filter import sampling_program
from apps.mptcp.agent.pcap_stream import BLOCKS_AT_ONCE, pcap_take
from apps.mptcp.agent.record_outlet import RecordOutlet, SourceCounts
from apps.mptcp.agent.sensor import SensorSpec, parse_sensor_spec
from apps.mptcp.agent.source_process import serve_source
from apps.mptcp.engine.packets.sampled import SampledDecoder
from nfvportal.agent.role import RoleContext
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.plane.jit.kernels import load_all
from nfvportal.datapath.plane.packet_ring import BLOCK_BYTES, PacketRing

logger = logging.getLogger(__name__)
TURN_MS: Final = 100
LOOK_EVERY_S: Final = 0.5
# It opens its ring again when the interface returns.
CONFINEMENT: Final = Confinement("mptcp.sensor", 1024, ("net_raw",), ("packet", "inet"))


def open_ring(spec: SensorSpec) -> PacketRing:
    """Return the ring of a spec.

    Raises:
        OSError: no such interface, or no packet sockets here.
    """
    program = sampling_program(spec.sampling_ratio, spec.snaplen, mptcp_only=spec.mptcp_only)
    return PacketRing(spec.interface, program)


class SensorWorker:
    """One thread. When the interface goes away it waits for one of the same name.

    Args:
        ring: the first ring, open already: whoever starts the worker wants to know why that fails.
    """

    def __init__(self, context: RoleContext, spec: SensorSpec, ring: PacketRing) -> None:
        self.spec = spec
        self.counts = SourceCounts()
        self.outlet = RecordOutlet(context, spec.observer, spec.sampling_ratio)
        self._context = context
        self._ring: PacketRing | None = ring
        self._before = (0, 0)  # counts of rings that are gone
        self._decoder = SampledDecoder(spec.observer, BLOCKS_AT_ONCE * BLOCK_BYTES)
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, name=f"sensor {spec.interface}", daemon=True)
        self._thread.start()

    @property
    def malformed_count(self) -> int:
        """Broken packets and options so far."""
        return self._decoder.malformed_count

    @property
    def is_alive(self) -> bool:
        """Whether the thread still runs."""
        return self._thread.is_alive()

    def state(self) -> dict[str, object]:
        """Return what is sampled and what was counted so far."""
        return {
            **asdict(self.spec),
            "is_up": self.counts.is_up,
            "packet_count": self.counts.packet_count,
            "kernel_drop_count": self.counts.kernel_drop_count,
            "record_count": self.outlet.record_count,
            "own_drop_count": self.outlet.own_drop_count,
            "malformed_count": self.malformed_count,
        }

    def stop(self) -> None:
        """End the thread and give the ring back."""
        self._stop.set()
        self._thread.join()

    def _run(self) -> None:
        looked_s = time.monotonic()
        while not self._stop.is_set():
            self._take()
            now_s = time.monotonic()
            if now_s - looked_s >= LOOK_EVERY_S:
                looked_s = now_s
                self._look_after()
            self.outlet.tick(self.counts, now_s)
        self.outlet.close(self.counts, time.monotonic())
        if self._ring is not None:
            self._ring.close()

    def _take(self) -> None:
        if self._ring is None:
            self._stop.wait(TURN_MS / 1000)
            return
        poll = select.poll()
        poll.register(self._ring.fileno(), select.POLLIN)
        events = poll.poll(TURN_MS)
        taken = pcap_take(self._ring)
        if taken:
            self.outlet.add(self._decoder.decode(taken), self.counts, time.monotonic())
        elif events and events[0][1] & select.POLLERR:
            self._lose("the interface went down")

    def _look_after(self) -> None:
        """Read the kernel's counters; notice that the interface is another one, or there again."""
        if self._ring is None:
            self._return()
            return
        counts = self._ring.counts()
        self.counts.packet_count = self._before[0] + counts.packet_count
        self.counts.kernel_drop_count = self._before[1] + counts.drop_count
        try:
            if socket.if_nametoindex(self.spec.interface) != self._ring.interface_index:
                self._lose("the interface was replaced")
        except OSError:
            self._lose("the interface was removed")

    def _lose(self, reason: str) -> None:
        assert self._ring is not None
        counts = self._ring.counts()
        self._before = (self._before[0] + counts.packet_count, self._before[1] + counts.drop_count)
        self.counts.packet_count, self.counts.kernel_drop_count = self._before
        self._ring.close()
        self._ring = None
        self.counts.is_up = False
        logger.warning("cannot sample %s: %s", self.spec.interface, reason)
        self._tell("mptcp.sensor_failed", reason)

    def _return(self) -> None:
        try:
            ring = open_ring(self.spec)
        except OSError:
            return
        if ring.error():  # it exists but is down: who binds is told so at once
            ring.close()
            return
        self._ring = ring
        self.counts.is_up = True
        self._tell("mptcp.sensor_recovered", "")

    def _tell(self, event: str, reason: str) -> None:
        data = {"interface": self.spec.interface, "observer": self.spec.observer, "reason": reason}
        self._context.emit(event, data)


def _open(given: Mapping[str, Any]) -> Callable[[RoleContext], SensorWorker]:
    spec = parse_sensor_spec(given)
    assert spec is not None
    load_all()  # before the ring fills
    try:
        ring = open_ring(spec)
    except OSError as error:
        raise InvalidInputError("interface", f"{spec.interface} cannot be sampled: {error}") from error
    return lambda context: SensorWorker(context, spec, ring)


if __name__ == "__main__":
    serve_source(_open, CONFINEMENT)
