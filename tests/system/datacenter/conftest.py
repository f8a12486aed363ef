"""One whole portal whose lab is the data centre, for all tests of chains that carry packets."""

import pytest

from tests.bed.pages import add_users
from tests.bed.pages import browser as browser
from tests.bed.portal import whole_portal
from tests.bed.rack import loops_ensure


@pytest.fixture(scope="package")
def portal():
    """The running portal, with a viewer and an operator."""
    loops_ensure()
    with whole_portal("--topology", "datacenter") as running:
        add_users(running)
        running.operator.wait_for_trials(1)
        yield running


@pytest.fixture(scope="package")
def lab(portal):
    return portal.lab()


@pytest.fixture
def operator(portal):
    return portal.operator
