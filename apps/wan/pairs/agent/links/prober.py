"""The fast path of a gateway: one thread that gives every site pair its turns and waits for nobody."""

import heapq
import logging
import math
import os
import select
import socket
import threading
import time
from collections.abc import Callable, Mapping, Sequence

from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.arrival_history import ArrivalHistory
from apps.wan.pairs.agent.links.rerouter import Rerouter
from apps.wan.pairs.agent.links.site_pair import SAMPLE_EVERY_S, QualityWindow, SitePair
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from apps.wan.shared.agent.part import Hearing
from nfvportal.agent.probe_socket import ProbeSocket
from nfvportal.datapath.linux.descriptors import readable
from nfvportal.datapath.linux.realtime import use_realtime

logger = logging.getLogger(__name__)


class Prober(threading.Thread):
    """Runs until ``stop``. Pairs come and go while it runs; a pair whose turn fails costs the others nothing.

    Args:
        rerouter: gets and forgets the maps of pairs together with us.
        arrivals: looks at the interfaces of all links whenever we wake.
        report: takes the quality of links, up to four times a second.
        tell_state: reports the gateway's whole state; called soon after ``ask_state``, once for all that changed.
    """

    def __init__(
        self,
        rerouter: Rerouter,
        arrivals: ArrivalHistory,
        report: Callable[[list[QualityWindow]], None],
        tell_state: Callable[[], None],
    ) -> None:
        super().__init__(name="wan-prober", daemon=True)
        self._rerouter = rerouter
        self._arrival_history = arrivals
        self._report = report
        self._tell_state = tell_state
        # Held during turns, not while waiting: others look at pairs and exchange them in between.
        self._lock = threading.Lock()
        self._pairs: dict[int, SitePair] = {}
        self._by_socket: dict[int, int] = {}
        self._interfaces: list[int] = []
        self._due: list[tuple[float, int]] = []
        self._arrivals = select.epoll()
        self._wake = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self._arrivals.register(self._wake, select.EPOLLIN)
        self._stopping = threading.Event()
        self._is_state_asked = False
        self._next_sample_s = self._next_state_s = 0.0

    def stop(self) -> None:
        """End the thread and close all sockets."""
        self._stopping.set()
        os.eventfd_write(self._wake, 1)
        if self.is_alive():
            self.join()
        for pair in self._pairs.values():
            pair.close()
        self._arrivals.close()
        os.close(self._wake)

    @property
    def pairs(self) -> dict[int, SitePair]:
        """The pairs by number."""
        with self._lock:
            return dict(self._pairs)

    @property
    def habits(self) -> dict[str, SilenceHabit]:
        """How the links of all pairs fall silent, by name; to be read only."""
        return {name: habit for pair in self.pairs.values() for name, habit in pair.habits.items()}

    def states(self) -> dict[int, dict[str, object]]:
        """Return the state of every pair by number."""
        with self._lock:
            return {number: pair.state() for number, pair in self._pairs.items()}

    def hearing(self) -> dict[int, Hearing]:
        """Return ``SitePair.hearing`` of every pair by number."""
        with self._lock:
            return {number: pair.hearing for number, pair in self._pairs.items()}

    def put(self, pair: SitePair, mapping: Mapping[int, str]) -> None:
        """Take over a pair with its open sockets, in place of the one that had its number."""
        number = pair.spec.number
        with self._lock:
            self._forget(number)
            self._rerouter.adopt(pair.spec, mapping)
            self._pairs[number] = pair
            self._listen(number, pair.sockets)
        os.eventfd_write(self._wake, 1)

    def update(self, spec: PairSpec) -> None:
        """Take over a spec whose pair goes on with its links and probes."""
        with self._lock:
            self._rerouter.adopt(spec, {**spec.home, **self._rerouter.mapping(spec.number)})
            self._pairs[spec.number].update(spec)

    def remove(self, number: int) -> None:
        """Stop probing for a pair and forget its map."""
        with self._lock:
            self._forget(number)
            self._rerouter.drop(number)

    def open_missing(self) -> None:
        """Open the sockets of links whose interface or address has come, or come back, since."""
        interfaces = {name: number for number, name in socket.if_nameindex()}
        with self._lock:
            for number, pair in self._pairs.items():
                self._listen(number, pair.open(interfaces))

    def ask_state(self) -> None:
        """Have the whole state reported at once, or a moment later when it was just reported."""
        self._is_state_asked = True
        os.eventfd_write(self._wake, 1)

    def run(self) -> None:
        """Give turns until stopped."""
        logger.info("probing, real-time %s", use_realtime())
        while not self._stopping.is_set():
            wake_s = min(self._next_sample_s, self._due[0][0] if self._due else math.inf)
            readable([self._arrivals], wake_s - time.monotonic())  # epoll waits for whole milliseconds only
            with self._lock:
                windows = self._round()
            if windows:
                self._report(windows)
            if self._is_state_asked and time.monotonic() >= self._next_state_s:
                self._is_state_asked = False
                self._next_state_s = time.monotonic() + SAMPLE_EVERY_S
                self._tell_state()

    def _round(self) -> list[QualityWindow]:
        """Give a turn to every pair that is due or has mail; return quality windows when it is time for them."""
        ready = [descriptor for descriptor, _ in self._arrivals.poll(0)]
        if self._wake in ready:
            os.eventfd_read(self._wake)
        numbers = {self._by_socket[descriptor] for descriptor in ready if descriptor in self._by_socket}
        now_s = time.monotonic()
        while self._due and self._due[0][0] <= now_s:
            due_s, number = heapq.heappop(self._due)
            if number in self._pairs and self._pairs[number].wake_s == due_s:
                numbers.add(number)
        for number in numbers:
            self._turn(number, self._pairs[number])
        self._arrival_history.look(time.monotonic(), self._interfaces)
        if now_s < self._next_sample_s:
            return []
        self._interfaces = [link.interface_number for pair in self._pairs.values() for link in pair.sockets]
        self._next_sample_s = max(self._next_sample_s + SAMPLE_EVERY_S, now_s + SAMPLE_EVERY_S / 2)
        return [window for pair in self._pairs.values() for window in pair.sample(now_s)]

    def _turn(self, number: int, pair: SitePair) -> None:
        before_s = pair.wake_s
        try:
            pair.turn(time.monotonic())
        except Exception:
            # A gateway that stops judging is worse than one that skips a turn.
            logger.exception("probing cycle of %s failed", pair.spec.name)
            pair.wake_s = time.monotonic() + pair.spec.detector.interval_ms / 1000
        if pair.wake_s != before_s:
            heapq.heappush(self._due, (pair.wake_s, number))

    def _listen(self, number: int, sockets: Sequence[ProbeSocket]) -> None:
        """Watch for what arrives, and let the pair have a turn now."""
        for opened in sockets:
            self._arrivals.register(opened, select.EPOLLIN)
            self._by_socket[opened.fileno()] = number
        if sockets:
            self._pairs[number].wake_s = now_s = time.monotonic()
            heapq.heappush(self._due, (now_s, number))

    def _forget(self, number: int) -> None:
        """Close the sockets of a pair; closing them ends their being watched, too."""
        if (pair := self._pairs.pop(number, None)) is not None:
            pair.close()
            self._by_socket = {fd: owner for fd, owner in self._by_socket.items() if owner != number}
