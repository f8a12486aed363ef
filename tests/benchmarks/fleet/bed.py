"""A whole portal with simulated branches: two WireGuard links each, local break-out, and a LAN with 50 hosts."""

import http.server
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import urlsplit

import psutil
from websockets.exceptions import WebSocketException

from nfvportal.plugins.priority import FOR_HEARTBEATS
from nfvportal.server.check import CheckError
from nfvportal.server.tether import tether
from tests import CHECKOUT
from tests.bed.client import Operator
from tests.bed.portal import WholePortal, whole_portal
from tests.support.waiting import wait_until

PATIENCE_S = 900
BRANCHES_PER_HUB, JOINED_AT_ONCE = 1000, 250
# From this size, the simulated gateways would need a core to sample as often as real ones.
LARGE_FROM, LARGE_SAMPLE_S = 2001, 30
# Of so large a fleet, only the headquarters and the last branches have real agents. The others have light ones.
REAL_OF_LARGE = 500
TOKEN_PREFIX = "nfv_dev_"
CPU_GROUPS = Path("/sys/fs/cgroup")
# The oldest is enough, and costs no scan.
LATE_SUMMARIES = """(SELECT created_at FROM inventory_queuedsummary ORDER BY id LIMIT 1) oldest
    WHERE created_at < now() - interval '30 s'"""
IS_OPEN = "opened_at IS NOT NULL AND closed_at IS NULL"
UNFINISHED = (
    "events_event WHERE pending_tasks <> '{}'",
    "inventory_devicemark",
    "inventory_desiredstate WHERE applied_revision IS DISTINCT FROM revision",
    "wan_linkstate WHERE state <> 'up'",
    "alarms_alarm WHERE lasts AND kind NOT LIKE 'health.%'",
)
# Faster than a request each: the addresses that enrolment would report, a LAN in each first subnet, and tokens.
ADDRESSES = """
    UPDATE inventory_interface SET addresses = jsonb_build_array('192.168.' || right(name, 1) || '.2/24')
    WHERE addresses = '[]'; COMMIT; SELECT 1"""
NETWORKS = """
    INSERT INTO wan_lannetwork
        (gateway_id, name, interface, address, address6, zone, has_dhcp, dhcp_range, lease_minutes, dhcp_options)
    SELECT gateway_a_id, 'lan', 'lan0', replace(prefix, '.0/', '.1/'), '', 'trusted', true, '', 720, '[]'
    FROM wan_virtualsubnet s JOIN wan_sitepair p ON p.id = s.pair_id WHERE index = 1;
    INSERT INTO inventory_devicemark (device_id) SELECT id FROM inventory_device; COMMIT; SELECT 1"""
TOKENS = f"""
    UPDATE inventory_device SET token_hash = encode(sha256(('{TOKEN_PREFIX}' || name)::bytea), 'hex')
    RETURNING name, '{TOKEN_PREFIX}' || name"""


class Pager(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.titles.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["title"])
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


def lan_of(number, index=0):
    return f"10.{64 + number // 128}.{number % 128 * 2 + index}"


