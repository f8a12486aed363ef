"""Each kind of traffic waits in a queue of its own, here and not in the provider's: a backup never delays a call.

An interface to the WAN gets a tree of the kernel's own shaper (HTB): a class for each link that it leads to, with a
little less than the link's rate, and below it one for each kind of traffic. Which one a packet belongs to, nft says,
by what it carries and by the gateway it goes to. Probes, and whatever is not between the sites, wait for nobody.
What is sent again after a failover has a deep queue, next in line to the most urgent kind: it must not be lost twice.
Bandwidth reservations have classes beside these, and the kinds of traffic share what is not granted to them.
"""

import logging
import math
import socket
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from apps.wan.agent.commands import run_command
from apps.wan.agent.links.carried_data import ETHERNET_BYTES
from apps.wan.agent.qos.reserved_classes import reserved_classes
from apps.wan.engine.reservations import MAX_PER_PAIR, Grant
from apps.wan.engine.traffic_classes import OTHER
from apps.wan.formats.gateway_spec import GatewayLink, PairSpec, QueuedClass
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.probe_codec import HEADER_BYTES, PROBE_BYTES
from nfvportal.linux.netlink import ALL_BITS, Netlink, QueueCounters, QueueNode
from nfvportal.linux.nftables import FAMILIES, NftTable, matches_of, place_of
from nfvportal.linux.repairs import record_repair

logger = logging.getLogger(__name__)
TABLE: Final = "nfvportal_wan_classes"
HANDLE: Final = "4e46:"
MAJOR: Final = 0x4E46 << 16
# Of the rate that probes leave of a link: what waits should wait here.
RATE_SHARE: Final = 0.995
# With reservations, a backlog at the provider must also drain quickly after a burst or failover.
RESERVED_RATE_SHARE: Final = 0.97
# What a packet needs on the wire besides what an interface to a tunnel counts.
TUNNEL_BYTES: Final = 94
# So long may the shaper's timer be late without costing rate.
BURST_S: Final = 0.002
FRAME_BYTES: Final = 1514
# Kernels that cannot tell flows apart: a queue holds what a link carries in a round trip, as TCP needs it.
QUEUE_MS, LEAST_QUEUE_MS = 30.0, 10.0
REPLAY_QUEUE_MS: Final = 100.0
# A link has the class CLASSES_PER_LINK x n, its kinds of traffic the numbers that follow, replay the last one.
CLASSES_PER_LINK: Final = 16
REPLAY_CLASS: Final = CLASSES_PER_LINK - 1
MAX_LINKS: Final = 0xFFFF // (CLASSES_PER_LINK + MAX_PER_PAIR) - 1
# The classes of reservations follow those of all links.
FIRST_RESERVED: Final = CLASSES_PER_LINK * (MAX_LINKS + 1)
BEST_EFFORT: Final = (QueuedClass(OTHER, (), 1.0),)
# Number of a class -> the commands that create or change it. A parent's number is lower than its children's.
_Tree = dict[int, str]


@dataclass(frozen=True, slots=True)
class ClassRate:
    """What one kind of traffic sends over one link now; the counts are since the last one."""

    pair: str
    link: str
    name: str
    tx_bps: int
    dropped_count: int
    sent_bytes: int


