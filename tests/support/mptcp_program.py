"""The program of ``mptcp_traffic``: ``python -m tests.support.mptcp_program DIRECTORY PLAN_JSON``."""

import json
import os
import select
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nfvportal.datapath.linux.syscalls import (
    die_with_parent,
)
from tests.bed.multipath import SERVER, multipath_hosts
from tests.bed.network import (
    at,
    ip,
)
from tests.device.in_namespace import own_bed
from tests.support import mptcp_peers
from tests.support.mptcp_recorder import merge_captures, record

END_WITHIN_S = 4.0
# The watcher compiles the engine where nobody did before.
READY_WITHIN_S = 120.0


def run(directory: Path, plan: dict[str, Any]) -> int:
    """Build both hosts, run traffic and recorder, write captures and truth; return the exit code."""
    links = range(len(plan["rates_bps"]))
    multipath_hosts(plan["rates_bps"], plan["queue_ms"])
    ready_reader, ready_writer = os.pipe()
    names = [f"c{link}" for link in links]
    recorder = forked("client", lambda: record(names, directory, plan["snaplen"], ready_writer))
    server = forked("server", lambda: mptcp_peers.serve(ready_writer))
    helpers = [recorder, server]
    if ratio := plan.get("watch_ratio"):
        from tests.support.mptcp_watch import watch  # only here: it compiles the engine

        helpers.append(forked("client", lambda: watch(names, ratio, directory, ready_writer)))
    for _ in helpers:
        if not select.select([ready_reader], [], [], READY_WITHIN_S)[0]:
            print("a helper of the bed did not start in time", file=sys.stderr)
            return 1
        os.read(ready_reader, 1)
    started_s = time.time()
    changer = forked("client", lambda: change_paths(plan)) if plan["has_changes"] else None
    with at("client"):
        truth = mptcp_peers.Client(SERVER, plan).run(plan["duration_s"] + END_WITHIN_S)
    codes = [os.waitpid(changer, 0)[1] if changer else 0]
    for pid in helpers:
        os.kill(pid, signal.SIGTERM)
        codes.append(os.waitpid(pid, 0)[1])
    if any(codes):
        print(f"exit codes of changer, recorder, server, watch: {codes}", file=sys.stderr)
        return 1
    facts = json.loads((directory / "recorder.json").read_text())
    merge_captures([directory / f"link{link}.pcap" for link in links], directory / "capture.pcap")
    truth["facts"] |= {"started_s": started_s, "packets": facts, "plan": plan}
    (directory / "truth.json").write_text(json.dumps(truth))
    return 0


def forked(machine: str, body: Callable[[], None]) -> int:
    """Run ``body`` in a child on a machine; return its process id."""
    pid = os.fork()
    if pid:
        return pid
    die_with_parent()
    code = 1
    try:
        with at(machine):
            body()
        code = 0
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        os._exit(code)


def change_paths(plan: dict[str, Any]) -> None:
    """Announce, prefer, withdraw and restore addresses at fixed shares of the time."""
    started_s = time.monotonic()
    last = len(plan["rates_bps"])
    steps = (
        (0.35, "server", "endpoint add 10.71.1.2 dev s0 id 21 signal"),
        (0.45, "client", "endpoint change id 2 backup"),
        (0.55, "client", "endpoint change id 2 nobackup"),
        (0.60, "server", "endpoint delete id 21"),
        (0.70, "client", f"endpoint delete id {last}"),
        (0.80, "client", f"endpoint add 10.71.{last}.1 dev c{last - 1} id {last} subflow"),
    )
    for share, machine, line in steps:
        time.sleep(max(0.0, started_s + share * plan["duration_s"] - time.monotonic()))
        ip(machine, f"mptcp {line}")


if __name__ == "__main__":
    with own_bed():
        sys.exit(run(Path(sys.argv[1]), json.loads(sys.argv[2])))
