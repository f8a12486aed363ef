"""Suricata in a chain against Suricata alone.

Alone: ``python -m tests.benchmarks.chains_programs [--quick]``. The two sides of each comparison take turns.
"""

import contextlib
import json
import random
import string
import sys
import tempfile
import time
from collections import Counter
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from unittest.mock import patch

from apps.chains.agent.hosts.programs.launch import launch, write_files
from apps.chains.engine.programs.library import shipped_manifests
from apps.chains.engine.programs.manifest import EVENTS_FILE, Argument
from nfvportal.datapath.linux.syscalls import offloads_off, offloads_on
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.inline import ROLE
from tests.bed.network import at
from tests.benchmarks.chains_bulk import compared_rows, isolated, move_port, new_machine, served_box, transfer
from tests.benchmarks.download_mix import RULES, Downloads
from tests.device.chains.agent.programs.program_chain import program_chain
from tests.device.in_namespace import ip
from tests.support.foreign import missing_tool
from tests.support.waiting import wait_until

SHARE_GOAL, MIX_GOAL = 0.9, 2.0
# NICs have GRO on by default. A chain can use it; Suricata alone needs it off.
RECEIVING = {"without GRO": False, "with GRO": True}
OWN_BYPASS = (
    "stream.bypass=yes",
    "stream.reassembly.depth=1000000",
    "app-layer.protocols.tls.enabled=yes",
    "app-layer.protocols.tls.encryption-handling=bypass",
)
RULE_COUNTS = (1, 10_000)


def program_rows(options: BenchOptions) -> list[Row]:
    """Return the throughput comparisons."""
    if reason := missing_tool("suricata") or missing_tool("ndpiReader"):
        return [Row("programs: not measured", None, "ratio", detail={"why": reason})]
    return isolated("programs", _measure, options)


def _measure(options):
    rounds = 2 if options.quick else 5
    with rule_files():
        rows = [row for count in RULE_COUNTS for row in _throughput_rows(count, rounds)]
        return rows + _mix_rows(rounds)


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
def wire_box(*, has_gro=False):
    """Yield a machine whose hosts send packets as they are on a wire: Suricata alone cannot forward longer ones."""
    with served_box(is_router=False) as box:
        for host, name in ((box.client, "lan0"), (box.server, "wan0")):
            with at(host):
                offloads_off("eth0")
            if has_gro:
                offloads_on(name, ["gro"])
        yield box


@contextlib.contextmanager
def cabled(programs, *settings):
    """Yield hosts between which Suricatas are cabled in a row, each configured as in a chain and with two threads.

    Args:
        programs: pairs of a type and its parameters.
    """
    # Unless it is an IPS, Suricata would take the two directions for unrelated flows, and inspect neither.
    settings = (*settings, "livedev.use-for-tracking=no")
    with wire_box() as box, contextlib.ExitStack() as resources:
        spaces, box.programs = [new_machine() for _ in programs], []
        move_port("lan0", spaces[0], "in")
        move_port("wan0", spaces[-1], "out")
        for one, following in pairwise(spaces):
            ip("link add first type veth peer name second")
            for name, space, port in (("first", one, "out"), ("second", following, "in")):
                offloads_off(name)
                move_port(name, space, port)
        for space, (slug, params) in zip(spaces, programs, strict=True):
            manifest, directory = (
                shipped_manifests()[slug],
                Path(resources.enter_context(tempfile.TemporaryDirectory())),
            )
            capture = manifest.files["capture.yaml"].replace("ring-size: 64", "ring-size: 2048")
            manifest, params = (
                replace(manifest, files={**manifest.files, "capture.yaml": capture}),
                manifest.checked(params),
            )
            command = [
                *manifest.command,
                *(Argument(word) for setting in settings for word in ("--set", setting)),
            ]
            write_files(manifest, params, directory)
            with at(space):
                box.programs.append(resources.enter_context(launch(manifest, command, params, directory)))
            resources.callback(box.programs[-1].kill)
        box.events_file = directory / EVENTS_FILE
        box.wait_passes()
        yield box


def _alone(params, *settings):
    return cabled([("suricata_ips", params)], *settings)


def wait_for_form(box):
    """Wait until a chain that the kernel can steer has taken that path."""
    count = sum(bool(path["steered"]) for path in box.agent.desired[ROLE]["spec"]["paths"])
    wait_until(lambda: sum(map(bool, box.column("kernel_stages"))) == count, "it has its form")


@contextlib.contextmanager
def _chained(chain, *, has_gro=False):
    with wire_box(has_gro=has_gro) as box:
        box.deploy(chain)
        wait_for_form(box)
        box.wait_passes()
        yield box
        assert not box.agent.events("chains.nf_restarted")


def _throughput_rows(count, rounds):
    rows, params = [], {"rule_files": [f"{count}.rules"]}
    with _alone(params) as alone:
        for name, has_gro in RECEIVING.items():
            with _chained(program_chain(suricata_ips=params), has_gro=has_gro) as chained:
                runs = [(*transfer(chained), *transfer(alone)) for _ in range(rounds)]
            rows += compared_rows(
                f"programs: Suricata IPS, rules: {count:,}, {name}", "alone", runs, SHARE_GOAL
            )
    return rows


def _mix_rows(rounds):
    """Return the rows of the download mix: released flows in a chain against Suricata's own bypass."""
    rows, downloads = [], Downloads()
    params = {"rule_files": [f"{max(RULE_COUNTS)}.rules"], "rules": RULES}
    chain = program_chain(suricata_ips=params | {"releases_flows": True})
    for name, has_gro in RECEIVING.items():
        with (
            _alone(params, *OWN_BYPASS) as alone,
            downloads.served(alone),
            _chained(chain, has_gro=has_gro) as chained,
            downloads.served(chained),
        ):
            runs = [(*downloads.run(chained, 2), *downloads.run(alone, 2)) for _ in range(rounds)]
            ours, theirs = _alerts(chained), _alerts(alone)
        title, differing = f"programs: download mix, {name}", (ours - theirs + (theirs - ours)).total()
        rows += compared_rows(title, "alone", runs, MIX_GOAL)
        rows.append(
            Row(
                f"{title}, alerts that differ",
                differing,
                "count",
                0,
                detail={"chain": dict(ours), "alone": dict(theirs)},
            )
        )
    return rows


def _alerts(box):
    """Return for each rule how many flows have matched it."""
    time.sleep(0.5)  # the log is written after the verdict
    path = getattr(box, "events_file", None) or next(box.agent.folder.glob("**/eve.json"))
    events = map(json.loads, path.read_text().splitlines())
    matches = {(one["alert"]["signature_id"], one["flow_id"]) for one in events if "alert" in one}
    return Counter(sid for sid, _ in matches)


if __name__ == "__main__":
    print(format_table(program_rows(BenchOptions(quick="--quick" in sys.argv))))
