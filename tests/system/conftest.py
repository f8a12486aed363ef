"""Fixtures for all scenarios. Each folder defines its own ``whole_bed``, or ``portal`` and ``browser``."""

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Page

from tests.bed.fixtures import bed as bed
from tests.bed.fixtures import file_bed as file_bed
from tests.bed.fixtures import operator as operator
from tests.bed.pages import WatchedPage, watched_page
from tests.bed.portal import WholePortal


@pytest.fixture
def watched(browser: Browser, portal: WholePortal) -> Iterator[WatchedPage]:
    """A page of nobody; leaving the test fails on anything the console or the policy complained about."""
    with watched_page(browser, portal.url) as page:
        yield page


@pytest.fixture
def admin_page(watched: WatchedPage, portal: WholePortal) -> Page:
    """A page logged in as the first administrator; it shows nothing yet: tests open what they look at."""
    watched.log_in("admin", portal.password, then=None)
    return watched.page
