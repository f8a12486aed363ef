"""A loop that polls stays awake between frames, but not where others want the processors."""

import os
import resource
import select
import subprocess
import sys
from collections.abc import Callable, Iterator

import pytest

from nfvportal.datapath.plane.waiting import Waiter, wait
from tests.support.waiting import wait_until

Pause = Callable[[bool], bool]


@pytest.fixture
def has_slept() -> Iterator[Pause]:
    """What lets a loop, polling or not, take one frame and wait 3 ms for another; returns whether it slept."""
    with select.epoll() as epoll, open(os.eventfd(0), "r+b", buffering=0) as bell:  # noqa: PTH123
        epoll.register(bell, select.EPOLLIN)
        waiter = Waiter(epoll.fileno())

        def pause(is_polling: bool) -> bool:
            waiter.poll(is_polling)
            os.eventfd_write(bell.fileno(), 1)
            waiter.allow(60)
            assert wait(waiter.address) == 1
            os.eventfd_read(bell.fileno())
            before = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
            waiter.allow(0.003)
            assert wait(waiter.address) == 0
            return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw > before

        yield pause


def test_only_a_loop_that_polls_stays_awake(has_slept: Pause, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 1000)  # other tests keep the real ones busy
    wait_until(lambda: all(has_slept(False) for _ in range(3)), "it sleeps")
    wait_until(lambda: not any(has_slept(True) for _ in range(3)), "it stays awake")


def test_a_loop_that_polls_sleeps_where_others_want_all_processors(
    has_slept: Pause, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 1)
    with subprocess.Popen([sys.executable, "-c", "for _ in range(10**10): pass"]) as other:
        try:
            wait_until(lambda: all(has_slept(True) for _ in range(3)), "it sleeps")
        finally:
            other.kill()


def test_a_wait_in_which_nothing_came_counts_as_a_pause(has_slept, monkeypatch):
    """Otherwise the loop takes sparse frames for a burst, and sleeps to let more of them gather."""
    monkeypatch.setattr(os, "cpu_count", lambda: 1000)
    wait_until(lambda: not any(has_slept(True) for _ in range(12)), "it stays awake")
