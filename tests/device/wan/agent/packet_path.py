"""The wiring and nftables tables of the packet path's tests."""

import re
from contextlib import contextmanager

from tests.device.wan.agent.internet_bed import FIBER, HEADQUARTERS, LTE

HUB = "10.2.0.1"
WIRES = {FIBER: "fiber", LTE: "lte", HEADQUARTERS: "hq"}


@contextmanager
def table(bed, node, hook, rule):
    """Add one rule on a node; yield a function that returns its counter."""
    kind = "nat hook prerouting priority dstnat" if hook == "dnat" else f"filter hook {hook} priority -200"
    bed.run(node, f"nft table ip own_{hook} {{ chain own {{ type {kind}; {rule}; }}; }}")
    try:
        yield lambda: int(re.findall(r"packets (\d+)", bed.run(node, f"nft list table ip own_{hook}"))[0])
    finally:
        bed.run(node, f"nft delete table ip own_{hook}")
