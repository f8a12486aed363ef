"""A process is killed during each step of a slice's life. Afterwards every device has the slice, or none has."""

import os
import signal
from itertools import count

import pytest
from django.db import connection

from apps.chains.models import ManagedChain
from apps.slices.models import Slice
from apps.slices.services.lifecycle import slice_delete, slice_save, slices_lock
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.support.examples import repetitions
from tests.support.interfaces import query
from tests.unit.chains.mock_agents import Agents
from tests.unit.slices.network import MONITOR, advance, booked, create
from tests.unit.wan.reservations import confirm_reservations

pytestmark = [pytest.mark.slow, pytest.mark.django_db(transaction=True)]
# `make test-long` kills after every write.
STRIDE = repetitions(4, long=1)
NOTHING = ([], [], [False, False])


def whole(mbps):
    return [("fiber", mbps)], [("fiber", mbps)], [True, True]


def desired():
    devices_reconcile()
    paths = [bool(state.spec["paths"]) for state in DesiredState.objects.filter(device__name="box")]
    return booked("gw-a"), booked("gw-b"), paths


def stored():
    reservations = [(each["revision"], each["status"]) for each in query("wan.reservations")["reservations"]]
    return (
        list(Slice.objects.values()),
        list(ManagedChain.objects.values()),
        Job.objects.count(),
        reservations,
    )


def run_and_die(step, write_count):
    """Kill this process after some writes, or else right after the commit, before any message is sent."""
    writes, commit = count(1), connection.commit

    def execute(run, sql, *arguments):
        result = run(sql, *arguments)
        if sql.lstrip().startswith(("INSERT", "UPDATE", "DELETE")) and next(writes) == write_count:
            os.kill(os.getpid(), signal.SIGKILL)
        return result

    try:
        connection.commit = lambda: (commit(), os._exit(0))
        with connection.execute_wrapper(execute):
            step()
    finally:
        os._exit(1)


def killed_throughout(step, rejecting_role=""):
    """Repeat a step until it gets as far as its commit, run the jobs that it left, and return the desired states."""
    before = stored(), desired()
    for write_count in range(1, 200, STRIDE):
        connection.close()
        if (pid := os.fork()) == 0:
            run_and_die(step, write_count)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        slices_lock()  # waits until the database has noticed
        if code != -signal.SIGKILL:
            break
        assert (stored(), desired()) == before, write_count
    assert (code, write_count > 1) == (0, True)
    with Agents() as agents:
        agents.refuses = rejecting_role
        for job in Job.objects.filter(finished_at=None):
            run_job(str(job.pk))
    return desired()


def test_creating_changing_rolling_back_and_deleting(box):
    assert killed_throughout(lambda: create(functions=MONITOR)) == whole(10)
    confirm_reservations()
    assert killed_throughout(advance) == whole(10)
    row = Slice.objects.get(state="active")
    assert killed_throughout(lambda: slice_save(row, {"guaranteed_bps": "20M"}, None)) == whole(20)
    confirm_reservations(problem="has no HTB")
    assert killed_throughout(advance) == whole(10)
    assert killed_throughout(lambda: slice_delete(row, None)) == NOTHING
    assert not ManagedChain.objects.exists()


@pytest.mark.long
def test_a_chain_that_fails_takes_the_reservations_with_it(box):
    killed_throughout(lambda: create(functions=MONITOR), rejecting_role="chains.server")
    assert killed_throughout(advance) == NOTHING
    assert "no room" in Slice.objects.get(state="failed").problem


@pytest.mark.long
def test_opening_and_closing_a_window(box):
    create(functions=MONITOR, window={"starts_at": "2099-01-01"})
    for window, expected in (({}, whole(10)), ({"ends_at": "2001-01-01"}, NOTHING)):
        Slice.objects.update(window=window, due_s=0)
        assert killed_throughout(advance) == expected
