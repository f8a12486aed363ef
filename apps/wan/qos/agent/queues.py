"""Each traffic class waits in its own queue, on the gateway and not at the provider: a backup never delays a call.

Each link has an HTB class with a little less than its rate, and below it one for each traffic class and reservation.
The traffic classes share what the reservations are not granted. Retransmissions after a failover have a deep queue,
next in line to the most urgent class: they must not be lost twice.

HTB adds a tunnel's overhead once per buffer, but with GRO or TSO a buffer holds dozens of packets. So each leaf is a
tbf that only splits such buffers, above the actual queue.
"""

import math
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from apps.wan.formats.link_feedback import Feedback, feedback_of
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.qos.agent.queue_rules import TABLE, rules_text
from apps.wan.qos.agent.reserved_classes import reserved_classes
from apps.wan.reservations.engine.grants import Grant
from apps.wan.shared.agent.queue_layout import REPLAY_CLASS, Lane, LinkLane, lanes_of
from nfvportal.agent.portal_routes import ROUTES
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.probe_codec import HEADER_BYTES, PROBE_BYTES
from nfvportal.datapath.linux.htb import HtbClass
from nfvportal.datapath.linux.netlink import ETHERNET_BYTES, Netlink
from nfvportal.datapath.linux.nftables import NftTable
from nfvportal.datapath.linux.queue_counters import QueueCounters
from nfvportal.datapath.linux.queues import HtbTrees, Tree, add_ifbs, prune_ifbs

# Of the rate that probes leave of a link, so that the queue forms here.
RATE_SHARE: Final = 0.995
# A backlog at the provider must also drain quickly: for reservations after a burst, and for downloads at any time.
DRAINING_RATE_SHARE: Final = 0.97
# What a packet needs on the wire besides what an interface to a tunnel counts.
TUNNEL_BYTES: Final = 94
# Checksum, preamble and gap of an Ethernet frame, which no interface counts.
WIRE_BYTES: Final = 24
# The shaper's timer may be this late without costing rate.
BURST_S: Final = 0.002
FRAME_BYTES: Final = 1514
VLAN_TAG_BYTES: Final = 4
# At this rate a frame costs less than the kernel's unit of a nanosecond, so tbf never holds one back.
UNLIMITED_RATE: Final = "100tbit"
# Without fq_codel, a queue holds what its link carries in a round trip, as TCP needs it.
QUEUE_MS, LEAST_QUEUE_MS, LEAST_FRAMES = 30.0, 10.0, 10
# On a shared uplink every host waits behind every transfer, so it holds less.
SHARED_QUEUE_MS, SHARED_LEAST_FRAMES = 12.0, 5
DEEP_QUEUE_MS: Final = 100.0
# While a shaper is below what is reserved. HTB keeps a class's debt as time, which would be minutes at no rate at all.
LEAST_CLASS_BPS: Final = 16_000
_Reading = tuple[float, dict[tuple[str, int], QueueCounters]]


@dataclass(frozen=True, slots=True)
class ClassRate:
    """What one traffic class sends over one link now; the counts are since the last one."""

    pair: str
    link: str
    name: str
    tx_bps: int
    dropped_count: int
    sent_bytes: int


