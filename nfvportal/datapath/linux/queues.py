"""Keeps HTB trees on interfaces, and the IFB devices on which several interfaces share one tree."""

import re
import socket
import struct
from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Final

from nfvportal.datapath.linux.commands import run_program
from nfvportal.datapath.linux.htb import MAJOR as MAJOR
from nfvportal.datapath.linux.htb import TICKS_PER_S, HtbClass, pack_class
from nfvportal.datapath.linux.netlink import ALL_BITS, Netlink, QueueNode
from nfvportal.datapath.linux.numbers import QDISC_HANDLE
from nfvportal.datapath.linux.queue_counters import QueueCounters, QueueStatistics
from nfvportal.datapath.linux.repairs import record_repair

HANDLE: Final = f"{QDISC_HANDLE:x}:"
IFB_PREFIX: Final = "nfvq"
_OUR_IFB: Final = re.compile(f"{IFB_PREFIX}[0-9]+(up|down)")
# ``ctokens`` of struct tc_htb_xstats, in ticks of 64 ns: while it is negative, the class may not send.
_CEILING_TOKENS: Final = struct.Struct("=16xi")
# The classes by their numbers, parents first. A parent's number is lower than its children's.
Tree = Mapping[int, HtbClass]


class HtbTrees:
    """Owns every root qdisc with our handle. Not thread-safe; errors as of ``run_program``."""

    def __init__(self) -> None:
        self._kernel = QueueStatistics()
        # Interface -> its tree, and what the kernel made of it.
        self._installed: dict[str, tuple[Tree, set[QueueNode]]] = {}

    def close(self) -> None:
        """Close the socket; the queues stay."""
        self._kernel.close()

    def ensure(self, trees: Mapping[str, Tree]) -> list[str]:
        """Install these trees and remove our others; return the interfaces that have another program's qdisc."""
        qdiscs = self._qdiscs()
        self._installed = {name: each for name, each in self._installed.items() if name in trees}
        for name in qdiscs.keys() - trees.keys():
            if _root(qdiscs[name]) == MAJOR:
                run_program("tc", "qdisc", "delete", "dev", name, "root")
        foreign = sorted(name for name in trees if _root(qdiscs.get(name, ())) not in (0, MAJOR))
        for name, tree in trees.items():
            if name in qdiscs and name not in foreign:
                self._install(name, tree, qdiscs[name])
        return foreign

    def update(self, trees: Mapping[str, Tree]) -> None:
        """Change those of some trees that are installed, and leave all others alone."""
        others = {
            name for name in trees.keys() & self._installed.keys() if not self._retune(name, trees[name])
        }
        qdiscs = self._qdiscs() if others else {}
        for name in others & qdiscs.keys():
            if _root(qdiscs[name]) == MAJOR:
                self._install(name, trees[name], qdiscs[name])

    def _retune(self, name: str, tree: Tree) -> bool:
        """Change only the rates of an installed tree, without starting a program; return whether that sufficed."""
        held, nodes = self._installed[name]
        changed = [number for number in tree if held.get(number) != tree[number]]
        if held.keys() != tree.keys() or any(held[each].qdiscs != tree[each].qdiscs for each in changed):
            return False
        if not changed:
            return True
        try:
            self._set_classes(name, tree, changed)
        except OSError:
            return False
        handles = {MAJOR + number for number in changed}
        classes = self._kernel.queue_classes(socket.if_nametoindex(name))
        nodes = {each for each in nodes if each.handle not in handles}
        self._installed[name] = tree, nodes | {each for each in classes if each.handle in handles}
        if self._is_in_debt(name, changed):
            self._installed.pop(name)  # so that it is installed as a new tree
            return False
        return True

    def _set_classes(self, name: str, tree: Tree, numbers: Collection[int]) -> None:
        index = socket.if_nametoindex(name)
        self._kernel.send_all([pack_class(index, number, tree[number]) for number in numbers])

    def counters(self, interfaces: Collection[str]) -> dict[tuple[str, int], QueueCounters]:
        """Return the counters of all leaves, by interface and class number.

        They are those of the leaf's qdisc. HTB's own miss dropped segments, and what fq_codel drops after a wait.
        """
        names = {index: name for index, name in socket.if_nameindex() if name in interfaces}
        found = self._kernel.qdisc_counters() if names else {}
        return {
            (names[index], parent - MAJOR): counters
            for (index, parent), counters in found.items()
            if index in names and _major(parent) == MAJOR
        }

    def _qdiscs(self) -> dict[str, list[QueueNode]]:
        found = defaultdict(list)
        for qdisc in self._kernel.qdiscs():
            found[qdisc.oif].append(qdisc)
        return {name: found[index] for index, name in socket.if_nameindex()}

    def _nodes(self, name: str, qdiscs: Collection[QueueNode]) -> set[QueueNode]:
        """Return our tree on an interface, without what traffic changes: flows, and a counter in the root's options."""
        classes = self._kernel.queue_classes(socket.if_nametoindex(name))
        own = {
            replace(node, options=b"") if node.handle == MAJOR else node
            for node in (*qdiscs, *classes)
            if MAJOR in (_major(node.handle), _major(node.parent))
        }
        leaves = set(_leaf_handles(qdiscs).values())
        return own | {node for node in qdiscs if _major(node.parent) in leaves}

    def _is_in_debt(self, name: str, numbers: Collection[int]) -> bool:
        """Whether one of these classes is blocked for over a second. HTB keeps that debt when its rate changes."""
        return any(
            handle - MAJOR in numbers and _CEILING_TOKENS.unpack_from(each.details)[0] < -TICKS_PER_S
            for handle, each in self._kernel.class_counters(socket.if_nametoindex(name)).items()
        )

    def _set_leaves(self, name: str, leaves: Tree) -> None:
        replacing = f"qdisc replace dev {name} parent"
        _run_tc([f"{replacing} {HANDLE}{number:x} {each.qdisc}" for number, each in leaves.items()])
        if inner := {number: each.inner_qdisc for number, each in leaves.items() if each.inner_qdisc}:
            handles = _leaf_handles(self._qdiscs().get(name, []))
            numbers = sorted(inner.keys() & handles.keys())
            _run_tc([f"{replacing} {handles[number] >> 16:x}:1 {inner[number]}" for number in numbers])

    def _install(self, name: str, tree: Tree, qdiscs: Collection[QueueNode]) -> None:
        """Give an interface its tree. An intact one is changed in place, so other classes lose no packets."""
        nodes = self._nodes(name, qdiscs)
        if nodes and self._installed.get(name) == (tree, nodes):
            return
        before = self._installed.pop(name, None)
        held = before[0] if before and nodes and before[1] == nodes else {}
        gone = sorted(held.keys() - tree.keys(), reverse=True)
        lines = [f"class delete dev {name} classid {HANDLE}{number:x}" for number in gone]
        if not held:
            if _root(qdiscs):
                run_program("tc", "qdisc", "delete", "dev", name, "root")
            lines.append(f"qdisc add dev {name} root handle {HANDLE} htb")
        _run_tc(lines)
        changed = [number for number in tree if held.get(number) != tree[number]]
        self._set_classes(name, tree, changed)
        leaves = {
            number: each
            for number, each in tree.items()
            if each.qdisc and (number not in held or each.qdiscs != held[number].qdiscs)
        }
        self._set_leaves(name, leaves)
        if held and self._is_in_debt(name, changed):
            self._install(
                name, tree, self._qdiscs().get(name, [])
            )  # as a new tree, since it is no longer recorded
            return
        self._installed[name] = tree, self._nodes(name, self._qdiscs().get(name, []))
        if before and before[1] != nodes:
            record_repair(f"queues of {name}")


