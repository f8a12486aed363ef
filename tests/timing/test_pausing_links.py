"""Two real gateways that know their fibre and DSL to pause for seconds: from their counters to the kernel's map."""

import re
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from apps.wan.pairs.engine.detector import CRAWL_S, FAILURE_S
from apps.wan.pairs.engine.silence_habit import SilenceHabit
from tests.device.wan.agent.branch import GATEWAYS, Branch, running_branch
from tests.support.waiting import wait_until

# A gateway does not count a stall of the machine as a link's pause, so these pauses need an idle machine.

# No busy machine makes the steady link pause for so many probes.
MULTIPLIER = 25
TRAFFIC = [sys.executable, "-m", "nfvportal.lab.traffic"]
FLOW = ["--protocol", "tcp", "--address", "10.2.0.10", "--port", "5001", "--seconds", "600"]


@pytest.fixture(scope="module")
def whole_branch() -> Iterator[Branch]:
    habit = SilenceHabit(0.01, 0.01 * MULTIPLIER, time.monotonic() - 600)
    for pause_cs in range(30, 250):
        habit.add(pause_cs / 100)
    assert habit.patience(time.monotonic()).lost_s > 2
    with running_branch(MULTIPLIER, {"fiber": habit, "dsl": habit}) as branch:
        yield branch


def test_a_steady_link_takes_in_what_leaves_although_a_faster_one_works(branch: Branch) -> None:
    branch.lab.fault("fiber", "blackhole")
    branch.wait_both(lambda journal: journal.links_and_map()[0]["fiber"] == "pausing", "the fibre pauses")
    branch.mend()
    branch.lab.fault("dsl", "blackhole")
    wait_until(lambda: "dsl" not in {branch.link_of(2, name) for name in GATEWAYS}, "its subnet has left")
    assert [branch.link_of(2, name) for name in GATEWAYS] == ["lte", "lte"]


def test_subflows_use_the_link_that_whole_connections_keep_off(branch: Branch) -> None:
    branch.lab.fault("fiber", "flap", 0.4)
    for name in GATEWAYS:
        wait_until(lambda name=name: "fiber" in {branch.link_of(at, name) for at in (2, 3)}, "they have come")  # type: ignore[misc]


def received_bytes(branch: Branch) -> int:
    return sum(map(int, re.findall(r"bytes_received:(\d+)", branch.output("hq-server", "ss -tin"))))


@contextmanager
def running(branch: Branch, node: str, *argv: str) -> Iterator[None]:
    """Run a command in a node until the body ends."""
    with TemporaryDirectory(dir=branch.lab.socket_path.parent) as folder, ThreadPoolExecutor(1) as pool:
        pid_file = Path(folder, "pid")
        pid_file.touch()
        pool.submit(
            branch.lab.exec, node, ["sh", "-c", 'echo $$ > "$0"; exec "$@"', str(pid_file), *argv], 600.0
        )
        pid = wait_until(pid_file.read_text, "the command has started").strip()
        try:
            yield
        finally:
            branch.lab.exec(node, ["kill", pid])


@contextmanager
def transfer(branch: Branch) -> Iterator[None]:
    """Send from the virtual subnet at home on DSL while the body runs."""
    wait_until(lambda: {branch.link_of(2, name) for name in GATEWAYS} == {"dsl"}, "the subnet is at home")
    with ExitStack() as stack:
        stack.enter_context(running(branch, "hq-server", *TRAFFIC, "receive", *FLOW))
        wait_until(lambda: ":5001" in branch.output("hq-server", "ss -tln"), "the receiver listens")
        stack.enter_context(
            running(branch, "branch-host", *TRAFFIC, "send", *FLOW, "--local-address", "10.1.2.10")
        )
        wait_until(
            lambda: received_bytes(branch) > 7_000_000, "the gateways have had time to see the transfer"
        )
        yield


def test_acknowledgements_leave_a_silent_link_at_once_while_copies_carry_its_bulk_data(
    branch: Branch,
) -> None:
    with transfer(branch):
        branch.lab.fault("dsl", "blackhole")
        wait_until(lambda: branch.link_of(2, "gw-b") != "dsl", "acknowledgements have left")
        before = received_bytes(branch)
        wait_until(lambda: received_bytes(branch) > before + 100_000, "data arrives all the same")
        assert branch.link_of(2) == "dsl"
        branch.wait_both(lambda journal: journal.news("wan.link_failed"), "the link is called down")
    sender, receiver = (branch.journals[name].news("wan.link_failed")[0] for name in GATEWAYS)
    assert [[move["index"] for move in told["moves"]] for told in (sender, receiver)] == [[2], [2]]
    assert sender["action_ms"] > 1500 > receiver["action_ms"]
    assert branch.link_of(2) != "dsl"


def test_acknowledgements_stay_on_a_link_that_pauses_again_just_after_a_long_pause(branch: Branch) -> None:
    with transfer(branch):
        branch.lab.fault("dsl", "blackhole")
        wait_until(lambda: branch.link_of(2, "gw-b") != "dsl", "acknowledgements have left")
        time.sleep(FAILURE_S)
        # The gateway counts from the link's return, so any delay of this test after that must count as waiting.
        away_s = time.monotonic()
        branch.lab.clear("dsl")
        wait_until(lambda: branch.link_of(2, "gw-b") == "dsl", "they are back")
        branch.lab.fault("dsl", "blackhole")
        wait_until(lambda: branch.link_of(2, "gw-b") != "dsl", "they have left after all")
        waited_s = time.monotonic() - away_s
        branch.lab.clear("dsl")
    assert waited_s > CRAWL_S * 0.9
