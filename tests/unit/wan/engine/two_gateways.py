"""Two detectors and the links between them, in simulated time: what the lab does, deterministic and fast."""

import heapq
import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from random import Random

from apps.wan.pairs.engine.detector import Action, DataReceived, Detector, DetectorConfig, LinkDown
from nfvportal.common.probe_exchange import ProbeExchange, Start

STEP_S = 0.001
RATE_BPS = 50e6
DETOUR_S = 0.025
OFFSET_S = {"a": 1000.0, "b": 777_000.0}


@dataclass(frozen=True, slots=True)
class Cut:
    """A link that loses what is sent or on its way in some directions (``ab``, ``ba``) for a time."""

    link: str
    directions: tuple[str, ...]
    from_s: float
    to_s: float = float("inf")


@dataclass(frozen=True, slots=True)
class Pause:
    """An end that does nothing for a time; what arrives waits in its sockets."""

    end: str
    from_s: float
    to_s: float


@dataclass(frozen=True, slots=True)
class Stall:
    """A link that holds back what arrives in some directions, or what leaves, and then delivers it."""

    link: str
    from_s: float
    to_s: float
    directions: tuple[str, ...] = ("ab", "ba")
    is_at_sender: bool = False


@dataclass(frozen=True, slots=True)
class Restart:
    """An end that starts anew, with a clock that may have another origin."""

    end: str
    at_s: float
    offset_s: float


@dataclass(frozen=True, slots=True)
class Transfer:
    """Bulk data that fills a link's queue in one direction: probes wait in it, or are lost where it is full.

    Args:
        grows_s: how long the queue takes to fill up; it adds up to ``queue_s`` to the delay of what is sent.
        lost_share: how many of the probes are lost while the queue is full.
    """

    link: str
    direction: str
    from_s: float
    to_s: float
    queue_s: float = 0.2
    grows_s: float = 0.02
    lost_share: float = 0.0

    def delay_s(self, now_s: float) -> float:
        """Return how long what is sent now waits; the queue is emptied after the transfer as fast as it can be."""
        filled_s = self.queue_s * min(1.0, max(0.0, now_s - self.from_s) / self.grows_s)
        return max(0.0, filled_s - max(0.0, now_s - self.to_s))


@dataclass(frozen=True, slots=True)
class World:
    """What the two ends live through.

    Args:
        delays_s: link -> (delay from a to b, from b to a).
        jitter_s: up to so much more delay per probe, in order.
        phase_s: how much later b starts to send than a.
        transfers: what fills links; with ``are_looked_at`` the ends look at what their interfaces receive.
        lost_share: link -> how many of the probes from a to b are lost at random.
        late_share: link -> how many of the probes from a to b take a way that is longer by ``DETOUR_S``.
        idle_s: metered link -> how seldom it is probed while idle.
        used_s: link -> from when on it carries a phone call; end a can tell.
    """

    delays_s: Mapping[str, tuple[float, float]]
    config: DetectorConfig = field(default_factory=DetectorConfig)
    cuts: Sequence[Cut] = ()
    pauses: Sequence[Pause] = ()
    restart: Restart | None = None
    transfers: Sequence[Transfer] = ()
    are_looked_at: bool = True
    lost_share: Mapping[str, float] = field(default_factory=dict)
    jitter_s: float = 0.0
    phase_s: float = 0.0035
    seed: int = 0
    late_share: Mapping[str, float] = field(default_factory=dict)
    idle_s: Mapping[str, float] = field(default_factory=dict)
    used_s: Mapping[str, float] = field(default_factory=dict)
    stalls: Sequence[Stall] = ()


