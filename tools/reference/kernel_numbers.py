"""``kernel-numbers.md``: the numbers that built-in features use in a device's kernel, and the pools for plugins."""

from collections.abc import Iterator, Sequence
from typing import Final, get_args

from nfvportal.datapath.linux.allocation import PLUGIN_POOLS, Block, Space
from nfvportal.datapath.linux.numbers import BUILT_IN, OWN_PROTOCOLS
from tools.reference.markdown import UndocumentedError, table

INTRO: Final = """\
Identify a route, rule, mark or nftables chain on a device, and keep your own configuration clear of these numbers. A plugin requests
its numbers in the manifest field `kernel_numbers`, and gets them from the ranges marked *Plugins*. A collision is rejected."""
# Heading -> its introduction, and its spaces. Hooks are in the order in which a packet meets them.
SECTIONS: Final[dict[str, tuple[str, tuple[Space, ...]]]] = {
    "Route protocols": (
        f"Other software must not use {OWN_PROTOCOLS[0]} to {OWN_PROTOCOLS[-1]}. "
        "List a feature's routes with `ip route show table all proto NUMBER`.",
        ("protocol",),
    ),
    "Rule priorities": ("The lowest comes first. The main table has 32766.", ("rule priority",)),
    "Routing tables": ("`ip` prints the decimal form.", ("table",)),
    "Marks": (
        "Features compare all 32 bits, so your firewall must not overwrite any part of these marks.",
        ("mark", "conntrack mark"),
    ),
    "nftables chain priorities": (
        "Within a hook, the lowest comes first. Destination NAT usually has -100, filters 0, and source NAT 100.",
        ("ingress", "prerouting", "input", "forward", "output", "postrouting", "egress"),
    ),
    "Other numbers": (
        "The log group is that of NFLOG.",
        (
            "qdisc handle",
            "filter priority",
            "filter handle",
            "log group",
            "interface group",
            "MPTCP endpoint",
        ),
    ),
}
HEXADECIMAL: Final[tuple[Space, ...]] = ("mark", "conntrack mark", "qdisc handle", "filter handle")


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    if missing := set(get_args(Space)).difference(*(spaces for _, spaces in SECTIONS.values())):
        raise UndocumentedError(f"Add {', '.join(sorted(missing))} to SECTIONS in {__name__}.")
    blocks = [*BUILT_IN.blocks, *(Block("*Plugins*", *pool) for pool in PLUGIN_POOLS.items())]
    blocks.sort(key=lambda block: block.numbers.start)
    yield from ("# Kernel numbers", INTRO)
    for heading, (intro, spaces) in SECTIONS.items():
        rows = [_row(block) for space in spaces for block in blocks if block.space == space]
        first = 1 if len(spaces) == 1 else 0  # the heading already names a single space
        yield from (f"## {heading}", intro)
        yield table(("Kind", "Numbers", "Used for")[first:], (row[first:] for row in rows))


def _row(block: Block) -> Sequence[str]:
    ends = dict.fromkeys((block.numbers[0], block.numbers[-1]))
    decimal, hexadecimal = " to ".join(map(str, ends)), " to ".join(f"`{end:#x}`" for end in ends)
    if block.space == "table" and block.numbers[0] > 0xFFFF:
        return block.space, f"{decimal} ({hexadecimal})", block.owner
    return block.space, hexadecimal if block.space in HEXADECIMAL else decimal, block.owner
