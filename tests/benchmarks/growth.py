"""Suite ``growth``: imports into a whole portal at two sizes.

Each size gets a new portal, which imports a branch table. Its export is then applied to a second, empty portal.
A third one gets a file of as many branches, with five networks and 20 zone rules each.
"""

import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil

from nfvportal.common.inputs.documents import write_document
from nfvportal.server.bench.rows import BenchOptions, Row
from tests import CHECKOUT
from tests.bed.client import Operator
from tests.bed.portal import MANAGE, WholePortal, portal_environment, whole_portal
from tests.benchmarks.fleet.suite import RELEASE
from tests.support.waiting import wait_until
from tests.unit.compatibility.history import release_extract
from tests.unit.wan.branches import HUB_COUNT, branch_table, lan_document

SIZES, SIZES_QUICK = (200, 2000), (30, 60)
IMPORT_GOAL_S = 180.0
# Ratios of the large size to the small one: of the time per branch, and of the time of a one-row import.
LINEAR_GOAL, CONSTANT_GOAL = 1.5, 1.5
PATIENCE_S = 900
TINY_CHAIN = {
    "name": "web",
    "rate_pps": 1000,
    "nfs": [{"name": each, "type": each} for each in ("monitor", "firewall")],
}
CAPTURE = CHECKOUT / "tests/system/package/split-2-subflows.pcap"
Figures = dict[str, tuple[float, str]]  # name -> value and unit


class Administrator(Operator):
    """Imports into one portal, and measures it."""

    WITHIN_S = PATIENCE_S

    def __init__(self, portal: WholePortal) -> None:
        super().__init__(portal.url, portal.password)
        self.portal = portal

    def csv_import(self, table: str, *lines: str) -> float:
        """Import CSV; return the seconds that its job ran."""
        job_id = self.start_job(f"{table}/import", {"csv": "\n".join(lines)})
        self.finish(job_id)
        job = self.get(f"jobs/{job_id}")
        return float(job["finished_at_s"] - job["started_at_s"])

    def branches_import(self, count: int) -> None:
        """Paste a branch table into the page, and wait for its job."""
        job_page = self.submit("/wan/sites/add/", table=branch_table(range(1, count + 1)))
        assert self.finish(Path(job_page).name)["created"] == count

    def settle(self) -> None:
        """Wait until all desired states are computed."""
        query = "SELECT 1 FROM inventory_devicemark LIMIT 1"
        wait_until(lambda: not self.portal.ask(query), "desired states", every_s=0.2, within_s=PATIENCE_S)
        assert not self.portal.ask("SELECT problem FROM inventory_desiredstate WHERE problem <> ''")

    def peak_mb(self, name: str) -> float:
        """Return the highest peak resident memory among the processes of one part of the portal."""
        parent, peaks_kb = psutil.Process(self.portal.instance()["pids"][name]), []
        for process in (parent, *parent.children(recursive=True)):
            with suppress(OSError, IndexError):  # it has just ended
                status = Path(f"/proc/{process.pid}/status").read_text()
                peaks_kb.append(int(status.partition("VmHWM:")[2].split()[0]))
        return max(peaks_kb) * 1024 / 1e6


@contextmanager
def administrator(source: Path = CHECKOUT) -> Iterator[Administrator]:
    """Start an empty portal."""
    with whole_portal("--no-lab", "--no-demo", source=source) as portal:
        yield Administrator(portal)


def _timed(action: Callable[[], object], repetitions: int = 1) -> tuple[float, str]:
    """Return the median duration."""
    took_s = []
    for _ in range(repetitions):
        began_s = time.monotonic()
        action()
        took_s.append(time.monotonic() - began_s)
    return statistics.median(took_s), "s"


def hubs_add(admin: Administrator) -> None:
    """Add the headquarters that ``branch_table`` refers to."""
    hubs = [f"hq{number}" for number in range(HUB_COUNT)]
    admin.csv_import("inventory/sites", "name", *hubs)
    admin.csv_import(
        "inventory/devices", "name,site,kind,roles", *(f"{hub}-gw,{hub},gateway,wan.gateway" for hub in hubs)
    )
    ends = (f"{hub}-gw,wan0,192.0.2.{number}/24" for number, hub in enumerate(hubs, 1))
    admin.csv_import("inventory/interfaces", "device,name,addresses", *ends)


def _one_row_s(admin: Administrator) -> float:
    """Return the median duration of a job that changes one link."""
    took_s = []
    for rate in range(1, 8):
        took_s.append(admin.csv_import("inventory/links", "name,capacity_bps", f"b1-eth1,{rate}M"))
        admin.settle()
    return statistics.median(took_s)