def add_ifbs(names: Collection[str]) -> None:
    """Create these IFB devices and bring them up, unless they are. Errors as of ``run_program``."""
    with Netlink() as kernel:
        for name in names:
            link = kernel.link(name)
            if link is None:
                run_program("ip", "link", "add", name, "txqueuelen", "1000", "type", "ifb")
            if link is None or not link.is_up:
                run_program("ip", "link", "set", name, "up")


def prune_ifbs(kept: Collection[str]) -> None:
    """Delete our other IFB devices. Errors as of ``run_program``."""
    for _, name in socket.if_nameindex():
        if _OUR_IFB.fullmatch(name) and name not in kept:
            run_program("ip", "link", "delete", name)


def _run_tc(lines: Collection[str]) -> None:
    if lines:
        run_program("tc", "-batch", "-", text="\n".join(lines))


def _root(qdiscs: Collection[QueueNode]) -> int:
    """Return the handle of an interface's root qdisc; 0 for the kernel's default."""
    return next((qdisc.handle for qdisc in qdiscs if qdisc.parent == ALL_BITS), 0)


def _leaf_handles(qdiscs: Collection[QueueNode]) -> dict[int, int]:
    """Return the handles that the kernel gave to the qdiscs of our leaves, by class number."""
    return {qdisc.parent - MAJOR: qdisc.handle for qdisc in qdiscs if _major(qdisc.parent) == MAJOR}


def _major(handle: int) -> int:
    return handle & ~0xFFFF
