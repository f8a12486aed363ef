"""One portal on two servers for all tests of this folder."""

import contextlib
import os
import tempfile
from pathlib import Path

import pytest

from apps.mptcp import engine
from nfvportal.lab.isolation import probe_isolation
from nfvportal.plane.jit.builds import is_ready
from tests.support.rack import loops_ensure
from tests.support.receivers import Listener
from tests.support.waiting import wait_until
from tests.system.two_servers.network import Processes, private_network
from tests.system.two_servers.servers import TwoServers


@pytest.fixture(scope="package")
def two_servers():
    if os.geteuid() != 0 or probe_isolation():
        pytest.skip("needs root, and permission to create namespaces")
    loops_ensure()
    wait_until(
        lambda: is_ready(engine.KERNEL_SET), "the capture decoders are compiled", every_s=1, within_s=900
    )
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="nfvtwo-")))
        folder.chmod(0o755)  # PostgreSQL under its own user must reach its data below
        stack.enter_context(private_network())
        listener = Listener()
        stack.callback(listener.end)
        portal = TwoServers(stack.enter_context(Processes(folder)), listener)
        try:
            portal.start()
        except Exception as error:
            error.add_note(portal.logs())
            raise
        yield portal


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Add the logs to the report of a failed test."""
    report = yield
    if report.failed and (portal := item.funcargs.get("two_servers")):
        report.sections.append(("logs of the servers and agents", portal.logs()))
    return report
