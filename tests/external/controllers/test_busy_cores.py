"""A healthy cluster on a saturated machine is never relayed."""

import os
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.specs import probe_port
from tests.bed.faults import dropped
from tests.bed.members import ROLE
from tests.bed.network import HERE
from tests.device.cluster.agent.relay_states import reported_detours, states
from tests.device.cluster.monitoring import monitored
from tests.external.controllers.beds import needs_controllers

pytestmark = [needs_controllers, pytest.mark.django_db, pytest.mark.timeout(1200)]
HALF_S = 300
SPIN = f"import time\nend = time.monotonic() + {2 * HALF_S}\nwhile time.monotonic() < end: pass"


def assert_stays_direct(bed):
    until_s = time.monotonic() + HALF_S
    while time.monotonic() < until_s:
        assert bed.step().relays == []
        time.sleep(1)


def test_ten_busy_minutes_start_no_relay():
    with monitored(3) as bed, ExitStack() as stack:
        bed.register(automatic=[RepairKind.RELAY])
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        for _ in range(2 * len(os.sched_getaffinity(0))):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", SPIN])).kill)
        assert_stays_direct(bed)
        with dropped(HERE, "inet", "forward", f"udp dport {probe_port(bed.cluster)}"):
            assert_stays_direct(bed)
        assert sum(len(agent.batches(ROLE)) for agent in bed.agents.values()) > HALF_S
        assert reported_detours(bed) == []
