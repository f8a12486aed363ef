"""Each kind of traffic waits in a queue of its own, here and not in the provider's: a backup never delays a call.

An interface to the WAN gets a tree of the kernel's own shaper (HTB): a class for each link that it leads to, with a
little less than the link's rate, and below it one for each kind of traffic. Which one a packet belongs to, nft says,
by what it carries and by the gateway it goes to. Probes, and whatever is not between the sites, wait for nobody.
What is sent again after a failover has a deep queue, next in line to the most urgent kind: it must not be lost twice.
"""

import logging
import math
import socket
import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from apps.wan.agent.carried_data import ETHERNET_BYTES
from apps.wan.agent.commands import run_command
from apps.wan.agent.gateway_spec import GatewayLink, PairSpec
from apps.wan.agent.nft_tables import FAMILIES, NftTable, matches_of, place_of
from apps.wan.agent.repairs import record_repair
from nfvportal.agent.netlink import ALL_BITS, Netlink, QueueCounters, QueueNode
from nfvportal.lib.errors import InvalidInputError
from nfvportal.lib.probe_codec import HEADER_BYTES, PROBE_BYTES

logger = logging.getLogger(__name__)
TABLE: Final = "nfvportal_wan_classes"
HANDLE: Final = "4e46:"
MAJOR: Final = 0x4E46 << 16
# Of the rate that probes leave of a link: what waits should wait here.
RATE_SHARE: Final = 0.995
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
MAX_LINKS: Final = 0xFFFF // CLASSES_PER_LINK - 1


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
        return int((whole_bps - probes_bps) * RATE_SHARE)


class ClassQueues:
    """Keeps queues and rules in line with the site pairs. Its calls wait for commands: not for the probing thread."""

    def __init__(self) -> None:
        self._kernel = Netlink()
        # Interface -> the commands that built its tree, and what the kernel made of them.
        self._trees: dict[str, tuple[str, set[QueueNode]]] = {}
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
        if foreign:
            words = (
                f"QoS needs {foreign[0]} without a custom qdisc; run: tc qdisc delete dev {foreign[0]} root"
            )
            raise InvalidInputError("classes", words)

    def rates(self) -> list[ClassRate]:
        """Return what each kind of traffic sent over each link since the last call."""
        numbers = {name: number for number, name in socket.if_nameindex()}
        before_s, before = self._counted
        now_s, now = time.monotonic(), {}
        rates = []
        for name, lanes in self._lanes.items():
            queues = self._kernel.queues(numbers[name]) if name in numbers else {}
            now.update({(name, handle): counters for handle, counters in queues.items()})
            for lane in lanes:
                for at, each in enumerate(lane.pair.classes, lane.base + 1):
                    old, new = before.get((name, MAJOR + at)), queues.get(MAJOR + at)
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
        """Give an interface its tree, unless it has it. What waits in another one of ours is lost."""
        tree = "\n".join(line for lane in lanes for line in self._branch(name, lane))
        tree = f"qdisc add dev {name} root handle {HANDLE} htb\n{tree}"
        nodes = self._nodes(name, qdiscs)
        if nodes and self._trees.get(name) == (tree, nodes):
            return
        before = self._trees.pop(name, None)
        if _root(qdiscs):
            _run("tc", "qdisc", "delete", "dev", name, "root")
        try:
            _run("tc", "-batch", "-", text=tree)
        except OSError as error:
            if self._leaf != "fq_codel" or "unknown" not in str(error):
                raise
            self._leaf = "bfifo"  # not every kernel can tell flows apart
            self._plant(name, lanes, self._qdiscs().get(name, []))
            return
        self._trees[name] = tree, self._nodes(name, self._qdiscs().get(name, []))
        if before and before[1] != nodes:
            record_repair(f"queues of {name}")

    def _branch(self, name: str, lane: _Lane) -> Iterator[str]:
        """Yield the lines for ``tc`` that build the queues of a link."""
        link, node, rate_bps = lane.link, f"{HANDLE}{lane.base:x}", lane.rate_bps
        burst_bytes = max(FRAME_BYTES, int(rate_bps / 8 * BURST_S))
        more = f"ceil {rate_bps}bit burst {burst_bytes} cburst {burst_bytes} quantum {FRAME_BYTES}"
        more += f" overhead {TUNNEL_BYTES}" if link.tunnel else ""
        limit = max(10 * FRAME_BYTES, int(rate_bps / 8 * self._queue_ms[link.name] / 1000))
        leaf = self._leaf + (f" limit {limit}" if self._leaf == "bfifo" else "")
        yield f"class add dev {name} parent {HANDLE} classid {node} htb rate {rate_bps}bit {more}"
        for at, each in enumerate(lane.pair.classes):
            own = f"{HANDLE}{lane.base + 1 + at:x}"
            least = f"rate {max(8, int(rate_bps * each.share))}bit"
            yield f"class add dev {name} parent {node} classid {own} htb {least} {more} prio {at}"
            yield f"qdisc add dev {name} parent {own} {leaf}"
        own = f"{HANDLE}{lane.base + REPLAY_CLASS:x}"
        yield f"class add dev {name} parent {node} classid {own} htb rate {rate_bps // 100}bit {more} prio 1"
        yield f"qdisc add dev {name} parent {own} bfifo limit {max(limit, int(rate_bps / 8 * REPLAY_QUEUE_MS / 1000))}"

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


def _lanes(pairs: Collection[PairSpec]) -> dict[str, list[_Lane]]:
    """Return interface -> the links that it leads to; of links to one gateway, which packets do not tell, the first."""
    lanes: defaultdict[str, dict[str, _Lane]] = defaultdict(dict)
    for pair in sorted((pair for pair in pairs if pair.classes), key=lambda pair: pair.number):
        for link in pair.links:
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
        classes: number for number, classes in enumerate(dict.fromkeys(lane.pair.classes for lane in lanes))
    }
    yield f"table {FAMILIES[version]} {TABLE} {{"
    for classes, number in numbers.items():
        own = [lane for lane in lanes if lane.pair.classes == classes]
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
        f"{place_of(lane.link, version)} : goto sort_{numbers[lane.pair.classes]}" for lane in lanes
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