@dataclass(slots=True)
class End:
    """One gateway."""

    name: str
    offset_s: float
    next_send_s: float
    detector: Detector
    exchange: ProbeExchange
    wake_s: float = 0.0
    inbox: list[tuple[str, float, bytes]] = field(default_factory=list)
    log: list[tuple[float, Action]] = field(default_factory=list)

    def downs(self) -> list[tuple[float, str, str]]:
        """Return (time, link, direction) of every failure seen; traffic left at that time, people may hear later."""
        return [
            (round(action.detected_s - self.offset_s, 6), action.link, action.direction)
            for _, action in self.log
            if isinstance(action, LinkDown)
        ]


class Lives:
    """Both ends and their links; ``log`` holds all that they said, in the world's time."""

    def __init__(self, world: World) -> None:
        self._world, self._step = world, 0
        self._network = _Network(world)
        self._ends = {name: self._network.end(name, OFFSET_S[name]) for name in "ab"}
        self._ends["b"].next_send_s = world.phase_s

    @property
    def sent_count(self) -> Counter[str]:
        """Link -> how many probes both ends have sent."""
        return self._network.sent_count

    def until(self, until_s: float) -> tuple[End, End]:
        """Live on until a time and return both ends."""
        restart = self._world.restart
        for step in range(self._step, round(until_s / STEP_S)):
            now_s = step * STEP_S
            if restart is not None and abs(now_s - restart.at_s) < STEP_S / 2:
                log = self._ends[restart.end].log
                self._ends[restart.end] = self._network.end(restart.end, restart.offset_s, now_s)
                self._ends[restart.end].log = log
            self._network.deliver(self._ends, now_s)
            paused = {pause.end for pause in self._world.pauses if pause.from_s <= now_s < pause.to_s}
            for name, end in self._ends.items():
                if name not in paused:
                    _turn(self._network, end, now_s)
        self._step = round(until_s / STEP_S)
        return self._ends["a"], self._ends["b"]


def simulate(world: World, until_s: float) -> tuple[End, End]:
    """Return both ends as they are after living through a world."""
    return Lives(world).until(until_s)


def _turn(network: "_Network", end: End, now_s: float) -> None:
    """Do what the prober does when it wakes: send when due, feed all that arrived, judge."""
    own_s = now_s + end.offset_s
    is_due = now_s >= end.next_send_s - 1e-9
    if not is_due and not end.inbox and own_s < end.wake_s:
        return
    if is_due:
        network.send(end, now_s)
        interval_s = network.world.config.interval_ms / 1000
        end.next_send_s = max(end.next_send_s + interval_s, now_s + interval_s / 2)
    for link, at_s, data in end.inbox:
        event = end.exchange.receive(link, at_s, data)
        if event is not None:
            end.log.extend((now_s, action) for action in end.detector.step(event, own_s))
    end.inbox.clear()
    for link in end.detector.late(own_s):
        received = network.received_bytes(end, link, now_s)
        end.detector.step(DataReceived(link, own_s, received, network.sent_bytes(end, link, now_s)), own_s)
    end.log.extend((now_s, action) for action in end.detector.tick(own_s))
    end.wake_s = end.detector.next_deadline_s(own_s)


