"""Role ``lab.traffic``: keeps the flows of a spec going and reports what arrives."""

import asyncio
import time
from collections.abc import Mapping
from typing import Any

from nfvportal.agent.role import RoleContext, end_task
from nfvportal.common.checks import flag_of
from nfvportal.datapath.linux.commands import run_command
from nfvportal.lab.traffic.flows import Flow, parse_endpoints, parse_flows
from nfvportal.lab.traffic.receivers import Receiver, make_receiver
from nfvportal.lab.traffic.senders import BulkSender, RequestSender, VoiceSender
from nfvportal.lab.traffic.worker import FlowWorker

REPORT_EVERY_S = 0.25
# With ``"is_trickle": true`` in the spec.
TRICKLE_REPORT_EVERY_S = 1.0
QUALITY_EVERY = 4
SENDERS: dict[str, type[FlowWorker]] = {"bulk": BulkSender, "request": RequestSender, "voice": VoiceSender}


def _endpoint_ensure(interface: str, address: str) -> None:
    """Add an address from which Multipath TCP opens subflows; it stays until the lab ends."""
    run_command(["ip", "address", "replace", f"{address}/32", "dev", interface])
    if address not in run_command(["ip", "mptcp", "endpoint", "show"]).split():
        run_command(["ip", "mptcp", "endpoint", "add", address, "subflow"])


class Traffic:
    """The role; see nfvportal.agent.role.Role."""

    def __init__(self, context: RoleContext) -> None:
        self._context = context
        self._workers: dict[Flow, FlowWorker] = {}
        self._is_trickle = False
        self._reporter: asyncio.Task[None] | None = None

    async def apply(self, spec: Mapping[str, Any]) -> None:
        """Start and stop flows so that those of the spec run; a flow whose pace changed keeps its connection.

        Raises:
            InvalidInputError: a field breaks its limit.
        """
        wanted = {flow.connection: flow for flow in parse_flows(spec)}
        self._is_trickle = flag_of("is_trickle", spec.get("is_trickle", False))
        for interface, address in parse_endpoints(spec):
            await asyncio.to_thread(_endpoint_ensure, interface, address)
        for key in self._workers.keys() - wanted.keys():
            await asyncio.to_thread(self._workers.pop(key).stop)
        for key, flow in wanted.items():
            if key in self._workers:
                self._workers[key].flow = flow
                continue
            worker = make_receiver(flow) if flow.part == "receiver" else SENDERS[flow.kind](flow)
            self._workers[key] = worker
            worker.start()
        if self._reporter is None:
            self._reporter = asyncio.create_task(self._report(), name="traffic-report")

    def snapshot(self) -> Mapping[str, object]:
        """Return the flows that run."""
        return {
            "flows": [{"name": flow.name, "part": flow.part, "kind": flow.kind} for flow in self._workers]
        }

    async def close(self) -> None:
        """Stop all flows."""
        await end_task(self._reporter)
        for worker in self._workers.values():
            worker.stopping.set()
        for worker in self._workers.values():
            await asyncio.to_thread(worker.stop)

    async def _report(self) -> None:
        turn = 0
        while True:
            await asyncio.sleep(TRICKLE_REPORT_EVERY_S if self._is_trickle else REPORT_EVERY_S)
            turn += 1
            self._report_bins()
            if turn % QUALITY_EVERY == 0:
                self._report_quality()

    def _report_bins(self) -> None:
        now_s = time.time()
        rows = [
            (at_s, flow.name, size)
            for flow, worker in self._workers.items()
            if isinstance(worker, Receiver)
            for at_s, size in worker.take_bins(now_s)
        ]
        if rows:
            at_s, names, sizes = zip(*rows, strict=True)
            self._context.sample({"at_s": list(at_s), "flow": list(names), "bytes": list(sizes)})

    def _report_quality(self) -> None:
        rows = []
        for flow, worker in self._workers.items():
            if isinstance(worker, RequestSender):
                window, lost = worker.take(), 0
            elif isinstance(worker, Receiver) and flow.kind == "voice":
                window, lost = worker.take_quality()
            else:
                continue
            p50, p99 = window.percentiles_ms((0.5, 0.99))
            rows.append((round(time.time(), 3), flow.name, p50, p99, lost, window.count))
        if rows:
            names = ("at_s", "flow", "latency_ms_p50", "latency_ms_p99", "lost", "requests")
            self._context.sample(
                {name: list(column) for name, column in zip(names, zip(*rows, strict=True), strict=True)}
            )
