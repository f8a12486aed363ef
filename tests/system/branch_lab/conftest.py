"""One portal with the lab's branch and its traffic: pages that show devices, killed processes, and MPTCP."""

import pytest

from tests.bed.branch_lab import BranchLab
from tests.bed.pages import add_users
from tests.bed.pages import browser as browser
from tests.bed.portal import PATIENCE, whole_portal


@pytest.fixture(scope="package")
def portal():
    """It detects link failures after 300 ms instead of 30 ms."""
    with whole_portal(rate_ratio=0.1, ALARM_DELAYS="wan.link_down=12") as running:
        add_users(running, PATIENCE)
        yield running


@pytest.fixture(autouse=True)
def branch(portal):
    """Each test finds the portal settled and without alarms, and it must settle again afterwards."""
    branch = BranchLab(portal)
    branch.wait_settled()
    portal.forget_alarms()
    yield branch
    branch.clear_faults()
    branch.wait_settled()


@pytest.fixture
def lab(branch):
    return branch.lab
