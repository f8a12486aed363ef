"""Fixtures for all tests. The servers start earlier, in ``tests/support/services.py``."""

import gc
from collections.abc import Generator
from contextlib import nullcontext

import pytest
from django.contrib.auth.hashers import PBKDF2PasswordHasher
from django.test import TransactionTestCase
from hypothesis import settings
from pytest_django import DjangoDbBlocker

from nfvportal.lab.launch import LabForbidden
from nfvportal.server.bench.steal import has_host, processors_awake
from tests.bed.portal import RUNNING
from tests.support.examples import PROFILE, examples
from tests.support.scheduling import part_of
from tests.support.tables import empty_patiently, tables_note

# No deadlines: how long an example takes depends on the machine. `make test-long` searches with new random examples.
settings.register_profile("search", deadline=None)
# The same examples on every run, so a failure comes from a change.
settings.register_profile("suite", deadline=None, derandomize=True, max_examples=examples(100))
settings.register_profile("quick", settings.get_profile("suite"))
settings.load_profile(PROFILE)
if settings().derandomize:
    # Hypothesis mixes in constants of whatever modules of ours a process has imported so far. That depends on which
    # tests it was handed before, and no setting turns it off.
    pytest.MonkeyPatch().setattr(
        "hypothesis.internal.conjecture.providers.is_local_module_file", lambda _: False
    )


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
    is_timed = any(part_of(item) in ("timing", "demo") for item in session.items)
    with processors_awake() if is_timed and has_host() else nullcontext():
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Generator[None, None, None]:
    """Skip a test whose bed or lab this machine does not allow."""
    try:
        return (yield)
    except LabForbidden as error:
        pytest.skip(str(error))


pytest_runtest_call = pytest_runtest_setup


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add what a whole portal logged to the report of a test that failed beside it."""
    report = yield
    if report.failed:
        report.sections += [(f"logs of {portal.url}", portal.log_ends()) for portal in RUNNING]
    return report
