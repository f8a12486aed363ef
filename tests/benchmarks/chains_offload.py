"""As many offloaded flows as an attachment point takes: what they cost, and how long a new plan waits for them.

Alone: ``python -m tests.benchmarks.chains_offload``.
"""

import os
import time
from pathlib import Path

from apps.chains.agent.classifier.fast.handover import FLOWS_MAX
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.benchmarks.chains_bulk import isolated, served_box
from tests.device.chains.agent.attachment.inline_chain import NAT
from tests.device.chains.agent.attachment.offloading import FIREWALL, keep_busy
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.rack_chains import chain_of

FILL_S, MEASURE_S = 15, 12


def offload_rows(options: BenchOptions) -> list[Row]:
    """Return the number of flows in the kernel, the classifier's CPU time for them, and the time of a new plan."""
    return isolated("offload", _measure, options)


def _measure(options):
    with served_box(is_router=False) as box:
        box.deploy(chain := chain_of(FIREWALL, NAT))
        wire, until_s = Wire(box, chain, segments=False), time.monotonic() + FILL_S
        while time.monotonic() < until_s:
            keep_busy(wire, FLOWS_MAX)
        began_s, used_s, before = time.monotonic(), _cpu_s(box.forwarder_pid()), box.samples()
        for _ in range(MEASURE_S):
            keep_busy(wire, FLOWS_MAX)
            time.sleep(0.7)
        cores = (_cpu_s(box.forwarder_pid()) - used_s) / (time.monotonic() - began_s)
        after, began_s = box.samples(), time.monotonic()
        box.deploy(chain, waits_for_samples=False)
        processed = sum(after["processed"]) - sum(before["processed"])
        per_s = round(processed / (after["at_s"][0] - before["at_s"][0]))
        return [
            Row("offload: flows in the kernel", sum(after["offloaded_flows"]), "count", FLOWS_MAX, "higher"),
            Row("offload: CPU of the classifier", cores, "cores", detail={"frames_in_chain_per_s": per_s}),
            Row("offload: until a new plan is active", time.monotonic() - began_s, "s"),
        ]


def _cpu_s(pid):
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    print(format_table(offload_rows(BenchOptions())))
