"""One whole portal with its live lab for all crash tests; each test finds it settled and leaves it so."""

from collections.abc import Iterator

import pytest

from nfvportal.lab.client import LabClient
from tests.crash.operator import Operator
from tests.support.whole_portal import PATIENCE, WholePortal, whole_portal

SHIPPED_DETECTION = """
from apps.wan.models import SitePair
from nfvportal.inventory.desired_states import devices_mark
for pair in SitePair.objects.all():
    for name in ("probe_interval_ms", "probe_multiplier", "hold_max_s"):
        setattr(pair, name, SitePair._meta.get_field(name).default)
    pair.save()
    devices_mark([pair.gateway_a_id, pair.gateway_b_id])
"""


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Mark all tests of this folder."""
    for item in items:
        if "tests/crash/" in item.path.as_posix():
            item.add_marker(pytest.mark.crash)


@pytest.fixture(scope="package")
def portal() -> Iterator[WholePortal]:
    """The running portal, with the shipped settings."""
    with whole_portal(rate_ratio=0.2) as running:
        yield running


@pytest.fixture(scope="module")
def slow_detection(portal: WholePortal) -> Iterator[None]:
    """Detect link failures after 300 ms instead of 30 ms, for the tests of one module."""
    portal.manage("shell", "--command", PATIENCE)
    yield
    portal.manage("shell", "--command", SHIPPED_DETECTION)


@pytest.fixture(scope="package")
def lab(portal: WholePortal) -> LabClient:
    """The portal's lab, reached without the portal."""
    return portal.lab()


@pytest.fixture(scope="package")
def _operator(portal: WholePortal, lab: LabClient) -> Operator:
    operator = Operator(portal, lab)
    operator.log_in()
    return operator


@pytest.fixture
def operator(_operator: Operator) -> Iterator[Operator]:
    """An operator in front of a settled portal; afterwards it must settle again."""
    _operator.wait_settled()
    yield _operator
    _operator.clear_faults()
    _operator.wait_settled()
