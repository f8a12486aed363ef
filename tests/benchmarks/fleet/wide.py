"""Suite ``wide``: the CPU time of every page, list and command, and of common writes, with connected agents."""

import html
import json
import os
import re
import subprocess
import time
from collections import deque
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from urllib.parse import parse_qsl, quote, urlencode, urljoin, urlsplit

from nfvportal.environment.commands import built_in_commands
from nfvportal.server.bench.rows import Row
from tests import CHECKOUT
from tests.bed.portal import MANAGE
from tests.benchmarks.fleet.bed import LARGE_SAMPLE_S, fleet_bed, lan_of

GOAL_MS, MAX_PAGES, QUICK_SIZE = 300, 1000, 20
# Their answers hold the whole network, so their time is judged by its size.
EXPORT = re.compile(r"export|format=|/metrics|\.csv|enrolment-commands|/schema/|/agent")
NOT_FOLLOWED = re.compile(r"/(api/|static/|logout|admin/logout|join/|/)")
LINKS = re.compile(r'(?:href|data-(?:[a-z-]*url|source))="([^"#]+)')
PARAMETERS = {
    "q": "b1", "link": "b1-wan1", "gateway": "b1-gw", "device": "b1-gw", "chain": "chain10",
    "src": f"{lan_of(1)}.130", "dst": "10.20.1.9", "src_port": "40000", "dst_port": "443",
}  # fmt: skip


def office_features(size):
    """Return a configuration that gives every tenth branch the features of an office, and a chain."""
    sections = {"rule_groups": [{"name": "payments", "kind": "addresses", "entries": ["198.51.100.0/24"]}]}
    for number in range(10, size + 1, 10):
        gateway, lan, box = f"b{number}-gw", lan_of(number), f"box{number}"
        spare, lab = (lan_of(size + 1 + number, index) for index in (0, 1))
        guests = {"name": "guests", "interface": "lan1", "address": f"{spare}.1/24"}
        rules = ["allow network:lan to addresses:payments tcp:443", "deny network:guests to internet tcp:25"]
        own = {
            "wan.networks": {"gateway": gateway, **guests, "zone": "internet_only"},
            "wan.zone_policies": {"name": f"policy{number}", "rules": rules},
            "wan.lan_settings": {"gateway": gateway, "zone_policy": f"policy{number}"},
            "wan.dhcp_reservations": {"gateway": gateway, "mac": "02:00:00:00:00:07", "address": f"{lan}.7"},
            "wan.port_forwards": {"gateway": gateway, "name": "camera", "ports": "8443", "target": f"{lan}.7"},
            "wan.static_routes": {"gateway": gateway, "prefix": f"{lab}.0/24", "via": f"{lan}.2"},
            "devices": {
                "name": box, "site": f"b{number}", "kind": "server", "roles": ["chains.classifier", "chains.server"],
            },
            "chains.attachment_points": {
                "device": box, "mode": "transparent", "lan_interface": "lan0", "wan_interface": "wan0",
            },
            "chains.chains": {
                "name": f"chain{number}", "attachment": box, "rate_pps": 2000,
                "nfs": [{"name": "monitor", "type": "monitor"}],
            },
        }  # fmt: skip
        for section, entry in own.items():
            sections.setdefault(section, []).append(entry)
    return sections


class Meter:
    """Counts the CPU time of the web process and of its PostgreSQL backends, and not that of agents and workers."""

    def __init__(self, bed):
        pids = bed.portal.instance()["pids"]
        self.bed, self.web, self.postgres = bed, pids["web"], pids["postgres"]
        self._backends = cache(self._backends_among)

    def _backends_among(self, children):
        """The argument only keys the cache: listing all sockets takes longer than most requests."""
        sockets = subprocess.run(["ss", "-Hxnp"], capture_output=True, text=True, check=True).stdout
        ends = re.findall(r"(\d+) +\S+ +(\d+) +users:\(\(\"([^\"]*)\",pid=(\d+)", sockets)
        peers = {peer for _, peer, _, pid in ends if int(pid) == self.web}
        return {int(pid) for own, _, name, pid in ends if own in peers and name == "postgres"}

    def _threads_ms(self):
        found, children = {}, Path(f"/proc/{self.postgres}/task/{self.postgres}/children").read_text()
        for pid in (self.web, *self._backends(children)):
            for path in Path(f"/proc/{pid}/task").glob("*/schedstat"):
                with suppress(OSError):
                    found[path] = int(path.read_text().split()[0]) / 1e6
        return found

    def measure(self, work):
        """Return the milliseconds and the result of a function."""
        before, result = self._threads_ms(), work()
        return round(sum(ms - before.get(path, 0) for path, ms in self._threads_ms().items())), result

    def get(self, path):
        """Return the milliseconds, status, headers and body. A slow one is repeated, with compiled templates."""
        request = partial(self.bed.browser.request, "GET", path)
        ms, answer = self.measure(request)
        if ms > GOAL_MS / 2:
            ms, answer = self.measure(request)
        return ms, *answer


