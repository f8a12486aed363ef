"""A healthy cluster on a saturated machine is never relayed."""

import os
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.specs import probe_port
from tests.device.cluster.agent.relay_states import reported_detours, states
from tests.device.cluster.etcd_bed import etcd_bed
from tests.external.controllers.beds import needs_controllers

pytestmark = [needs_controllers, pytest.mark.django_db, pytest.mark.timeout(1200)]
HALF_S = 300
SPIN = f"import time\nend = time.monotonic() + {2 * HALF_S}\nwhile time.monotonic() < end: pass"


def test_ten_busy_minutes_start_no_relay():
    with etcd_bed(3) as bed, ExitStack() as stack:
        bed.register(automatic=[RepairKind.RELAY])
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        for _ in range(2 * len(os.sched_getaffinity(0))):
            stack.callback(stack.enter_context(subprocess.Popen([sys.executable, "-c", SPIN])).kill)
        for _ in range(2):
            until_s = time.monotonic() + HALF_S
            while time.monotonic() < until_s:
                assert bed.step().relays == []
                time.sleep(1)
            bed.rule(f"udp dport {probe_port(bed.cluster)} drop")
        assert sum((host.folder / "samples").read_text().count("\n") for host in bed.hosts.values()) > HALF_S
        assert reported_detours(bed) == []
