"""Latency of real programs in parallel against in sequence, and which of the two the planner chooses.

The two graphs take turns with the same processes. The planner has the costs of a self-test, as in the portal.
"""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median
from unittest.mock import patch

from apps.chains.agent.hosts.programs.installed import device_manifests
from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance, Server
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Plan
from apps.chains.engine.planning.planner import hybridize
from apps.chains.services.calibration import Tried
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.benchmarks.chains_bulk import SIGNATURES, isolated, median_row, served_box
from tests.benchmarks.web_traffic import REQUEST_BYTES, request_latency_us, web_rules
from tests.support.foreign import missing_tool
from tests.support.rack import SERVERS

PAPER_SAVING_PERCENT = 37.7
RULE_COUNT = 10_000
ROUNDS, QUICK_ROUNDS = 16, 6
CONNECTIONS = 6
# The types of a chain, and how many cores the machine may use.
CASES = (
    (("suricata_inline_ids", "suricata_ips"), 2),
    (("suricata_inline_ids", "suricata_inline_ids", "suricata_ips"), 2),
    (("ids", "suricata_ips"), 2),
    (("suricata_inline_ids", "suricata_ips"), 1),
    (
        ("suricata_ips", "suricata_ips"),
        2,
    ),  # never planned in parallel: the second would see what the first drops
    (("suricata_ids", "suricata_ips"), 2),
    (("ndpi", "suricata_ips"), 2),
    (("ndpi", "suricata_ids"), 2),
)


def parallel_rows(options: BenchOptions) -> list[Row]:
    """Return, for each chain, both latencies, the saving, and the planner's choice."""
    if reason := missing_tool("suricata") or missing_tool("ndpiReader"):
        return [Row("parallel: not measured", None, "ratio", detail={"why": reason})]
    return isolated("parallel", _measure, options)


def _measure(options: BenchOptions) -> list[Row]:
    cpus, rows = sorted(os.sched_getaffinity(0)), []
    tried = Tried(
        json.loads(subprocess.check_output([sys.executable, "-m", "apps.chains.agent.server.self_test"]))
    )
    with _programs_folder():
        for slugs, cores in CASES:
            if cores <= len(cpus):
                os.sched_setaffinity(0, cpus[:cores])  # the agent and the programs inherit it
                rows += _rows(slugs, cores, tried, QUICK_ROUNDS if options.quick else ROUNDS)
    return rows


@contextlib.contextmanager
def _programs_folder() -> Iterator[None]:
    """Install a different rule file for each position in a chain."""
    with tempfile.TemporaryDirectory() as folder, patch.dict("os.environ", NFV_PROGRAMS_FOLDER=folder):
        Path(folder, "suricata").mkdir()
        for index in range(max(len(slugs) for slugs, _ in CASES)):
            Path(folder, f"suricata/{index}.rules").write_text(web_rules(RULE_COUNT, seed=index))
        yield


def _nf(index: int, slug: str) -> NfInstance:
    nf_type = CATALOGUE.get(slug) or device_manifests()[slug].nf_type
    params = {"ids": {"signatures": SIGNATURES}, "ndpi": {}}.get(slug, {"rule_files": [f"{index}.rules"]})
    return NfInstance(
        f"nf-{index}", slug, nf_type.profile, nf_type.service, params, attachment=nf_type.attachment
    )


def _rows(slugs: Sequence[str], cores: int, tried: Tried, rounds: int) -> list[Row]:
    name = f"parallel: {' + '.join(slugs)}, {cores} {'core' if cores == 1 else 'cores'}"
    chain = Chain("tested", tuple(_nf(*one) for one in enumerate(slugs)), 500, REQUEST_BYTES)
    plan = hybridize(tried.chain(chain), [Server(SERVERS[0], cores)], tried.constants)
    assert isinstance(plan, Plan), plan
    sequence_us, parallel_us = _latencies_us(chain, rounds)
    savings = [100 * (1 - one / other) for one, other in zip(parallel_us, sequence_us, strict=True)]
    # What the planner runs in parallel must gain its margin.
    goal = 100 * plan.constants.margin_ratio if plan.obligations else None
    predicted = round(100 * (1 - plan.prediction.p50_us / plan.sequential.p50_us), 1)
    return [
        Row(f"{name}, latency in sequence", median(sequence_us), "us", n=rounds),
        Row(f"{name}, latency in parallel", median(parallel_us), "us", n=rounds),
        median_row(
            f"{name}, latency saved",
            savings,
            "%",
            goal,
            "higher",
            predicted=predicted,
            paper_up_to=PAPER_SAVING_PERCENT,
        ),
        Row(f"{name}, pairs that the planner runs in parallel", len(plan.obligations), "count"),
    ]


def _latencies_us(chain: Chain, rounds: int) -> tuple[list[float], list[float]]:
    """Return each round's latency in sequence, and with all NFs in parallel."""
    branches = tuple(Nf(index, SERVERS[0]) for index in range(len(chain.nfs)))
    sequence_us: list[float] = []
    parallel_us: list[float] = []
    turns = [
        (None, sequence_us),
        (Parallel(branches, (Copy.SHARED,) * len(branches), SERVERS[0]), parallel_us),
    ]
    with served_box(is_router=False) as box:
        box.deploy(chain)
        box.wait_passes()
        for number in range(rounds):
            for root, times_us in reversed(turns) if number % 2 else turns:
                box.deploy(chain, root=root, waits_for_samples=False)
                box.wait_passes()
                times_us.append(request_latency_us(box, CONNECTIONS, seed=number))
        assert not box.events("chains.nf_restarted")
    return sequence_us, parallel_us
