"""Which test file runs in which part of ``make test``, in ``make quick``, and together with which others.

``tests/run.sh`` runs the parts and ``tests/conftest.py`` turns these tables into pytest marks.
"""

import re

PARTS = ("machine", "busy", "patient")
QUICK = "quick"

# "machine": timed traffic, or a portal with a lab or a fleet of agents. Such a portal uses CPU time for as long as it
# runs, so sharing the cores with other tests multiplies its cost. These run one at a time.
MACHINE = (
    "tests/browser/in_lab/",
    "tests/chains/live/",
    "tests/crash/",
    "tests/demo/",
    "tests/internet/",
    "tests/lab/traffic/test_program.py",
    "tests/lab/traffic/test_role.py",
    "tests/lab/traffic/test_streams.py",
    "tests/lab/traffic/test_voice.py",
    "tests/mptcp/test_in_lab.py",
    "tests/package/",
    "tests/sites/",
    "tests/slices/test_in_lab.py",
    "tests/supervise/test_production.py",
    "tests/wan/agent/test_failover_in_lab.py",
    "tests/wan/agent/test_reservations_in_lab.py",
)
# "busy": browsers, agents, portals and child processes. The product's own timeouts apply to them, so they must not
# wait long for the CPU. Everything else is "patient" and runs at the lowest priority.
BUSY = re.compile(
    r"tests/(browser|lab|supervise)/|tests/cluster/(?!engine/)|/agent/|/notices/"
    r"|tests/plugins/test_portal|tests/compatibility/(stored/|(.*/)?test_.*agent)"
    r"|/test_(celery|collectors|enrolment|real_traffic|live_association|workers)\.py|/live/test_stream\.py"
    r"|/southbound/test_agent_|/lib/test_commands\.py"
)
# Files that match BUSY but start nothing that has a timeout.
COMPUTING = (
    "tests/chains/agent/fast/test_functions.py",
    "tests/nfvportal/notices/test_notices.py",
)
# Patient folders, files and tests that are too slow for `make quick`; the mark "slow" has the same effect.
NOT_QUICK = (
    "tests/architecture/test_project.py::test_production_profile",
    "tests/chains/agent/",
    "tests/chains/engine/test_placement_emulator.py",
    "tests/chains/test_alarms.py",
    "tests/chains/test_deployments.py::test_job_carries",
    "tests/chains/test_drift.py",
    "tests/chains/test_placements.py",
    "tests/cluster/engine/raft/test_every_order.py",
    "tests/cluster/engine/routes/test_backbones.py",
    "tests/cluster/engine/routes/test_planner.py::test_every_small_network",
    "tests/mptcp/engine/test_names.py",
    "tests/mptcp/engine/test_tshark.py",
    "tests/mptcp/engine/test_usual_frames.py",
    "tests/mptcp/engine/test_warming.py",
    "tests/mptcp/test_webhooks.py",
    "tests/nfvportal/health/test_prometheus.py",
    "tests/nfvportal/inventory/test_admin.py",
    "tests/nfvportal/inventory/test_every_role.py",
    "tests/nfvportal/notices/",
    "tests/nfvportal/plane/",
    "tests/nfvportal/test_admin_audit.py",
    "tests/nfvportal/test_bodies.py",
    "tests/nfvportal/test_live_permissions.py",
    "tests/nfvportal/test_permissions.py::test_ended_tokens",
    "tests/nfvportal/test_permissions.py::test_people_limited",
    "tests/nfvportal/test_permissions.py::test_sessions",
    "tests/nfvportal/test_permissions.py::test_tokens",
    "tests/wan/test_alarms.py::test_link_that_flaps",
    "tests/wan/test_failovers.py::test_tasks_in_any_order",
    "tests/wan/test_failovers.py::test_two_gateways_reports",
    "tests/wan/test_live.py",
)

# One portal serves all tests of a folder here.
BROWSER = "tests/browser/"
# The longest tests, and timed tests that can run while the JIT kernels still compile.
FIRST = (
    BROWSER,
    "tests/crash/",
    "tests/internet/",
    "tests/sites/",
    "tests/supervise/test_production.py",
)
# Files whose tests share an expensive fixture, or use no database. Other tests keep pytest-django's order, in which
# those that empty the database come last.
WHOLE_FILES = re.compile(
    r"tests/(architecture|compatibility|demo|lab|package|plugins)/|/(engine|management)/|_in_lab\.py"
    r"|/test_(enforcer|ovsdb|pausing_links|production|prometheus|real_traffic|store_client|tcp_proxy|up)\.py"
)


def part_of(file: str) -> str:
    """Return the part of ``make test`` that runs a file."""
    if file.startswith(MACHINE):
        return "machine"
    return "busy" if BUSY.search(file) and file not in COMPUTING else "patient"


def marks_of(name: str) -> set[str]:
    """Return the marks of a file or test id: its part of ``make test``, and ``quick`` if ``make quick`` runs it."""
    part = part_of(name.partition("::")[0])
    return {part, QUICK} if part == "patient" and not name.startswith(NOT_QUICK) else {part}


def scope_of(test_id: str) -> str:
    """Return the name of the group that one worker runs as a whole."""
    file = test_id.partition("::")[0]
    if file.startswith(BROWSER):
        return file.rpartition("/")[0]
    return file if WHOLE_FILES.search(file) else test_id
