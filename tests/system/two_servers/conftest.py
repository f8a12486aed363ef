"""One portal on two servers for all tests of this folder."""

import contextlib

import pytest

from apps.mptcp import engine
from nfvportal.datapath.plane.jit.builds import is_ready
from tests.bed.network import add_management, private_namespaces
from tests.bed.portal import portal_folder
from tests.bed.processes import Processes
from tests.bed.rack import loops_ensure
from tests.support.receivers import Listener
from tests.support.waiting import wait_until
from tests.system.two_servers.servers import TwoServers


@pytest.fixture(scope="package")
def two_servers():
    loops_ensure()
    wait_until(
        lambda: is_ready(engine.KERNEL_SET), "the capture decoders are compiled", every_s=1, within_s=900
    )
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(portal_folder())
        stack.enter_context(private_namespaces())
        add_management()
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
