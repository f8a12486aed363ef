"""One whole portal whose lab is the data centre, for all tests of chains that carry packets."""

from collections.abc import Iterator

import pytest

from nfvportal.lab.client import LabClient
from tests.bed.portal import WholePortal, whole_portal
from tests.support.chain_operator import ChainOperator
from tests.support.rack import loops_ensure
from tests.system.pages.conftest import add_users, admin_page, browser, watched

__all__ = ["admin_page", "browser", "watched"]


def pytest_itemcollected(item):
    for mark in ("scenario", "timed", "browser" if "in_browser" in item.path.stem else "crash"):
        item.add_marker(mark)


@pytest.fixture(scope="package")
def portal() -> Iterator[WholePortal]:
    """The running portal, with a viewer and an operator."""
    loops_ensure()
    with whole_portal("--topology", "datacenter") as running:
        add_users(running)
        ChainOperator(running).wait_for_trials(1)
        yield running


@pytest.fixture(scope="package")
def lab(portal: WholePortal) -> LabClient:
    """The portal's lab, reached without the portal."""
    return portal.lab()