def _by_table(count: int, export: Path) -> Figures:
    with administrator() as admin:
        hubs_add(admin)
        figures = {
            "table_import": _timed(partial(admin.branches_import, count)),
            "desired_states": _timed(admin.settle),
        }
        assert admin.portal.ask("SELECT count(*) FROM inventory_desiredstate") == [(count + HUB_COUNT,)]
        figures["hub_spec"] = (
            admin.portal.ask("SELECT max(size_bytes) FROM inventory_desiredstate")[0][0] / 1e3,
            "kB",
        )
        figures["enrolment_commands"] = _timed(
            partial(admin.post, "/api/v1/inventory/devices/enrolment-commands/", {})
        )
        figures["one_row_import"] = _one_row_s(admin), "s"
        admin.portal.manage("check")  # loads Django, which the commands' times leave out
        figures["config_export"] = _timed(lambda: export.write_text(admin.portal.manage("config", "export")))
        for name in ("worker-control", "worker-jobs"):
            figures[f"memory_{name}"] = admin.peak_mb(name), "MB"
        figures["database"] = (
            admin.portal.ask("SELECT pg_database_size(current_database())")[0][0] / 1e6,
            "MB",
        )
    return figures


def _by_config(name: str, count: int, export: Path, *, lacks_hubs: bool = False) -> Figures:
    with administrator() as admin:
        if lacks_hubs:
            hubs_add(admin)
        admin.portal.manage("check")
        apply = partial(admin.portal.manage, "config", "apply", str(export), timeout_s=PATIENCE_S)
        figures = {name: _timed(apply)}
        assert admin.portal.ask("SELECT count(*) FROM wan_sitepair") == [(count,)]
        admin.settle()
        figures[f"{name}_unchanged"] = _timed(apply)
    return figures


def sizes_rows(options: BenchOptions) -> list[Row]:
    """Return every measurement at both sizes, and how imports scale."""
    small, large = sizes = SIZES_QUICK if options.quick else SIZES
    measured: dict[int, Figures] = {}
    with TemporaryDirectory(prefix="nfvgrowth-") as folder:
        for count in sizes:
            export = Path(folder) / f"{count}.yml"
            measured[count] = _by_table(count, export) | _by_config("config_apply", count, export)
            export.write_text(write_document(lan_document(range(1, count + 1))))
            measured[count] |= _by_config("lan_apply", count, export, lacks_hubs=True)
    goals = {"table_import": IMPORT_GOAL_S, "config_apply": IMPORT_GOAL_S, "lan_apply": IMPORT_GOAL_S}
    detail = {"quick": options.quick}
    rows = [
        Row(f"{name}_{count}", *measured[count][name], goals.get(name), detail=detail)
        for name in measured[small]
        for count in sizes
    ]
    ratios = {
        name: measured[large][name][0] / measured[small][name][0] for name in (*goals, "one_row_import")
    }
    for name in goals:
        rows.append(
            Row(f"{name}_per_branch_ratio", ratios[name] * small / large, "ratio", LINEAR_GOAL, detail=detail)
        )
    return [
        *rows,
        Row("one_row_import_ratio", ratios["one_row_import"], "ratio", CONSTANT_GOAL, detail=detail),
    ]


def _import_s(source: Path, count: int) -> float:
    with administrator(source) as admin:
        hubs_add(admin)
        return _timed(partial(admin.branches_import, count))[0]


def _command_s(source: Path, environment: dict[str, str], *arguments: object, repetitions: int = 1) -> float:
    """Time a command, after a run that fills the caches of bytecode and kernels if it is repeated."""
    command = [*MANAGE, *map(str, arguments)]
    run = partial(subprocess.run, command, cwd=source, env=environment, stdout=subprocess.DEVNULL, check=True)
    if repetitions > 1:
        run()
    return _timed(run, repetitions)[0]


def _apply_s(source: Path, count: int, file: Path) -> float:
    file.write_text(write_document(lan_document(range(1, count + 1))))
    with administrator(source) as admin:
        hubs_add(admin)
        return _command_s(source, admin.portal.environment, "config", "apply", file)


def release_rows(options: BenchOptions) -> list[Row]:
    """Return our share of the last release's times. It applies only the small file, so those times are per branch."""
    small, large = SIZES_QUICK if options.quick else SIZES
    with TemporaryDirectory(prefix="nfvrelease-") as folder:
        release, file = Path(folder), Path(folder) / "input.yml"
        release_extract(RELEASE, release)
        sources, environment = (CHECKOUT, release), portal_environment(NFV_STATE_DIR=f"{folder}/state")
        file.write_text(write_document(TINY_CHAIN))
        rows = [
            _share(name, 0.5, *(_command_s(each, environment, *command, repetitions=7) for each in sources))
            for name, command in {
                "plan": ("chain", "plan", file),
                "associate": ("associate", CAPTURE),
            }.items()
        ]
        theirs_s = _apply_s(release, small, file) / small
        rows.append(_share("lan_apply", 0.1, _apply_s(CHECKOUT, large, file) / large, theirs_s))
        return [*rows, _share("table_import", 0.1, *(_import_s(each, large) for each in sources))]


def _share(name: str, goal: float, ours_s: float, theirs_s: float) -> Row:
    return Row(f"{name}_against_release", ours_s / theirs_s, "ratio", goal, detail={"s": [ours_s, theirs_s]})


PARTS = {"sizes": sizes_rows, "release": release_rows}
