"""Part ``relay``: how soon real etcd accepts writes through a relay after a long cut, with default TCP settings."""

import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

from nfvportal.server.bench.rows import BenchOptions, Row
from tests.bed.members import ROLE, Members, address_of, cut_between, etcd_post
from tests.bed.network import private_namespaces
from tests.support.waiting import wait_until

GOAL_S: Final = 5.0
CUTS_S: Final = (30, 120)


def relay(options: BenchOptions) -> list[Row]:
    """Compare a relay with and without the reset of stalled connections. The four clusters run in parallel."""
    cuts_s, count = ((8,), 1) if options.quick else (CUTS_S, options.repetitions or 3)
    rows = []
    with ProcessPoolExecutor(2 * len(cuts_s), get_context("fork")) as pool:
        runs = {
            (cut_s, resets): [pool.submit(recovery_s, cut_s, resets) for _ in range(count if resets else 1)]
            for cut_s in cuts_s[::-1]
            for resets in (False, True)
        }
        for cut_s in cuts_s:
            times_s, plain_s = [run.result() for run in runs[cut_s, True]], runs[cut_s, False][0].result()
            name, spread = f"relay after a {cut_s} s cut", (min(times_s), max(times_s))
            rows += [
                Row(
                    f"{name}: until all members accept writes",
                    median(times_s),
                    "s",
                    GOAL_S,
                    n=count,
                    spread=spread,
                ),
                Row(f"{name}: without the reset", plain_s, "s"),
                Row(f"{name}: with / without the reset", median(times_s) / plain_s, "ratio"),
            ]
    return rows


def recovery_s(cut_s: float, resets: bool) -> float:
    """Cut a follower from its leader, and return the time from the agents' new specs to a write on every member."""
    with (
        TemporaryDirectory() as folder,
        private_namespaces(),
        Members(Path(folder), options=["--unsafe-no-fsync"]) as bed,
    ):
        for name in bed.names:
            bed.server_start(name)
        bed.agents_start(*bed.names)
        bed.until_writable()
        for name in bed.names:
            _send(bed, name)
        statuses = {name: etcd_post(name, "/v3/maintenance/status", {}) for name in bed.names}
        leader, follower, hub = sorted(
            statuses, key=lambda name: statuses[name]["leader"] != statuses[name]["header"]["member_id"]
        )
        with cut_between(leader, follower):
            cut_at_s = time.monotonic()
            wait_until(lambda: bed.writable() == {leader, hub}, "only the follower fails")
            time.sleep(max(0.0, cut_at_s + cut_s - time.monotonic()))
            started_s = time.monotonic()
            for name, cut in ((leader, [follower]), (follower, [leader]), (hub, [])):
                verify = {"1": {"id": 1, "cut": cut, "for_s": 15}} if resets else {}
                _send(bed, name, relays={"1": dict.fromkeys(cut, hub)}, verify=verify)
            wait_until(lambda: bed.writable(timeout_s=0.25) == {*bed.names}, "all members accept writes")
            return time.monotonic() - started_s


def _send(bed: Members, name: str, **repair: Any) -> None:
    cluster = {
        "number": 1, "url": bed.url(name), "access": {}, "member": name, "address": address_of(name), "port": 4801,
        "key": "00" * 32, "peers": {peer: address_of(peer) for peer in bed.names if peer != name},
    }  # fmt: skip
    bed.agents[name].want(ROLE, {"clusters": [cluster], **repair})