class FleetBed(Operator):
    WITHIN_S = PATIENCE_S

    def __init__(self, stack, size, source):
        self.stack, self.size, self.pairs = stack, size, [f"b{number}" for number in range(1, size + 1)]
        self.hub_count = max(2, math.ceil(size / BRANCHES_PER_HUB))
        self.folder = Path(stack.enter_context(TemporaryDirectory(prefix="nfvfleet-", dir="/dev/shm")))
        self.portal = stack.enter_context(
            whole_portal("--no-lab", "--no-demo", source=source, WEBHOOK_NETWORKS="127.0.0.1")
        )
        super().__init__(self.portal.url, self.portal.password)
        self.pager = stack.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Pager))
        self.pager.titles = []
        threading.Thread(target=self.pager.serve_forever, daemon=True).start()
        stack.callback(self.pager.shutdown)

    def branch(self, number):
        hub = number % self.hub_count
        return {
            "name": f"b{number}",
            "headquarters": f"hq{hub}-gw",
            "links": [
                {"interface": "wan1", "over": f"wan{n}", "capacity_bps": 10**8 // n, "provider": f"Telco {n}"}
                for n in (1, 2)
            ],
            "networks": [f"{lan_of(number, index)}.0/24" for index in (0, 1)],
            "remote_networks": [f"10.20.{hub}.0/24"],
        }

    def enter_branches(self):
        numbers, hubs = range(1, self.size + 1), self.hub_count
        for hub in range(hubs):
            self.call("inventory/sites", name=f"hq{hub}")
            self.call(
                "inventory/devices",
                name=f"hq{hub}-gw",
                site=f"hq{hub}",
                kind="gateway",
                roles=["wan.gateway"],
            )
            self.call(
                "inventory/interfaces",
                device=f"hq{hub}-gw",
                name="wan1",
                addresses=[f"203.0.113.{hub + 1}/24"],
            )
        branches = [self.branch(number) for number in numbers]
        for at in range(0, self.size, 2000):
            self.run_job("wan/branches/import", branches[at : at + 2000])
        self.portal.ask(ADDRESSES)
        self.portal.ask(NETWORKS)
        address = f"http://127.0.0.1:{self.pager.server_port}/"
        self.call("notifications/recipients", name="noc", address=address, secret="s" * 20)

    def join(self, *other_servers, sample_s=0):
        tokens = self.portal.ask(TOKENS)
        tokens.sort(key=lambda each: not each[0].startswith("hq"))  # else their branches would raise alarms
        self.gateways = self._spawn(
            "-m",
            "tests.benchmarks.fleet.gateways",
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,
        )
        self.tell("sample_every", LARGE_SAMPLE_S if self.size >= LARGE_FROM else sample_s)
        if self.size >= LARGE_FROM:
            # With this many, all agents miss their heartbeats whenever their process waits for a processor.
            with suppress(OSError):
                Path(f"/proc/{self.gateways.pid}/autogroup").write_text(str(FOR_HEARTBEATS))
        self.tell("use_servers", [self.portal.url, *other_servers])
        light = {f"{pair}-gw" for pair in self.pairs[:-REAL_OF_LARGE] if self.size >= LARGE_FROM}
        for at in range(0, len(tokens), JOINED_AT_ONCE):
            share = tokens[at : at + JOINED_AT_ONCE]
            self.tell("start", str(self.folder), {name: own for name, own in share if name not in light})
            self.tell("start_light", {name: own for name, own in share if name in light})
            self.wait(lambda: not self.tell("away_count"), "the agents connect")
        self.recover()

    def tell(self, *call):
        self.gateways.stdin.write(json.dumps(call) + "\n")
        self.gateways.stdin.flush()
        return json.loads(self.gateways.stdout.readline())

    def wait(self, condition, what):
        return wait_until(condition, what, every_s=1, within_s=PATIENCE_S)

    def count(self, *sources):
        return self.portal.ask("SELECT " + " + ".join(f"(SELECT count(*) FROM {each})" for each in sources))[
            0
        ][0]

    def alarms(self, kind, subject="%"):
        return self.count(f"alarms_alarm WHERE {IS_OPEN} AND kind LIKE '{kind}' AND subject LIKE '{subject}'")

    def recover(self):
        """Wait until the portal knows that all is well, and forget the incident."""

        def is_well():
            status = self.tell("status")
            return not (status["away"] or status["events"] or self.count(*UNFINISHED))

        self.wait(is_well, "all is up")
        self.portal.ask(
            "LOCK alarms_alarm; DELETE FROM alarms_alarm; COMMIT; DELETE FROM notices_notice; "
            "UPDATE alarms_incident SET closed_at = now(); COMMIT; SELECT 1"
        )
        self.pager.titles.clear()

    def is_current(self):
        """Whether all agents are connected, and nothing that they have to tell has waited for long."""
        if self.count(LATE_SUMMARIES):
            return False
        status = self.tell("status")
        return not (status["away"] or status["events"] or status["late_summaries"])

    def missing_minutes(self, since_s):
        """Return how many summaries are missing from then until the last full minute, once agents have sent them."""
        first, end = math.ceil(since_s / 60) * 60, time.time() // 60 * 60
        assert first < end
        within = f"minute >= to_timestamp({first}) AND minute < to_timestamp({end})"
        stored = f"""(
            SELECT wan_link_id, minute FROM wan_linkminute WHERE is_summary UNION
            SELECT wan_link_id, hour + unnest(minutes) * interval '1 minute' FROM wan_minutepack) m WHERE {within}"""
        expected = 2 * self.size * round((end - first) / 60)
        with suppress(AssertionError):  # counting takes seconds of the portal's cores, so it comes last
            self.wait(self.is_current, "the summaries are stored")
            wait_until(lambda: self.count(stored) == expected, "all summaries", every_s=15)
        return expected - self.count(stored)

    def by_part(self, measure):
        """Sum a measure over the processes of each part of the portal, including PostgreSQL and Valkey."""
        sums = Counter(supervisor=measure(psutil.Process(self.portal.process.pid)))
        for part, pid in self.portal.instance()["pids"].items():
            for process in (
                (psutil.Process(pid), *psutil.Process(pid).children(recursive=True)) if pid else ()
            ):
                with suppress(psutil.Error):
                    sums[part] += measure(process)
        return sums

    def cpu_s(self):
        return self.by_part(lambda process: sum(process.cpu_times()[:4]))

    def memory_mb(self):
        return self.by_part(lambda process: process.memory_full_info().pss / 1e6)

    @contextmanager
    def limited_to(self, cores):
        """Give all processes of the portal together so much CPU time, with a control group of either version."""
        is_first = (CPU_GROUPS / "cpu/cpu.cfs_quota_us").exists()
        parent = CPU_GROUPS / "cpu" if is_first else CPU_GROUPS
        (group := parent / f"nfvfleet-{os.getpid()}").mkdir()
        try:
            (group / ("cpu.cfs_quota_us" if is_first else "cpu.max")).write_text(str(round(cores * 100_000)))
            supervisor = psutil.Process(self.portal.process.pid)
            for process in (supervisor, *supervisor.children(recursive=True)):
                with suppress(ProcessLookupError):
                    (group / "cgroup.procs").write_text(str(process.pid))
            yield
        finally:
            while members := (group / "cgroup.procs").read_text().split():
                for pid in members:
                    with suppress(ProcessLookupError):
                        (parent / "cgroup.procs").write_text(pid)
            group.rmdir()

    def stop_server(self):
        self.portal.stop()

    def start_server(self):
        self.portal.start("--no-lab", "--no-demo", "--port", str(urlsplit(self.portal.url).port))

    def add_server(self):
        """Start a second portal on the same PostgreSQL and Valkey; return its process and URL."""
        (state := self.folder / "second").mkdir()
        shutil.copy(self.portal.paths.secrets, state)
        own = {"NFV_STATE_DIR": str(state), "NFV_RUN_DIR": str(state / "run")}
        shared = {
            "DATABASE_URL": self.portal.instance()["database_url"],
            "VALKEY_URL": self.portal.paths.valkey_url,
        }
        second = self.stack.enter_context(
            WholePortal(state, environment=self.portal.environment | own | shared)
        )
        second.start("--no-lab", "--no-demo")
        return psutil.Process(second.process.pid), second.url

    def _spawn(self, *arguments, **options):
        process = subprocess.Popen(
            [sys.executable, *arguments],
            cwd=CHECKOUT,
            text=True,
            preexec_fn=tether(signal.SIGTERM),
            **options,
        )
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return process

    def page_s(self, path):
        began_s = time.monotonic()
        if (status := self.browser.request("GET", path)[0]) != 200:
            raise CheckError(f"{path}: {status}")
        return time.monotonic() - began_s

    @contextmanager
    def dashboards(self, count):
        """Keep overviews open as ``fetched_page.js`` does; yield the list of their response times."""
        took_s, done = [], threading.Event()

        def follow():
            with self.browser.live() as stream:
                stream.send(json.dumps({"subscribe": ["devices", "alarms"]}))
                while not done.is_set():
                    took_s.append(self.page_s("/"))
                    wait_s = max(0.5, 10 * took_s[-1])
                    due_s = time.monotonic() + max(5, wait_s)
                    with suppress(TimeoutError):
                        while (left_s := due_s - time.monotonic()) > 0:
                            if '"type":"event"' in stream.recv(left_s)[:20]:
                                due_s = min(due_s, time.monotonic() + wait_s)

        def browse(delay_s):
            while not done.wait(delay_s):
                with suppress(OSError, WebSocketException, CheckError):
                    follow()

        for number in range(count):
            threading.Thread(target=browse, args=[1 + number / 2], daemon=True).start()
        try:
            yield took_s
        finally:
            done.set()


@contextmanager
def fleet_bed(size, source=CHECKOUT):
    """Yield a portal with its branches; ``join`` connects them."""
    with ExitStack() as stack:
        bed = FleetBed(stack, size, source)
        bed.enter_branches()
        yield bed
