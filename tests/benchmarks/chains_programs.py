"""Suricata in a chain against Suricata alone.

Alone: ``python -m tests.benchmarks.chains_programs [--quick]``. The two sides of each comparison take turns.
"""

import contextlib
import random
import string
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from statistics import median
from unittest.mock import patch

from apps.chains.agent.programs.launch import launch, write_files
from apps.chains.engine.programs.library import shipped_manifests
from nfvportal.bench.rows import BenchOptions, Row, format_table
from nfvportal.linux.syscalls import inside_network, offloads_off
from tests.benchmarks.chains_bulk import isolated, median_row, served_box, transfer
from tests.chains.agent.programs.test_in_chain import program_chain
from tests.nfvportal.agent.in_namespace import ip
from tests.support.foreign import missing_tool

SHARE_GOAL = 0.7
RULE_COUNTS = (1, 10_000)


def program_rows(options: BenchOptions) -> list[Row]:
    """Return the throughput comparisons."""
    if reason := missing_tool("suricata") or missing_tool("ndpiReader"):
        return [Row("programs: not measured", None, "ratio", detail={"why": reason})]
    return isolated("programs", _measure, options)


def _measure(options):
    rounds = 2 if options.quick else 5
    with rule_files():
        return [row for count in RULE_COUNTS for row in _throughput_rows(count, rounds)]


@contextlib.contextmanager
def rule_files():
    """Provide ``COUNT.rules`` on the device: rules that each search for a random word of 8 to 31 letters."""
    draw = random.Random(1)
    words = ("".join(draw.choices(string.ascii_letters, k=8 + n % 24)) for n in range(max(RULE_COUNTS)))
    rules = [f'drop ip any any -> any any (content:"{word}"; sid:{n};)\n' for n, word in enumerate(words, 1)]
    with tempfile.TemporaryDirectory() as folder, patch.dict("os.environ", NFV_PROGRAMS_FOLDER=folder):
        Path(folder, "suricata").mkdir()
        for count in RULE_COUNTS:
            Path(folder, f"suricata/{count}.rules").write_text("".join(rules[:count]))
        yield


@contextlib.contextmanager
def _wire_box():
    """Yield a machine whose hosts send packets as they are on a wire: Suricata alone cannot forward longer ones."""
    with served_box(is_router=False) as box:
        for host in (box.client, box.server):
            with inside_network(host):
                offloads_off("eth0")
        yield box


@contextlib.contextmanager
def _alone(params):
    """Yield a machine where Suricata, configured as in a chain, joins the two interfaces with a thread for each."""
    manifest = shipped_manifests()["suricata_ips"]
    capture = manifest.files["capture.yaml"].replace("ring-size: 64", "ring-size: 2048")
    manifest, params = (
        replace(manifest, files={**manifest.files, "capture.yaml": capture}),
        manifest.checked(params),
    )
    with _wire_box() as box, tempfile.TemporaryDirectory() as directory:
        ip("link set lan0 name in up")
        ip("link set wan0 name out up")
        write_files(manifest, params, Path(directory))
        with launch(manifest, manifest.command, params, Path(directory)) as process:
            try:
                box.wait_passes()
                yield box
            finally:
                process.kill()


@contextlib.contextmanager
def _chained(chain):
    with _wire_box() as box:
        box.deploy(chain)
        box.wait_passes()
        yield box
        assert not box.events("chains.nf_restarted")


def _throughput_rows(count, rounds):
    name, params = f"programs: Suricata IPS, rules: {count:,}", {"rule_files": [f"{count}.rules"]}
    with _alone(params) as alone, _chained(program_chain(suricata_ips=params)) as chained:
        runs = [(*transfer(chained), *transfer(alone)) for _ in range(rounds)]
    rates, costs, alone_rates, alone_costs = zip(*runs, strict=True)
    shares = [ours / theirs for ours, theirs in zip(rates, alone_rates, strict=True)]
    return [
        median_row(
            f"{name}, alone", alone_rates, "Gbit/s", None, "higher", cores_per_gbps=median(alone_costs)
        ),
        median_row(f"{name}, in a chain", rates, "Gbit/s", None, "higher", cores_per_gbps=median(costs)),
        median_row(f"{name}, chain / alone", shares, "ratio", SHARE_GOAL, "higher"),
    ]


if __name__ == "__main__":
    print(format_table(program_rows(BenchOptions(quick="--quick" in sys.argv))))
