"""Fixtures for all tests. The servers start earlier, in ``tests/support/services.py``."""

import gc
import os
import re
from collections.abc import Generator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from django.contrib.auth.hashers import PBKDF2PasswordHasher
from django.test import TransactionTestCase
from hypothesis import settings
from pytest_django import DjangoDbBlocker
from xdist.scheduler import LoadScopeScheduling

from nfvportal.bench.steal import has_host, processors_awake
from tests.support.tables import empty_patiently, tables_note
from tests.support.whole_portal import RUNNING

# How long an example takes says more about the machine than about the code: no stopwatch in tests.
settings.register_profile("search", deadline=None)
# The same examples every time, so few: what fails then comes from a change. `make check` looks for new ones.
settings.register_profile("suite", deadline=None, derandomize=True, max_examples=34)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "suite"))
if settings().derandomize:
    # Hypothesis mixes in constants of whatever modules of ours a process has imported so far. That depends on which
    # tests it was handed before, and no setting turns it off.
    pytest.MonkeyPatch().setattr(
        "hypothesis.internal.conjecture.providers.is_local_module_file", lambda _: False
    )

# Whole portals whose traffic is timed, gateways that 30 ms without a processor would make fail over (an ordinary user's
# have no priority), flows over the loopback, two portals at once: beside them only what gives way at once.
ALONE = (
    "tests/chains/live/",
    "tests/crash/",
    "tests/lab/traffic/test_program.py",
    "tests/lab/traffic/test_role.py",
    "tests/lab/traffic/test_streams.py",
    "tests/lab/traffic/test_voice.py",
    "tests/mptcp/test_in_lab.py",
    "tests/sites/",
    "tests/wan/agent/test_failover_in_lab.py",
)
# Browsers, devices and servers: they need their turn soon, but no stopwatch. All else waits as long as it must.
BUSY = re.compile(
    r"tests/(browser|lab|supervise)/|tests/cluster/(?!engine/)|/agent/|/notices/"
    r"|/test_(celery|collectors|real_traffic|live_association)\.py|/live/test_stream\.py"
)
# Among those, what only computes.
COMPUTING = (
    "tests/chains/agent/fast/test_functions.py",
    "tests/nfvportal/notices/test_editing.py",
    "tests/nfvportal/notices/test_notices.py",
)
PARTS = ("machine", "busy", "patient")
# One portal serves all others of these, and one with the lab those in its folder.
BROWSER = "tests/browser/"
# What takes longest, and what is timed and needs no compiled loops, which are made meanwhile.
FIRST = (BROWSER, "tests/supervise/test_production.py", "tests/crash/", "tests/sites/")


def part_of(file: str) -> str:
    """Return the part of ``make test`` that runs a file."""
    if file.startswith(ALONE):
        return "machine"
    return "busy" if BUSY.search(file) and file not in COMPUTING else "patient"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Import nothing that belongs to another part: that alone takes seconds."""
    part = config.getoption("markexpr")
    if part not in PARTS or not re.fullmatch(r"test_.*\.py", collection_path.name):
        return None
    return True if part_of(collection_path.relative_to(config.rootpath).as_posix()) != part else None


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark each test with its part of ``make test``; those of ``FIRST`` come first."""
    for item in items:
        item.add_marker(getattr(pytest.mark, part_of(item.nodeid.partition("::")[0])))
    items.sort(key=lambda item: (not item.nodeid.startswith(FIRST), item.get_closest_marker("lab") is None))


def pytest_collection_finish() -> None:
    """Spare the garbage collector all that is loaded by now: it took a twentieth of the tests' time."""
    gc.freeze()


# A real hash takes most of a second. Whole portals, which are other processes, keep theirs.
PBKDF2PasswordHasher.iterations = 100
TransactionTestCase._fixture_teardown = empty_patiently  # type: ignore[method-assign]


@pytest.fixture(scope="session")
def django_db_setup(django_db_setup: None, django_db_blocker: DjangoDbBlocker) -> None:
    """The test database, with a note of what is in it."""
    with django_db_blocker.unblock():
        tables_note()


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Keep virtual processors awake for the timed tests: a busy host wakes them so late that healthy links pause."""
    is_timed = any(item.get_closest_marker("machine") for item in session.items)
    with processors_awake() if is_timed and has_host() else nullcontext():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add what a whole portal logged to the report of a test that failed beside it."""
    report = yield
    if report.failed:
        report.sections += [(f"logs of {portal.url}", portal.last_words()) for portal in RUNNING]
    return report


# Files that use no database, or whose tests share what takes long to make. Others keep their order: those that empty
# the database come last.
WHOLE_FILES = re.compile(
    r"tests/architecture/.*|.*/management/.*|tests/lab/.*|.*_in_lab\.py|.*/test_real_traffic\.py|.*/engine/.*|tests/supervise/test_(up|production)\.py"
)


class PortalScheduling(LoadScopeScheduling):  # type: ignore[misc]  # xdist has no types
    """Hands out all tests of the browser's portal as one, those of a lab by file, and others one by one, in order."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        if file.startswith(BROWSER):
            return file.rpartition("/")[0]
        return file if WHOLE_FILES.fullmatch(file) else nodeid


def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> PortalScheduling | None:
    """Answer ``--dist loadscope``."""
    return PortalScheduling(config, log) if config.getvalue("dist") == "loadscope" else None
