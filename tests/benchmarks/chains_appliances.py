"""Bulk TCP through a bridged firewall in a chain, in turn with the same one cabled directly.

Alone: ``python -m tests.benchmarks.chains_appliances [--quick]``. All interfaces keep their default offloads.
"""

import sys

from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.benchmarks.chains_bulk import NARROW_MTU, compared_rows, isolated, latency_us, served_box, transfer
from tests.device.chains.agent.appliances.bed import Machine, appliance, between
from tests.device.in_namespace import ip

GOAL_GBPS = 2.0


def appliance_rows(options: BenchOptions) -> list[Row]:
    """Return throughput and added latency of firewall, appliance and monitor on one machine."""
    return isolated("appliance", _measure, options)


def _measure(options):
    rows, rounds = [], 1 if options.quick else 3
    with served_box(is_router=False) as cabled, Machine("peer").cabled_directly():
        cabled.wait_passes()
        for name, mtu in (
            ("appliance: bridge", None),
            ("appliance: bridge, without a jumbo fabric", NARROW_MTU),
        ):
            with served_box(is_router=False) as box:
                for fabric in ("fabric0", "fabric1") if mtu else ():
                    ip(f"link set {fabric} mtu {mtu}")
                box.deploy(between(appliance()), appliances={"box": [Machine("one").spec]})
                box.wait_passes()
                runs = [
                    (*transfer(box, *flags), *transfer(cabled, *flags)) for flags in [(), ("-R",)] * rounds
                ]
                rows += compared_rows(name, "cabled directly", runs, None, None if mtu else GOAL_GBPS)
                rows.append(Row(f"{name}, added latency", latency_us(box) - latency_us(cabled), "us"))
    return rows


if __name__ == "__main__":
    print(format_table(appliance_rows(BenchOptions(quick="--quick" in sys.argv))))
