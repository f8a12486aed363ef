"""Latency of real programs in parallel, in sequence and cabled in a row, and which plan the planner chooses.

The two graphs take turns with the same processes. The planner has the costs of a self-test, as in the portal. The
cabled peer has no firewall, and counts with the better of pinned and unpinned.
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
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Plan, Series
from apps.chains.engine.planning.planner import hybridize
from apps.chains.services.calibration import KERNEL_CONSTANTS, KERNEL_HOP, Tried, with_kernel_hops
from nfvportal.server.bench.rows import BenchOptions, Row
from tests.benchmarks.chains_bulk import SIGNATURES, isolated, median_row
from tests.benchmarks.chains_programs import cabled, wait_for_form, wire_box
from tests.benchmarks.web_traffic import REQUEST_BYTES, request_latency_us, web_rules
from tests.support.chain_specs import SERVERS
from tests.support.foreign import missing_tool

PAPER_SAVING_PERCENT = 37.7
RULE_COUNT = 10_000
SEQUENCE_GOAL = 1.1
ROUNDS, QUICK_ROUNDS = 12, 4
CONNECTIONS = 6
# The types of a chain, and how many cores the machine may use.
PAIR = "suricata_inline_ids", "suricata_ips"
CASES = (
    (PAIR, 2),
    (("firewall", *PAIR), 2),
    (("suricata_inline_ids", *PAIR), 2),
    (PAIR, 1),
    (("ids", "suricata_ips"), 2),
    (("suricata_ids", "suricata_ips"), 2),
    (("ndpi", "suricata_ips"), 2),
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
    fixed = {"ids": {"signatures": SIGNATURES}, "ndpi": {}, "firewall": {"default": "allow"}}
    params = fixed.get(slug, {"rule_files": [f"{index}.rules"]})
    return NfInstance(
        f"nf-{index}", slug, nf_type.profile, nf_type.service, params, attachment=nf_type.attachment
    )


def _planned(chain: Chain, cores: int, tried: Tried) -> Plan:
    chain, constants = tried.chain(chain), tried.constants
    if KERNEL_HOP in tried.figures and all(nf.type != "ids" for nf in chain.nfs):
        chain, constants = with_kernel_hops(chain, tried.figures[KERNEL_HOP]), KERNEL_CONSTANTS
    plan = hybridize(chain, [Server(SERVERS[0], cores)], constants)
    assert isinstance(plan, Plan), plan
    return plan


def _rows(slugs: Sequence[str], cores: int, tried: Tried, rounds: int) -> list[Row]:
    name = f"parallel: {' + '.join(slugs)}, {cores} {'core' if cores == 1 else 'cores'}"
    chain = Chain("tested", tuple(_nf(*one) for one in enumerate(slugs)), 500, REQUEST_BYTES)
    programs = [(nf.type, nf.params) for nf in chain.nfs if nf.type != "firewall"]
    has_peer = tuple(slug for slug, _ in programs) == PAIR and cores > 1
    plan = _planned(chain, cores, tried)
    with cabled(programs) if has_peer else contextlib.nullcontext() as peer:
        sequence_us, parallel_us, *peers_us = _latencies_us(chain, rounds, peer)
    # What the planner runs in parallel must gain its margin.
    goal = 100 * plan.constants.margin_ratio if plan.obligations else None
    predicted = round(100 * (1 - plan.prediction.p50_us / plan.sequential.p50_us), 1)
    rows = [
        Row(f"{name}, latency in sequence", median(sequence_us), "us", n=rounds),
        Row(f"{name}, latency in parallel", median(parallel_us), "us", n=rounds),
        median_row(
            f"{name}, latency saved",
            _savings(parallel_us, sequence_us),
            "%",
            goal,
            "higher",
            predicted=predicted,
        ),
        Row(f"{name}, pairs that the planner runs in parallel", len(plan.obligations), "count"),
    ]
    if not has_peer:
        return rows
    cabled_us = min(peers_us, key=median)
    ratios = [ours / theirs for ours, theirs in zip(sequence_us, cabled_us, strict=True)]
    detail = dict(zip(("unpinned_us", "pinned_us"), map(median, peers_us), strict=True))
    return [
        *rows,
        median_row(f"{name}, latency cabled", cabled_us, "us", **detail),
        median_row(f"{name}, sequence / cabled", ratios, "ratio", SEQUENCE_GOAL),
        median_row(
            f"{name}, parallel, below cabled",
            _savings(parallel_us, cabled_us),
            "%",
            PAPER_SAVING_PERCENT,
            "higher",
        ),
    ]


def _savings(times_us: Sequence[float], others_us: Sequence[float]) -> list[float]:
    return [100 * (1 - one / other) for one, other in zip(times_us, others_us, strict=True)]


def _latencies_us(chain: Chain, rounds: int, peer) -> list[list[float]]:
    """Return each round's latency in sequence, with all but a firewall in parallel, and of the peer in both ways."""
    leaves = [Nf(index, SERVERS[0]) for index in range(len(chain.nfs))]
    first = int(chain.nfs[0].type == "firewall")
    block = Parallel(tuple(leaves[first:]), (Copy.SHARED,) * len(leaves[first:]), SERVERS[0])
    roots, found, deployed = [None, Series((leaves[0], block)) if first else block], [[], [], [], []], None
    with wire_box() as box:
        for number in range(rounds):
            for turn in (1, 0) if number % 2 else (0, 1):
                if turn != deployed:
                    box.deploy(chain, root=roots[deployed := turn])
                    wait_for_form(box)
                    box.wait_passes()
                found[turn].append(request_latency_us(box, CONNECTIONS, seed=number))
            for is_pinned in (False, True) if peer else ():
                _pin(peer.programs, is_pinned)
                found[2 + is_pinned].append(request_latency_us(peer, CONNECTIONS, seed=number))
        assert not box.agent.events("chains.nf_restarted")
    return found


def _pin(programs: Sequence[subprocess.Popen], is_pinned: bool) -> None:
    cpus = sorted(os.sched_getaffinity(0))
    for number, program in enumerate(programs):
        for task in Path(f"/proc/{program.pid}/task").iterdir():
            os.sched_setaffinity(int(task.name), cpus[number :: len(programs)] if is_pinned else cpus)
