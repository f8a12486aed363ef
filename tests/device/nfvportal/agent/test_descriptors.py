"""Waiting for descriptors of any number."""

import os
import resource
import signal

from nfvportal.datapath.linux.descriptors import readable
from tests import CHECKOUT
from tests.device.in_namespace import in_namespace


@in_namespace
def test_a_high_descriptor_is_waited_for_also_across_a_signal() -> None:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    (silent, _), (reader, writer) = os.pipe(), os.pipe()
    high = os.dup2(reader, 2000)
    assert readable([silent, high], 0.0001) == readable([high], -1) == []
    signal.signal(signal.SIGALRM, lambda *_: os.write(writer, b"1"))
    signal.setitimer(signal.ITIMER_REAL, 0.01)
    assert readable([silent, high], 100) == readable([high]) == [high]


def test_no_code_of_the_agent_uses_select() -> None:
    folders = [
        *CHECKOUT.glob("apps/*/agent"),
        *(CHECKOUT / "nfvportal" / name for name in ("agent", "datapath", "sdk")),
    ]
    files = (file for folder in folders for file in folder.rglob("*.py"))
    assert [file for file in files if "select.select(" in file.read_text()] == []