class _Network:
    """The links, with what is on its way."""

    def __init__(self, world: World) -> None:
        self.world = world
        self._rng = Random(world.seed)
        self._flying: list[tuple[float, int, str, str, bytes]] = []
        self._last_s: dict[tuple[str, str], float] = {}
        self._count = 0
        self._boot_id = 10**9
        self.sent_count: Counter[str] = Counter()

    def end(self, name: str, offset_s: float, now_s: float = 0.0) -> End:
        """Return a gateway that starts now. Its wall clock goes backwards from start to start."""
        own_s, links = now_s + offset_s, list(self.world.delays_s)
        rates_bps = dict.fromkeys(links, RATE_BPS) if self.world.are_looked_at else {}
        detector = Detector(links, self.world.config, own_s, rates_bps, self.world.idle_s)
        self._boot_id -= 1
        start = Start(self._boot_id * 10**9, self._rng.getrandbits(60), self._rng.getrandbits(16))
        exchange = ProbeExchange(bytes(32), links, self.world.config.interval_ms / 1000, start, own_s)
        return End(name, offset_s, now_s, detector, exchange)

    def send(self, end: End, now_s: float) -> None:
        """Send one probe on every link."""
        direction, receiver = ("ab", "b") if end.name == "a" else ("ba", "a")
        own_s, detector = now_s + end.offset_s, end.detector
        for link in sorted(detector.to_probe(own_s)):
            delays_s = self.world.delays_s[link]
            self.sent_count[link] += 1
            data = end.exchange.send(link, own_s, detector.rx_down, detector.avoided, detector.calm)
            transfers = [t for t in self.world.transfers if (t.link, t.direction) == (link, direction)]
            queued_s = sum(transfer.delay_s(now_s) for transfer in transfers)
            jitter_s = self._rng.random() * self.world.jitter_s
            arrival_s = now_s + delays_s[direction == "ba"] + queued_s + jitter_s
            for stall in self.world.stalls:
                passes_s = now_s if stall.is_at_sender else arrival_s
                if (
                    stall.link == link
                    and direction in stall.directions
                    and stall.from_s <= passes_s < stall.to_s
                ):
                    arrival_s += stall.to_s - passes_s
            arrival_s = self._last_s[link, direction] = max(
                arrival_s, self._last_s.get((link, direction), 0.0)
            )
            late_share = self.world.late_share.get(link, 0.0) if direction == "ab" else 0.0
            if late_share and self._rng.random() < late_share:
                arrival_s += DETOUR_S  # later ones overtake it
            is_full = any(transfer.delay_s(now_s) >= transfer.queue_s for transfer in transfers)
            lost_share = self.world.lost_share.get(link, 0.0) if direction == "ab" else 0.0
            if (
                (lost_share and self._rng.random() < lost_share)
                or self._is_cut(link, direction, now_s, arrival_s)
                or (is_full and self._rng.random() < max(transfer.lost_share for transfer in transfers))
            ):
                continue
            self._count += 1
            heapq.heappush(self._flying, (arrival_s, self._count, receiver, link, data))

    def deliver(self, ends: Mapping[str, End], now_s: float) -> None:
        """Put into the sockets what has arrived by now, stamped with its arrival."""
        while self._flying and self._flying[0][0] <= now_s + 1e-9:
            arrival_s, _, receiver, link, data = heapq.heappop(self._flying)
            end = ends[receiver]
            end.inbox.append((link, arrival_s + end.offset_s, data))

    def received_bytes(self, end: End, link: str, now_s: float) -> int:
        """Return what an interface has received: the link's rate while its queue holds data that no cut has stopped."""
        direction = "ba" if end.name == "a" else "ab"
        way_s = self.world.delays_s[link][direction == "ba"]
        seconds = 0.0
        for transfer in self.world.transfers:
            if (transfer.link, transfer.direction) == (link, direction):
                cuts_s = [
                    cut.from_s for cut in self.world.cuts if cut.link == link and direction in cut.directions
                ]
                until_s = min([now_s, transfer.to_s + transfer.queue_s + way_s, *cuts_s])
                stalls = (stall for stall in self.world.stalls if stall.link == link)
                until_s = next(
                    (each.from_s for each in stalls if each.from_s <= until_s < each.to_s), until_s
                )
                seconds += max(0.0, until_s - transfer.from_s - way_s)
        return int(seconds * RATE_BPS / 8)

    def sent_bytes(self, end: End, link: str, now_s: float) -> int | None:
        """Return what a's interface has sent: a phone call; b's is shared."""
        call_s = max(0.0, now_s - self.world.used_s.get(link, math.inf))
        return int(call_s * 87_000 / 8) if end.name == "a" else None

    def _is_cut(self, link: str, direction: str, now_s: float, arrival_s: float) -> bool:
        return any(
            cut.link == link and direction in cut.directions and now_s < cut.to_s and cut.from_s <= arrival_s
            for cut in self.world.cuts
        )
