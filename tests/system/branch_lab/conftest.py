"""A portal with the lab, for pages that show what devices do. Its traffic takes processor time, so others have none."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from tests.bed.portal import PATIENCE, WholePortal, whole_portal
from tests.system.pages.conftest import add_users


def pytest_itemcollected(item):
    item.add_marker("timed")


@pytest.fixture(scope="package")
def portal(browser: Browser) -> Iterator[WholePortal]:
    """A running portal with the demo inventory and, where the kernel allows it, the lab."""
    with whole_portal(rate_ratio=0.1) as started:
        add_users(started, PATIENCE)
        yield started
