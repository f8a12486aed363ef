"""The interface between the forwarder and the role that it serves."""

import contextlib
import select
from collections.abc import Callable, Collection, Mapping
from typing import Any, Final, NamedTuple, Protocol, TypeVar

from apps.chains.agent.shared.drop_log import Log, no_log
from apps.chains.agent.shared.runs import Device, Emit
from apps.chains.agent.shared.saved_tables import Tables
from apps.chains.formats.device_spec import DeviceSpec
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.plane.packet_socket import PacketSocket

BUSY_TICK_S, IDLE_TICK_S = 0.005, 0.2
_READY_MAX: Final = 64
Spec = TypeVar("Spec", bound=DeviceSpec)


class Poller:
    """Calls a handler for each descriptor that is readable."""

    def __init__(self) -> None:
        self._epoll = select.epoll()
        self._handlers: dict[int, Callable[[], None]] = {}

    def fileno(self) -> int:
        """Return the descriptor of its epoll."""
        return self._epoll.fileno()

    def watch(self, descriptor: int, handler: Callable[[], None]) -> None:
        """Add a descriptor."""
        self._handlers[descriptor] = handler
        self._epoll.register(descriptor, select.EPOLLIN)

    def unwatch(self, descriptor: int) -> None:
        """Remove a descriptor, which may be closed already."""
        self._handlers.pop(descriptor, None)
        with contextlib.suppress(OSError, ValueError):
            self._epoll.unregister(descriptor)

    def poll(self, timeout_s: float) -> None:
        """Wait, and call the handlers."""
        for descriptor, _ in self._epoll.poll(timeout_s, _READY_MAX):
            if handler := self._handlers.get(descriptor):
                handler()


class PlaneContext(NamedTuple):
    """``take_stray`` gets the frames from the fabric that belong to no path; their first bytes are enough."""

    device: Device
    poller: Poller
    emit: Emit
    take_stray: Callable[[bytes], None]
    log: Log = no_log


class Plane(Protocol[Spec]):
    """A role's part of the forwarder."""

    @property
    def confinement(self) -> Confinement | None:
        """How to confine the forwarder; ``None`` if only its children read packets."""

    @property
    def is_busy(self) -> bool:
        """Whether the next ``tick`` should come soon."""

    @property
    def is_outgrown(self) -> bool:
        """Whether the same spec should be applied again."""

    @property
    def is_rehearsed(self) -> bool:
        """Whether all that ``rehearse`` began has started, or failed."""

    def rehearse(self, raw: Mapping[str, Any]) -> None:
        """Check a spec and start what is slow, while another forwarder has the traffic. Raises as ``prepare`` does."""

    def restore(self, tables: Tables) -> None:
        """Take what the last forwarder left, before the first ``apply``."""

    def tables(self) -> Tables:
        """Return what to leave for the next forwarder, after ``close``."""

    def prepare(self, raw: Mapping[str, Any], applied: Mapping[str, Any] | None) -> Spec | None:
        """Parse a spec before anything changes; ``None`` if that has done all. Raises ``InvalidInputError``."""

    def apply(self, spec: Spec, fabric: PacketSocket) -> None:
        """Follow a spec whose paths are installed. Raises ``OSError`` if an interface cannot be used."""

    def use_neighbours(self, readers: Mapping[bytes, int], current: Collection[bytes]) -> None:
        """Take the longest frame that each neighbour announced, and those with our protocol version."""

    def carry(self, within_s: float) -> bool:
        """Forward packets until the time is over or a descriptor needs its handler; return false if it did not wait."""

    def tick(self, now_s: float) -> None:
        """Do what is due."""

    def columns(self) -> dict[str, list[object]]:
        """Return the samples of the last second."""

    def state(self) -> dict[str, Any]:
        """Return its part of the device's state."""

    def close(self) -> None:
        """End what it has started."""
