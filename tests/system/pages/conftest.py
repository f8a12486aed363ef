"""One whole portal and one Chromium for the pages that need no device."""

from collections.abc import Iterator
from urllib.parse import urlsplit

import pytest
from django.contrib.staticfiles import finders
from playwright.sync_api import Browser, Page, Route

from tests.bed.pages import add_users, watched_page
from tests.bed.pages import browser as browser
from tests.bed.portal import WholePortal, whole_portal


@pytest.fixture(scope="package")
def portal(browser: Browser) -> Iterator[WholePortal]:
    """A running portal with the demo inventory: no lab, whose traffic would take the processor that pages need."""
    with whole_portal("--no-lab") as started:
        add_users(started)
        yield started


MODULES_URL = "http://modules.invalid/"


@pytest.fixture(scope="package")
def module_page(browser: Browser) -> Iterator[Page]:
    """An empty page of nobody's portal, which our modules are loaded into: the files of the checkout answer."""
    with watched_page(browser, MODULES_URL) as watched:
        watched.page.route(f"{MODULES_URL}**", _answer_from_files)
        watched.open("/")
        yield watched.page


def _answer_from_files(route: Route) -> None:
    path = urlsplit(route.request.url).path
    if path == "/":
        route.fulfill(content_type="text/html", body="<!doctype html><title>modules</title>")
    elif found := finders.find(path.removeprefix("/static/")):
        route.fulfill(path=found)
    else:
        route.fulfill(status=404)