class ClassQueues:
    """Keeps queues and rules in line with the site pairs. Its calls wait for commands: not for the probing thread."""

    def __init__(
        self, grants: Callable[[], Mapping[int, Grant]] = dict, feedback: Mapping[int, Feedback] | None = None
    ) -> None:
        """Take a function that returns the current grants of all reservations, and the live feedback of all pairs."""
        self._grants, self._feedback = grants, {} if feedback is None else feedback
        self._lock = threading.Lock()
        self._trees, self._table = HtbTrees(), NftTable(TABLE)
        self._lanes: list[Lane] = []
        self._has_fq_codel = True  # until the kernel rejects it
        self._mtus_bytes: dict[str, int] = {}
        # By the name of the link.
        self._queue_ms: dict[str, float] = {}
        self._problems: dict[str, str] = {}
        self._counted: _Reading = (0.0, {})
        self._reserved_counted: _Reading = (0.0, {})

    def close(self) -> None:
        """Close the socket; the queues stay."""
        self._trees.close()

    def reconcile(
        self,
        pairs: Collection[PairSpec],
        round_trips_ms: Mapping[str, float],
        uplinks: Mapping[str, UplinkSpec] | None = None,
        own: Sequence[Lane] = (),
        direct: str = "",
    ) -> None:
        """Make the queues that these site pairs and uplinks ask for, and no others.

        Args:
            round_trips_ms: of links by name, where they are known.
            uplinks: see ``lanes_of``.
            own: the lanes of uplinks without a tunnel.
            direct: the uplink of the direct tunnels.

        Raises:
            InvalidInputError: the device lacks something, or has queues of its own; says what.
            OSError: a command failed.
        """
        with self._lock:
            self._problems, self._lanes = {}, [*lanes_of(pairs, uplinks), *own]
            try:
                self._ensure(pairs, round_trips_ms, direct)
            except (OSError, InvalidInputError) as error:
                self._fail(self._lanes, f"cannot set up queues: {error}")
                raise
        if problem := next(iter(self._problems.values()), ""):
            raise InvalidInputError("classes", f"QoS {problem}")

    def regrant(self, numbers: Collection[int]) -> None:
        """Apply the current grants and measured rates to the queues of some site pairs. Errors as of ``reconcile``."""
        with self._lock:
            devices = {lane.device for lane in self._lanes if lane.number in numbers}
            self._trees.update(self._trees_of(lane for lane in self._lanes if lane.device in devices))

    def problem_of(self, pair: PairSpec) -> str:
        """Return why the last ``reconcile`` left a link of a site pair without its queues; empty if it did not."""
        return next(filter(None, (self._problems.get(link.name) for link in pair.links)), "")

    def _fail(self, lanes: Iterable[Lane], problem: str) -> None:
        self._problems |= dict.fromkeys((lane.line.name for lane in lanes), problem)

    def _ensure(self, pairs: Collection[PairSpec], round_trips_ms: Mapping[str, float], direct: str) -> None:
        shared = [lane for lane in self._lanes if lane.uplink]
        try:
            add_ifbs([lane.device for lane in shared])
        except OSError as error:  # the tunnels keep their own queues
            self._fail(shared, f"needs a kernel with ifb to shape Internet traffic ({error})")
            self._lanes = list(lanes_of(pairs))
        for name in (lane.line.name for lane in self._lanes):
            measured_ms = max(LEAST_QUEUE_MS, round_trips_ms.get(name, QUEUE_MS))
            # A new limit empties the queue, so small changes are ignored.
            if not 0.5 <= measured_ms / self._queue_ms.get(name, math.inf) <= 2:
                self._queue_ms[name] = measured_ms
        with Netlink() as kernel:
            links = kernel.links() if self._lanes else {}
        self._mtus_bytes = {name: each.mtu_bytes for name, each in links.items()}
        for name in self._install_trees():
            problem = f"needs {name} without a custom qdisc; run: tc qdisc delete dev {name} root"
            self._fail((lane for lane in self._lanes if lane.device == name), problem)
        self._table.ensure(rules_text(self._lanes, pairs, ROUTES.servers, direct))
        prune_ifbs({lane.device for lane in self._lanes})  # last: a redirection to a missing device drops

    def _install_trees(self) -> list[str]:
        try:
            return self._trees.ensure(self._trees_of(self._lanes))
        except OSError as error:
            if not self._has_fq_codel or "unknown" not in str(error):
                raise
        self._has_fq_codel = False
        return self._install_trees()

    def reserved_traffic(self) -> dict[int, Counter[str]]:
        """Return ``sent_bytes``, ``rate_bps`` and ``dropped_count`` since the last call, by reservation."""
        before, self._reserved_counted = self._reserved_counted, self._read()
        traffic: dict[int, Counter[str]] = {}
        for lane in self._sending if before[0] else ():
            for each in lane.reservations:
                key = lane.device, lane.reserved(each.slot)
                before[1].setdefault(key, QueueCounters(0, 0))
                if change := _change(before, self._reserved_counted, key):
                    traffic.setdefault(each.number, Counter()).update(
                        dict(zip(("rate_bps", "dropped_count", "sent_bytes"), change, strict=True))
                    )
        return traffic

    def rates(self) -> list[ClassRate]:
        """Return what each traffic class sent over each link since the last call."""
        before, self._counted = self._counted, self._read()
        return [
            ClassRate(lane.pair.name, lane.line.name, each.name, *change)
            for lane in self._sending
            if isinstance(lane, LinkLane)
            for at, each in enumerate(lane.pair.classes)
            if (change := _change(before, self._counted, (lane.device, lane.class_number(at))))
        ]

    @property
    def _sending(self) -> list[Lane]:
        return [lane for lane in self._lanes if not lane.is_download]

    def _read(self) -> _Reading:
        with self._lock:
            return time.monotonic(), self._trees.counters({lane.device for lane in self._sending})

    def _trees_of(self, lanes: Iterable[Lane]) -> dict[str, Tree]:
        trees: defaultdict[str, dict[int, HtbClass]] = defaultdict(dict)
        for lane in lanes:
            trees[lane.device].update(self._branch(lane))
        return dict(trees)

    def _branch(self, lane: Lane) -> Iterator[tuple[int, HtbClass]]:
        """Yield the entries of a ``Tree`` for the queues of a link."""
        link, ceiling_bps = lane.line, lane.line.rates.sent_by(lane.sender)
        measured = feedback_of(self._feedback.get(lane.number, {}), link)
        rate_bps = _shaped_bps(lane, measured.shaped.sent_by(lane.sender))
        # A new limit empties a queue, so limits follow the measured rate only in powers of two.
        halvings = max(0, round(math.log2(ceiling_bps / measured.rates.sent_by(lane.sender))))
        sized_bps = _shaped_bps(lane, ceiling_bps >> halvings)
        burst = max(FRAME_BYTES, int(rate_bps / 8 * BURST_S))
        root = HtbClass(0, rate_bps, rate_bps, burst, _overhead_bytes(lane))
        deep_bytes = _limit_bytes(sized_bps, max(DEEP_QUEUE_MS, self._queue_ms[link.name]), LEAST_FRAMES)
        # tbf splits a buffer that is longer than its burst, and drops a frame that is.
        names = [lane.uplink.name] if lane.uplink else []
        names += [lane.line.interface] if isinstance(lane, LinkLane) else []
        mtu_bytes = max(self._mtus_bytes.get(name, 0) for name in names)
        longest_bytes = max(FRAME_BYTES, mtu_bytes + ETHERNET_BYTES) + VLAN_TAG_BYTES

        def leaf(least_bps: int, prio: int, limit_bytes: int) -> HtbClass:
            qdisc = f"tbf rate {UNLIMITED_RATE} burst {longest_bytes} limit {max(limit_bytes, longest_bytes)}"
            return root._replace(parent=lane.base, rate_bps=max(8, least_bps), prio=prio, qdisc=qdisc)

        yield lane.base, root
        rest_bps = rate_bps
        for own in reserved_classes(lane, rate_bps, self._grants()):
            rest_bps -= own.rate_bps * own.is_in_use
            if lane.is_download:  # the headquarters has already applied the reservation's limits
                yield lane.reserved(own.slot), leaf(own.rate_bps, 0, deep_bytes)
            else:
                limited = leaf(own.rate_bps, 0, own.limit_bytes)
                burst_bytes = min(burst, max(own.limit_bytes, own.rate_bps // 80))
                yield (
                    lane.reserved(own.slot),
                    limited._replace(ceil_bps=own.ceil_bps, burst_bytes=burst_bytes),
                )
        # Reservations borrow first, so the shares of disabled classes must not be left over.
        shares = sum(each.share for each in lane.classes) if lane.reservations else 1
        for at, each in enumerate(lane.classes):
            least_bps = max(int(rest_bps * each.share / shares), min(rate_bps // 100, LEAST_CLASS_BPS))
            if self._has_fq_codel:  # it takes the place of tbf's FIFO, and has its own limit
                queue = leaf(least_bps, at, 0)._replace(inner_qdisc="fq_codel")
            else:
                queue = leaf(least_bps, at, self._fifo_bytes(lane, sized_bps))
            yield lane.class_number(at), queue
        yield lane.base + REPLAY_CLASS, leaf(rate_bps // 100, 1, deep_bytes)

    def _fifo_bytes(self, lane: Lane, rate_bps: int) -> int:
        if not lane.uplink:
            return _limit_bytes(rate_bps, self._queue_ms[lane.line.name], LEAST_FRAMES)
        # A queue that is full of a transfer's frames still has room for other hosts' small packets.
        frames = _limit_bytes(rate_bps, SHARED_QUEUE_MS, SHARED_LEAST_FRAMES) // FRAME_BYTES
        return frames * FRAME_BYTES + FRAME_BYTES // 2


def _limit_bytes(rate_bps: int, queue_ms: float, least_frames: int) -> int:
    return max(least_frames * FRAME_BYTES, int(rate_bps * queue_ms / 8000))


def _overhead_bytes(lane: Lane) -> int:
    if not isinstance(lane, LinkLane):
        return WIRE_BYTES
    return TUNNEL_BYTES if lane.line.tunnel else 0


def _shaped_bps(lane: Lane, whole_bps: int) -> int:
    """Return what the shaper lets through. Probes bypass it, and get half of the link at most."""
    if not isinstance(lane, LinkLane):
        return int(whole_bps * DRAINING_RATE_SHARE)
    probe_bytes = PROBE_BYTES + HEADER_BYTES + (TUNNEL_BYTES if lane.line.tunnel else ETHERNET_BYTES)
    probes_bps = min(whole_bps / 2, 8000 * probe_bytes / lane.pair.detector.interval_ms)
    share = DRAINING_RATE_SHARE if lane.reservations or lane.is_download else RATE_SHARE
    return int((whole_bps - probes_bps) * share)


def _change(before: _Reading, now: _Reading, key: tuple[str, int]) -> tuple[int, int, int] | None:
    """Return a class's rate, dropped packets and sent bytes; ``None`` unless both readings are of the same class."""
    old, new = before[1].get(key), now[1].get(key)
    if old is None or new is None or new.sent_bytes < old.sent_bytes:
        return None
    sent_bytes = new.sent_bytes - old.sent_bytes
    return (
        int(sent_bytes * 8 / (now[0] - before[0])),
        max(0, new.dropped_count - old.dropped_count),
        sent_bytes,
    )
