"""Hands out the numbers that features use in the kernel, so that no two of them use the same one."""

import zlib
from dataclasses import dataclass
from typing import Final, Literal, NamedTuple

Space = Literal[
    "protocol",
    "table",
    "rule priority",
    "mark",
    "conntrack mark",
    "qdisc handle",
    "filter priority",
    "filter handle",
    "log group",
    "interface group",
    "MPTCP endpoint",
    "prerouting",
    "input",
    "forward",
    "output",
    "postrouting",
    "ingress",
    "egress",
]
_PLUGIN_IDS: Final = range(0x50000000, 0x51000000)
# After destination NAT, and before the built-in policy and the operator's own filters.
_PLUGIN_HOOKS: Final = range(-80, -20)
PLUGIN_POOLS: Final[dict[Space, range]] = {
    "protocol": range(210, 219),
    "table": _PLUGIN_IDS,
    "rule priority": range(7_000, 8_000),
    "mark": _PLUGIN_IDS,
    "conntrack mark": _PLUGIN_IDS,
    "prerouting": _PLUGIN_HOOKS,
    "input": _PLUGIN_HOOKS,
    "forward": _PLUGIN_HOOKS,
    "output": _PLUGIN_HOOKS,
    "postrouting": _PLUGIN_HOOKS,
}


class AllocationError(ValueError):
    """Numbers cannot be allocated. The message names the cause, and both owners of a collision."""


@dataclass(frozen=True, slots=True)
class KernelNumbers:
    """An app's request for consecutive numbers.

    Args:
        space: ``protocol``, ``table``, ``rule priority``, ``mark``, ``conntrack mark``, or an nftables hook such as
            ``forward`` for chain priorities.
        first: by default it follows from the request's name, so it is the same on every device and in every release.
    """

    space: Space
    count: int = 1
    first: int | None = None


class Block(NamedTuple):
    """Numbers of one space, and what they are for."""

    owner: str
    space: Space
    numbers: range


class Allocation:
    """Blocks that do not overlap."""

    def __init__(self, blocks: tuple[Block, ...] = ()) -> None:
        self.blocks = blocks

    def reserve(self, owner: str, space: Space, first: int, count: int = 1) -> range:
        """Add a block at a given place.

        Raises:
            AllocationError: it overlaps another one.
        """
        numbers = range(first, first + count)
        for other in self.blocks:
            shared = max(first, other.numbers.start)
            if other.space == space and shared in numbers and shared in other.numbers:
                raise AllocationError(f"{owner} and {other.owner} both use the {space} number {shared}")
        self.blocks += (Block(owner, space, numbers),)
        return numbers

    def allocate(self, owner: str, request: KernelNumbers) -> range:
        """Add a block from the pool for plugins.

        Raises:
            AllocationError: the request does not fit the pool, or overlaps another block.
        """
        if (pool := PLUGIN_POOLS.get(request.space)) is None:
            raise AllocationError(f"{owner} must use one of the spaces {', '.join(PLUGIN_POOLS)}")
        if not 1 <= request.count <= len(pool):
            raise AllocationError(f"{owner} must ask for 1 to {len(pool)} numbers")
        first = request.first
        if first is None:
            first = pool[zlib.crc32(owner.encode()) % (len(pool) // request.count) * request.count]
        advice = f"set first so that its numbers are free and within {pool[0]} to {pool[-1]}"
        if first not in pool or first + request.count > pool.stop:
            raise AllocationError(f"{owner} is outside the pool; {advice}")
        try:
            return self.reserve(owner, request.space, first, request.count)
        except AllocationError as error:
            raise AllocationError(f"{error}; {advice}") from None
