"""Fixtures of ``make test-vm``. A test runs once for each release, and each release has one worker."""

import os
from collections.abc import Generator, Iterator

import pytest

from tests.external.vm.branch import Branch, new_branch
from tests.external.vm.images import ARM64, RELEASES, Image, image_of
from tests.external.vm.machine import KERNELS, Machine
from tests.external.vm.network import RUNNING, Network, new_network
from tests.external.vm.releases import _on

LIMIT_S = 3 * 3600  # for one test with its fixtures; it only ends one that hangs


def pytest_itemcollected(item):
    item.add_marker(pytest.mark.timeout(LIMIT_S))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items):
    """Run the servers first, which take longest, and the users of the shared branch last.

    That branch's machine lives to the end, and takes CPU time even when idle.
    """
    uses = {item: getattr(item, "fixturenames", ()) for item in items}
    items.sort(key=lambda item: ("shared_branch" in uses[item], "server" not in uses[item]))


@pytest.fixture(scope="session", params=[_on(release) for release in RELEASES])
def image(request: pytest.FixtureRequest) -> Image:
    if os.geteuid() != 0:
        pytest.fail("The tests in virtual machines need root.", pytrace=False)
    return image_of(request.param)


@pytest.fixture
def network() -> Iterator[Network]:
    """A network for this test alone."""
    with new_network() as made:
        yield made


@pytest.fixture
def machine(network: Network, image: Image) -> Machine:
    """A newly installed machine in the gateway's place of ``network``."""
    return network.boot("gateway", image)


@pytest.fixture
def unenrolled(image: Image) -> Iterator[Branch]:
    """A branch for this test alone, whose gateway has booted and waits for ``enrol``."""
    with new_branch(image) as made:
        yield made


@pytest.fixture(scope="session")
def shared_branch(image: Image) -> Iterator[Branch]:
    with new_branch(image, has_numba=image.release.architecture == ARM64) as made:
        made.enrol()
        yield made


@pytest.fixture
def branch(shared_branch: Branch) -> Branch:
    """The working branch that the scenarios of a release share. Each must undo its changes."""
    shared_branch.wait_working()
    return shared_branch


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Note the kernel that ran a test, and add all logs to the report of a failed one."""
    report = yield
    if image := item.funcargs.get("image"):
        report.user_properties.append(("kernel", KERNELS.get(image.release.name, "no kernel")))
    if report.failed:
        report.sections += [(f"logs in {network.folder}", network.log_ends()) for network in RUNNING]
    return report


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Show a failure at once, because the run may go on for an hour."""
    if report.failed and "vm" in report.keywords and "PYTEST_XDIST_WORKER" not in os.environ:
        print(f"\n{report.longreprtext}", *(text for _, text in report.sections), sep="\n", flush=True)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """List each scenario with its result, its time including fixtures, and its kernel."""
    scenarios: dict[str, list[pytest.TestReport]] = {}
    for reports in terminalreporter.stats.values():
        for report in reports:
            if isinstance(report, pytest.TestReport) and "vm" in report.keywords:
                scenarios.setdefault(report.nodeid, []).append(report)
    if not scenarios:
        return
    terminalreporter.section("scenarios in virtual machines")
    total_s = 0.0
    for name, reports in sorted(
        scenarios.items(), key=lambda entry: min(report.start for report in entry[1])
    ):
        has_ended = any(report.when == "call" for report in reports)
        problems = [report.outcome for report in reports if not report.passed]
        result = problems[0] if problems else "passed" if has_ended else "stopped"
        kernel = dict(pair for report in reports for pair in report.user_properties).get(
            "kernel", "no kernel"
        )
        took_s = sum(report.duration for report in reports)
        total_s += took_s
        terminalreporter.line(
            f"{result:<8}{took_s:5.0f} s  {kernel:<24}  {name.removeprefix('tests/external/vm/')}"
        )
    terminalreporter.line(f"Sum of all scenarios: {total_s / 60:.1f} minutes")