@dataclass(frozen=True, slots=True)
class _Lane:
    """A link of a site pair in the tree of its interface; ``base`` is the number of its class."""

    pair: PairSpec
    link: GatewayLink
    base: int

    @property
    def rate_bps(self) -> int:
        """What the shaper lets through. Probes pass beside it; it gives them half of the link at most."""
        probe_bytes = PROBE_BYTES + HEADER_BYTES + (TUNNEL_BYTES if self.link.tunnel else ETHERNET_BYTES)
        whole_bps = self.link.rate_from(self.pair.side)
        probes_bps = min(whole_bps / 2, 8000 * probe_bytes / self.pair.detector.interval_ms)
        return int((whole_bps - probes_bps) * (RESERVED_RATE_SHARE if self.pair.reservations else RATE_SHARE))

    @property
    def classes(self) -> tuple[QueuedClass, ...]:
        """The classes of unreserved traffic."""
        return self.pair.classes or BEST_EFFORT

    def reserved(self, slot: int) -> int:
        """Return the number of a reservation's class."""
        return FIRST_RESERVED + MAX_PER_PAIR * (self.base // CLASSES_PER_LINK - 1) + slot


class ClassQueues:
    """Keeps queues and rules in line with the site pairs. Its calls wait for commands: not for the probing thread."""

    def __init__(self, grants: Callable[[], Mapping[int, Grant]] = dict) -> None:
        """Take a function that returns the current grants of all reservations."""
        self._grants = grants
        self._lock = threading.Lock()
        self._problems: dict[str, str] = {}
        self._reserved_counted: tuple[float, dict[tuple[str, int], QueueCounters]] = (0.0, {})
        self._kernel = Netlink()
        # Interface -> the commands that built its tree, and what the kernel made of them.
        self._trees: dict[str, tuple[_Tree, set[QueueNode]]] = {}
        self._table = NftTable(TABLE)
        self._leaf = "fq_codel"
        self._queue_ms: dict[str, float] = {}
        self._lanes: dict[str, list[_Lane]] = {}
        self._counted: tuple[float, dict[tuple[str, int], QueueCounters]] = (0.0, {})

    def close(self) -> None:
        """Close the socket; the queues stay."""
        self._kernel.close()

    def follow(self, pairs: Collection[PairSpec], round_trips_ms: Mapping[str, float]) -> None:
        """Make the queues that these site pairs ask for, and no others.

        Args:
            round_trips_ms: of links by name, where they are known.

        Raises:
            InvalidInputError: the device lacks something, or has queues of its own; says what.
            OSError: a command failed.
        """
        with self._lock:
            try:
                foreign = self._ensure(pairs, round_trips_ms)
            except (OSError, InvalidInputError) as error:
                self._problems = dict.fromkeys(self._lanes, f"cannot set up queues: {error}")
                raise
            self._problems = {
                name: f"needs {name} without a custom qdisc; run: tc qdisc delete dev {name} root"
                for name in foreign
            }
        if foreign:
            raise InvalidInputError("classes", f"QoS {self._problems[foreign[0]]}")

    def regrant(self, numbers: Collection[int]) -> None:
        """Apply the current grants to the queues of some site pairs. Errors as of ``follow``."""
        with self._lock:
            qdiscs = self._qdiscs()
            for name in self._trees.keys() & qdiscs.keys():
                lanes = self._lanes[name]
                if _root(qdiscs[name]) == MAJOR and any(lane.pair.number in numbers for lane in lanes):
                    self._plant(name, lanes, qdiscs[name])

    def problem_of(self, pair: PairSpec) -> str:
        """Return why the last ``follow`` left a link of a site pair without its queues; empty if it did not."""
        return next(filter(None, (self._problems.get(link.interface) for link in pair.links)), "")

    def _ensure(self, pairs: Collection[PairSpec], round_trips_ms: Mapping[str, float]) -> list[str]:
        """Do the work of ``follow``; return the interfaces that have another program's queues."""
        self._lanes = _lanes(pairs)
        qdiscs = self._qdiscs()
        roots = {name: handle for name, own in qdiscs.items() if (handle := _root(own))}
        self._trees = {name: tree for name, tree in self._trees.items() if name in self._lanes}
        for name in roots.keys() - self._lanes.keys():
            if roots[name] == MAJOR:
                _run("tc", "qdisc", "delete", "dev", name, "root")
        for link_name in (lane.link.name for lanes in self._lanes.values() for lane in lanes):
            measured_ms = max(LEAST_QUEUE_MS, round_trips_ms.get(link_name, QUEUE_MS))
            # Only what matters is worth building anew.
            if not 0.5 <= measured_ms / self._queue_ms.get(link_name, math.inf) <= 2:
                self._queue_ms[link_name] = measured_ms
        foreign = sorted(name for name in self._lanes if roots.get(name, MAJOR) != MAJOR)
        for name, lanes in self._lanes.items():
            if name not in foreign and name in qdiscs:
                self._plant(name, lanes, qdiscs[name])
        self._rule([lane for lanes in self._lanes.values() for lane in lanes])
        return foreign

    def reserved_traffic(self) -> dict[int, Counter[str]]:
        """Return ``sent_bytes``, ``rate_bps`` and ``dropped_count`` since the last call, by reservation."""
        before_s, before = self._reserved_counted
        now_s, now = self._reserved_counted = self._counters()
        traffic: dict[int, Counter[str]] = {}
        for name, lanes in self._lanes.items():
            for lane, each in ((own, each) for own in lanes for each in own.pair.reservations):
                key = name, MAJOR + lane.reserved(each.slot)
                old, new = before.get(key, QueueCounters(0, 0)), now.get(key)
                if before_s and new is not None and new.sent_bytes >= old.sent_bytes:
                    traffic.setdefault(each.demand.number, Counter()).update(
                        sent_bytes=new.sent_bytes - old.sent_bytes,
                        rate_bps=int((new.sent_bytes - old.sent_bytes) * 8 / (now_s - before_s)),
                        dropped_count=max(0, new.dropped_count - old.dropped_count),
                    )
        return traffic

    def rates(self) -> list[ClassRate]:
        """Return what each kind of traffic sent over each link since the last call."""
        before_s, before = self._counted
        now_s, now = self._counters()
        rates = []
        for name, lanes in self._lanes.items():
            for lane in lanes:
                for at, each in enumerate(lane.pair.classes, lane.base + 1):
                    old, new = before.get((name, MAJOR + at)), now.get((name, MAJOR + at))
                    if old is not None and new is not None and new.sent_bytes >= old.sent_bytes:
                        sent_bytes = new.sent_bytes - old.sent_bytes
                        sent_bps = int(sent_bytes * 8 / (now_s - before_s))
                        dropped_count = max(0, new.dropped_count - old.dropped_count)
                        rates.append(
                            ClassRate(
                                lane.pair.name, lane.link.name, each.name, sent_bps, dropped_count, sent_bytes
                            )
                        )
        self._counted = now_s, now
        return rates

    def _counters(self) -> tuple[float, dict[tuple[str, int], QueueCounters]]:
        """Return the time, and the counters of all classes by interface and handle."""
        with self._lock:
            return time.monotonic(), {
                (name, handle): counters
                for number, name in socket.if_nameindex()
                if name in self._lanes
                for handle, counters in self._kernel.queues(number).items()
            }

    def _qdiscs(self) -> dict[str, list[QueueNode]]:
        """Return the qdiscs of every interface that exists."""
        found = defaultdict(list)
        for qdisc in self._kernel.qdiscs():
            found[qdisc.oif].append(qdisc)
        return {name: found[number] for number, name in socket.if_nameindex()}

    def _nodes(self, name: str, qdiscs: Collection[QueueNode]) -> set[QueueNode]:
        """Return our tree on an interface, without what traffic changes: flows, and a counter in the root's options."""
        classes = self._kernel.queue_classes(socket.if_nametoindex(name))
        return {
            replace(node, options=b"") if node.handle == MAJOR else node
            for node in (*qdiscs, *classes)
            if MAJOR in (node.handle & ~0xFFFF, node.parent & ~0xFFFF)
        }

    def _plant(self, name: str, lanes: Sequence[_Lane], qdiscs: Collection[QueueNode]) -> None:
        """Give an interface its tree. An intact one is changed in place, so other classes lose no packets."""
        tree = dict(entry for lane in lanes for entry in self._branch(name, lane))
        nodes = self._nodes(name, qdiscs)
        if nodes and self._trees.get(name) == (tree, nodes):
            return
        before = self._trees.pop(name, None)
        held = before[0] if before and nodes and before[1] == nodes else {}
        gone = sorted(held.keys() - tree.keys(), reverse=True)
        lines = [f"class delete dev {name} classid {HANDLE}{number:x}" for number in gone]
        if not held:
            if _root(qdiscs):
                _run("tc", "qdisc", "delete", "dev", name, "root")
            lines.append(f"qdisc add dev {name} root handle {HANDLE} htb")
        lines += [commands for number, commands in tree.items() if held.get(number) != commands]
        try:
            _run("tc", "-batch", "-", text="\n".join(lines))
        except OSError as error:
            if self._leaf != "fq_codel" or "unknown" not in str(error):
                raise
            self._leaf = "bfifo"  # not every kernel can tell flows apart
            self._plant(name, lanes, self._qdiscs().get(name, []))
            return
        self._trees[name] = tree, self._nodes(name, self._qdiscs().get(name, []))
        if before and before[1] != nodes:
            record_repair(f"queues of {name}")

    def _branch(self, name: str, lane: _Lane) -> Iterator[tuple[int, str]]:
        """Yield the entries of ``_Tree`` for the queues of a link."""
        link, node, rate_bps = lane.link, f"{HANDLE}{lane.base:x}", lane.rate_bps

        def htb(least_bps: int, ceil_bps: int, burst_bytes: int) -> str:
            rates = f"rate {max(8, least_bps)}bit ceil {ceil_bps}bit burst {burst_bytes} cburst {burst_bytes}"
            return f"htb {rates} quantum {FRAME_BYTES}" + (f" overhead {TUNNEL_BYTES}" if link.tunnel else "")

        def leaf(number: int, shaper: str, prio: int, qdisc: str) -> tuple[int, str]:
            own = f"{HANDLE}{number:x}"
            return number, (
                f"class replace dev {name} parent {node} classid {own} {shaper} prio {prio}\n"
                f"qdisc replace dev {name} parent {own} {qdisc}"
            )

        burst = max(FRAME_BYTES, int(rate_bps / 8 * BURST_S))
        yield (
            lane.base,
            f"class replace dev {name} parent {HANDLE} classid {node} {htb(rate_bps, rate_bps, burst)}",
        )
        rest_bps = rate_bps
        for own in reserved_classes(lane.pair, link, rate_bps, self._grants()):
            rest_bps -= own.rate_bps * own.is_in_use
            shaper = htb(own.rate_bps, own.ceil_bps, min(burst, max(own.limit_bytes, own.rate_bps // 80)))
            yield leaf(lane.reserved(own.slot), shaper, 0, f"bfifo limit {own.limit_bytes}")
        limit = max(10 * FRAME_BYTES, int(rate_bps / 8 * self._queue_ms[link.name] / 1000))
        qdisc = self._leaf + (f" limit {limit}" if self._leaf == "bfifo" else "")
        # Reservations borrow first, so the shares of disabled classes must not be left over.
        shares = sum(each.share for each in lane.classes) if lane.pair.reservations else 1
        for at, each in enumerate(lane.classes):
            yield leaf(
                lane.base + 1 + at, htb(int(rest_bps * each.share / shares), rate_bps, burst), at, qdisc
            )
        qdisc = f"bfifo limit {max(limit, int(rate_bps / 8 * REPLAY_QUEUE_MS / 1000))}"
        yield leaf(lane.base + REPLAY_CLASS, htb(rate_bps // 100, rate_bps, burst), 1, qdisc)

    def _rule(self, lanes: Sequence[_Lane]) -> None:
        """Tell nft which packets belong where."""
        rules = "\n".join(line for version in FAMILIES for line in _rules(lanes, version))
        self._table.ensure(rules)


def replay_queues(pairs: Collection[PairSpec]) -> dict[tuple[str, str], int]:
    """Return (interface, peer) -> the shaper's class for what is sent again, of links that have queues."""
    return {
        (name, lane.link.peer): MAJOR + lane.base + REPLAY_CLASS
        for name, lanes in _lanes(pairs).items()
        for lane in lanes
    }


def reserved_queues(pairs: Collection[PairSpec]) -> Iterator[tuple[PairSpec, GatewayLink, int, str]]:
    """Yield pair, link, slot and class ID for every link that a reservation may use."""
    for lane in (lane for lanes in _lanes(pairs).values() for lane in lanes):
        for each in lane.pair.reservations:
            if lane.link.name in each.demand.links:
                yield lane.pair, lane.link, each.slot, f"{HANDLE}{lane.reserved(each.slot):x}"


def _lanes(pairs: Collection[PairSpec]) -> dict[str, list[_Lane]]:
    """Return interface -> the links that it leads to; of links to one gateway, which packets do not tell, the first."""
    lanes: defaultdict[str, dict[str, _Lane]] = defaultdict(dict)
    for pair in sorted(pairs, key=lambda pair: pair.number):
        reserved = {name for each in pair.reservations for name in each.demand.links}
        for link in (link for link in pair.links if pair.classes or link.name in reserved):
            own = lanes[link.interface]
            if len(own) < MAX_LINKS:
                own.setdefault(link.peer, _Lane(pair, link, CLASSES_PER_LINK * (len(own) + 1)))
    return {name: list(own.values()) for name, own in lanes.items()}


def _rules(lanes: Sequence[_Lane], version: int) -> Iterator[str]:
    """Yield the rules for nft: to which pair does a packet go, of which kind is it, so where does it wait?

    Site pairs with the same classes share their rules.
    """
    lanes = [lane for lane in lanes if lane.link.peer_of(version)]
    if not lanes:
        return
    numbers = {
        classes: number for number, classes in enumerate(dict.fromkeys(lane.classes for lane in lanes))
    }
    yield f"table {FAMILIES[version]} {TABLE} {{"
    for classes, number in numbers.items():
        own = [lane for lane in lanes if lane.classes == classes]
        names = [f"{number}_{at}" for at in range(len(classes))]
        for at, name in enumerate(names):
            queues = ", ".join(
                f"{place_of(lane.link, version)} : {HANDLE}{lane.base + 1 + at:x}" for lane in own
            )
            yield f"map queues_{name} {{\ntype ifname . ipv{version}_addr : classid\nelements = {{ {queues} }}\n}}"
            yield f"chain class_{name} {{\nmeta priority set oifname . rt nexthop map @queues_{name}\n}}"
        yield f"chain sort_{number} {{"
        for each, name in zip(classes, names, strict=True):
            yield from (f"{match} goto class_{name}" for match in matches_of(each.match, version))
        yield from (f"goto class_{name}" for each, name in zip(classes, names, strict=True) if not each.match)
        yield "}"
    places = ", ".join(
        f"{place_of(lane.link, version)} : goto sort_{numbers[lane.classes]}" for lane in lanes
    )
    ports = ", ".join(sorted({str(lane.pair.probe_port) for lane in lanes}))
    yield "chain leave {\ntype filter hook postrouting priority mangle"
    yield f"{FAMILIES[version]} dscp cs6 udp dport {{ {ports} }} accept"
    yield f"oifname . rt nexthop vmap {{ {places} }}\n}}\n}}"


def _root(qdiscs: Collection[QueueNode]) -> int:
    """Return the handle of an interface's root qdisc; 0 for the kernel's default."""
    return next((qdisc.handle for qdisc in qdiscs if qdisc.parent == ALL_BITS), 0)


def _run(*words: str, text: str = "") -> str:
    return run_command(*words, text=text, packages="nftables and iproute2")