def rest_costs(meter):
    """Yield path, milliseconds, status and bytes of each route that can be read, with the first row of its list."""
    routes = meter.bed.get("/api/v1/schema/?format=json")["paths"]
    first_rows = {}
    for route in sorted(routes, key=lambda route: "{" in route):
        if "get" not in routes[route]:
            continue
        try:
            path = route.format_map(first_rows.get(route.partition("{")[0], {}))
        except KeyError:  # its list is empty
            continue
        asked = [each for each in routes[route]["get"].get("parameters", ()) if each["in"] == "query"]
        query = {each["name"]: PARAMETERS.get(each["name"], "1") for each in asked if each.get("required")}
        ms, status, _, body = meter.get(f"{path}?{urlencode(query)}")
        with suppress(ValueError, LookupError, TypeError):
            first_rows[route] = json.loads(body)["results"][0]
        yield path, ms, status, len(body)


def kind_of(path):
    """Return what the pages of one kind share. The first site is a headquarters, and counts as a kind of its own."""
    address = urlsplit(path.replace("/sites/1/", "/sites/hq/"))
    if address.path.startswith("/manual/"):
        return "/manual/"
    names = sorted(name for name, _ in parse_qsl(address.query))
    if address.path.startswith("/admin/"):
        names = ["filtered"] if names else []
    return re.sub(r"[0-9a-f-]{36}|(?<=types/)[^/]+|\d+", "N", address.path), *names


def page_costs(meter):
    """Yield the same of one page of each kind that links lead to."""
    ((branch,),) = meter.bed.portal.ask("SELECT id FROM inventory_site WHERE name = 'b10'")
    waiting, seen = (
        deque(["/", f"/sites/{branch}/", "/sites/1/", "/admin/", "/search/?q=b1", "/metrics"]),
        set(),
    )
    while waiting and len(seen) < MAX_PAGES:
        path = waiting.popleft()
        if kind_of(path) in seen or NOT_FOLLOWED.match(path):
            continue
        seen.add(kind_of(path))
        ms, status, headers, body = meter.get(path)
        yield path, ms, status, len(body)
        links = LINKS.findall(body.decode()) if "html" in headers.get("content-type", "") else []
        for link in filter(None, [headers.get("location"), *links]):
            if (target := urljoin(path, html.unescape(link))).startswith("/"):
                waiting.append(quote(target, safe="%/?=&:+,;@"))


def read_rows(meter):
    costs = sorted([*rest_costs(meter), *page_costs(meter)], key=lambda cost: -cost[1])
    reads = [cost for cost in costs if not EXPORT.search(cost[0])]
    slow = {path: ms for path, ms, _, _ in reads if ms > GOAL_MS}
    exports = {
        path: [ms, size // 1000] for path, ms, _, size in costs if EXPORT.search(path) and ms > GOAL_MS
    }
    failed = [path for path, _, status, _ in costs if status >= 500]
    return [
        Row("slowest_read", reads[0][1], "ms", GOAL_MS, detail={"path": reads[0][0]}),
        Row("slow_reads", len(slow), "count", 0, detail={"of": len(reads), "ms": slow}),
        Row("slow_exports", len(exports), "count", detail={"ms_and_kb": exports}),
        Row("server_errors", len(failed), "count", 0, detail={"paths": failed}),
    ]


def write_rows(meter):
    bed, costs = meter.bed, {}
    changes = {
        "inventory/sites": {"title": "Renamed"},
        "wan/site-pairs": {"probe_multiplier": 4},
        "wan/networks": {"lease_minutes": 600},
        "wan/zone-policies": {"rules": ["deny network:guests to internet tcp:23"]},
        "wan/port-forwards": {"ports": "9443"},
        "wan/static-routes": {"is_offered": True},
    }
    for table, fields in changes.items():
        path = f"{table}/{bed.get(table)['results'][0]['id']}"
        costs[table], _ = meter.measure(partial(bed.send, "PATCH", path, fields))
    costs["wan/branches"], _ = meter.measure(partial(bed.post, "wan/branches", [bed.branch(bed.size + 1)]))
    return [Row("slowest_write", max(costs.values()), "ms", GOAL_MS, detail=costs)]


def command_rows(bed):
    def run(*arguments):
        """Return the wall time and the CPU time of the command's own processes."""
        began_s, before = time.monotonic(), sum(os.times()[2:4])
        command = [*MANAGE, *arguments]
        subprocess.run(command, cwd=CHECKOUT, env=bed.portal.environment, capture_output=True, check=True)
        return round(time.monotonic() - began_s, 2), round(sum(os.times()[2:4]) - before, 2)

    starts = {name: run(name, "--help")[1] for name in built_in_commands()}
    rows = [
        Row("help", run("--help")[1], "s", 0.2),
        Row("slowest_command_start", max(starts.values()), "s", detail=starts),
    ]
    archive = bed.folder / "backup.tar.gz"
    for name, arguments in {"backup": [archive], "restore": [archive, "--replace"]}.items():
        wall_s, cpu_s = run(name, *map(str, arguments))
        rows.append(Row(name, wall_s, "s", detail={"cpu_s": cpu_s, "mb": archive.stat().st_size // 10**6}))
    return rows


def size_rows(size, options):
    size = QUICK_SIZE if options.quick else size
    with fleet_bed(size) as bed:
        bed.join(sample_s=LARGE_SAMPLE_S)
        started = bed.post("config/apply", office_features(size))
        assert bed.wait_ended(f"config/runs/{started['id']}")["state"] == "succeeded"
        bed.wait(lambda: not bed.count("inventory_devicemark"), "the specs are computed")
        meter = Meter(bed)
        rows = [*read_rows(meter), *write_rows(meter), *command_rows(bed)]
    return [replace(row, figure=f"{row.figure}_{size}") for row in rows]


PARTS = {str(size): partial(size_rows, size) for size in (300, 3000)}
