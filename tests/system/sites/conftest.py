"""Two branches at one headquarters, entered as an operator would, with real agents."""

from collections.abc import Generator, Iterator

import pytest

from nfvportal.lab.launch import LabForbidden
from tests.bed.agents import SiteOperator, entered_sites


def pytest_itemcollected(item):
    item.add_marker("scenario")
    item.add_marker("timed")


@pytest.fixture(scope="package")
def operator() -> Iterator[SiteOperator]:
    """An operator whose two branches are up."""
    try:
        with entered_sites() as made:
            yield made
    except LabForbidden as error:
        pytest.skip(str(error))


@pytest.fixture(scope="module", autouse=True)
def probe_interval(operator, request):
    """Only ``test_sites.py`` times failovers. Fast probes would take most of a core from the other files."""
    if request.path.name != "test_sites.py":
        for pair in ("b1", "b2-hq"):
            operator.change("wan/site-pairs", {"name": pair}, probe_interval_ms=100)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the agents' logs to the report of a failed test."""
    report = yield
    if report.failed and (operator := item.funcargs.get("operator") or item.funcargs.get("company")):
        report.sections.append(("logs of the devices", operator.log_ends()))
    return report
