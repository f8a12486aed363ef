"""The buffer of a packet capture, on a real kernel."""

import json
import os
import socket
import sys
from pathlib import Path
from unittest import mock

import pytest

from apps.wan.diagnostics.agent.tools import capture
from tests.device.in_namespace import in_namespace


@pytest.mark.skipif(os.geteuid() != 0, reason="only root may exceed net.core.rmem_max")
@in_namespace
def test_the_systems_limit_does_not_cap_the_buffer():
    wanted = int(Path("/proc/sys/net/core/rmem_max").read_text()) + 4096
    sizes = []

    def measure(opened, _asked):
        sizes.append(opened.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF))
        return {}, b""

    sys.argv[1:] = [json.dumps({"interface": "lo"})]
    with mock.patch.multiple(capture, capture=measure, MAX_CAPTURE_BYTES=wanted):
        capture.main()
    assert sizes == [2 * wanted], "the kernel doubles it for its own overhead"
