"""Part ``branches`` of suite ``wan``: two hundred branches at one headquarters gateway.

The headquarters and two branches are real gateways; the protocol of all others is spoken by one process.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from typing import Any

from nfvportal.server.bench.rows import BenchOptions, Row
from tests import CHECKOUT
from tests.bed.agents import new_bed
from tests.bed.client import Operator
from tests.bed.leased_lines import leased_lines
from tests.support.waiting import wait_until

COUNT, COUNT_QUICK = 200, 20
CHANGES = 10
PAGE_GOAL_S, SWEEP_GOAL_S, CHANGE_GOAL_S = 1.0, 5.0, 1.0
PAGES = (
    "/wan/",
    "/wan/pairs/",
    "/sites/2/",
    "/sites/2/wan/",
    "/devices/",
    "/alarms/",
    "/api/v1/wan/site-pairs/",
    "/api/v1/wan/links/",
)
SWEEP = """
import time
from nfvportal.portal.inventory.desired_states import devices_reconcile
began_s = time.monotonic()
devices_reconcile()
print("sweep", time.monotonic() - began_s)
"""


def branch_tables(numbers: Sequence[int]) -> dict[str, str]:
    """Return branches as an operator types them: a gateway with two links each."""
    sites, devices, interfaces = ["name"], ["name,site,kind,roles"], ["device,name,addresses"]
    links = ["name,kind,a,b,capacity_bps"]
    pairs = ["name,gateway_a,gateway_b,remote_prefixes,links,virtual_subnets"]
    for number in numbers:
        name, lan = f"b{number}", f"10.100.{number}"
        sites.append(name)
        devices.append(f"{name}-gw,{name},gateway,wan.gateway")
        interfaces.append(f"{name}-gw,lan0,{lan}.1/25 {lan}.129/25")
        for wan in (1, 2):
            interfaces.append(f"{name}-gw,wan{wan},172.31.{wan}.{number + 1}/24")
            links.append(f"{name}-{wan},wan,{name}-gw:wan{wan},hq-gw:wan{wan},20000000")
        subnets = f"index=1;prefix={lan}.0/25;is_default=yes index=2;prefix={lan}.128/25"
        pairs.append(f"{name}-hq,{name}-gw,hq-gw,10.20.0.0/24,{name}-1 {name}-2,{subnets}")
    tables = {"sites": sites, "devices": devices, "interfaces": interfaces, "links": links}
    texts = {f"inventory/{name}": "\n".join(lines) for name, lines in tables.items()}
    return texts | {"wan/site-pairs": "\n".join(pairs)}


@contextmanager
def crowd(operator: Operator, devices: Sequence[dict[str, Any]]) -> Iterator[subprocess.Popen[str]]:
    """Let one process speak for some devices; wait until all have their first spec."""
    url = operator.browser.base.replace("http:", "ws:")
    process = subprocess.Popen(
        [sys.executable, "-m", "tests.benchmarks.crowd", url],
        cwd=CHECKOUT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert process.stdin is not None
    assert process.stdout is not None
    try:
        process.stdin.writelines(
            f"{device['name']} {operator.new_token(device['id'])}\n" for device in devices
        )
        process.stdin.write("\n")
        process.stdin.flush()
        assert process.stdout.readline() == "ready\n", "the crowd did not connect"
        yield process
    finally:
        process.stdin.close()
        process.wait(30)


def _specs(process: subprocess.Popen[str]) -> dict[str, int]:
    assert process.stdin is not None
    assert process.stdout is not None
    process.stdin.write("\n")
    process.stdin.flush()
    counts: dict[str, int] = json.loads(process.stdout.readline())
    return counts


def branches_rows(options: BenchOptions) -> list[Row]:
    """Return what a change at one branch sends, and how long pages and the sweep take."""
    count = COUNT_QUICK if options.quick else COUNT
    with new_bed(leased_lines) as bed:
        operator = bed.operator
        began_s = time.monotonic()
        for table, text in branch_tables(range(3, count + 1)).items():
            operator.import_csv(table, text)
        entered_s = time.monotonic() - began_s
        devices = operator.rows("inventory/devices/?page_size=500")
        known = {"hq-gw", "b1-gw", "b2-gw", "hq-host", "b1-host", "b2-host"}
        with crowd(operator, [device for device in devices if device["name"] not in known]) as process:
            ids = {device["name"]: device["id"] for device in devices}
            told, took_s = _changes(operator, process, ids, count)
            pages_s = _pages(operator)
            printed = bed.portal.manage("shell", "-c", SWEEP)
    sweep_s = float(printed.split("sweep")[1])
    detail = {"branches": count, "quick": options.quick}
    slowest = max(pages_s, key=lambda path: pages_s[path])
    return [
        Row("branches_entered", entered_s, "s", detail=detail),
        Row("specs_per_change", max(told), "count", 2, n=len(told), detail=detail),
        Row("change_applied", sorted(took_s)[len(took_s) // 2], "s", CHANGE_GOAL_S, n=len(took_s),
            spread=(min(took_s), max(took_s)), detail=detail),
        Row("slowest_page", pages_s[slowest], "s", PAGE_GOAL_S, detail={**detail, "page": slowest, "all": pages_s}),
        Row("sweep", sweep_s, "s", SWEEP_GOAL_S, detail=detail),
    ]  # fmt: skip


def _changes(
    operator: Operator, process: subprocess.Popen[str], ids: dict[str, int], count: int
) -> tuple[list[int], list[float]]:
    """Change one branch after the other; return how many specs each sent, and when the portal knew it applied."""
    browser, told, took_s = operator.browser, [], []

    since_s: dict[str, float] = {}

    def revision(name: str) -> int:
        (answer,) = browser.get_json(f"/api/v1/inventory/devices/{ids[name]}/desired-states/")
        since_s[name] = datetime.fromisoformat(answer["since"]).timestamp()
        return int(answer["revision"]) if answer["apply_state"] == "applied" else 0

    def is_beyond(held: dict[str, int]) -> bool:
        return all(revision(end) > held[end] for end in held)

    pairs = {row["name"]: row["id"] for row in browser.rows("/api/v1/wan/site-pairs/?page_size=500")}
    for number in range(CHANGES):
        name = f"b{3 + number * (count - 3) // CHANGES}"
        wait_until(lambda: revision("hq-gw") > 0, "the headquarters has its spec")
        path, before = f"/api/v1/wan/site-pairs/{pairs[f'{name}-hq']}/", _specs(process)
        held = {end: revision(end) for end in ("hq-gw", f"{name}-gw")}
        _, headers, _ = browser.request("GET", path)
        began_s = time.time()
        body = json.dumps({"hold_max_s": 20 + number}).encode()
        status, _, answer = browser.request("PATCH", path, body, "application/json", headers["etag"])
        assert status == 200, answer
        wait_until(partial(is_beyond, held), "both ends have it", every_s=0.1)
        took_s.append(max(since_s[end] for end in held) - began_s)
        time.sleep(1)  # for a spec that should not come
        told.append(sum(_specs(process).values()) - sum(before.values()) + revision("hq-gw") - held["hq-gw"])
    return told, took_s


def _pages(operator: Operator) -> dict[str, float]:
    """Return path -> seconds to the last byte, the second time a page is asked for."""
    took_s = {}
    for page in PAGES:
        for _ in range(2):
            began_s = time.monotonic()
            status, _, _ = operator.browser.request("GET", page)
            took_s[page] = round(time.monotonic() - began_s, 3)
            assert status == 200, (page, status)
    with operator.browser.live() as stream:
        began_s = time.monotonic()
        stream.send(json.dumps({"subscribe": ["wan"]}))
        while (frame := json.loads(stream.recv(timeout=30)))["type"] == "ping":
            pass
        assert frame["type"] == "snapshot", frame
        took_s["live snapshot"] = round(time.monotonic() - began_s, 3)
    return took_s
