"""Bulk TCP through three chains, in turn with one chain that has the same functions.

Alone: ``python -m tests.benchmarks.chains_stacking [--quick]``.
"""

import sys

from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.benchmarks.chains_bulk import compared_rows, isolated, served_box, transfer
from tests.device.chains.agent.attachment.inline_chain import FIREWALL, NAT
from tests.device.chains.agent.attachment.stacked_chains import Stack
from tests.device.chains.agent.rack_chains import chain_of

GUARD = ("guard", "firewall", {"default": "allow"})


def stacking_rows(options: BenchOptions) -> list[Row]:
    """Return the throughput of three chains, and its share of one chain's with and without flow offload."""
    return isolated("stacking", _measure, options)


def _measure(options):
    rows, directions = [], [(), ("-R",)] * (1 if options.quick else 3)
    with served_box(is_router=True) as box:
        Stack(box, (NAT,), (GUARD,), first=(FIREWALL,), mode="routed", offloads_flows=True)
        box.wait_passes()
        for name, offloads_flows in (
            ("one chain with flow offload", True),
            ("one chain in user space", False),
        ):
            with served_box(is_router=True) as peer:
                peer.deploy(chain_of(FIREWALL, NAT, GUARD), offloads_flows=offloads_flows)
                peer.wait_passes()
                runs = [(*transfer(box, *flags), *transfer(peer, *flags)) for flags in directions]
                rows += compared_rows("stacking: three chains", name, runs, None)
    return rows


if __name__ == "__main__":
    for row in (found := stacking_rows(BenchOptions(quick="--quick" in sys.argv))):
        print(row.figure, row.detail)
    print(format_table(found))
