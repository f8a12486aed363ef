"""One lab with agents for the whole module, without a portal."""

from collections.abc import Iterator

import pytest

from tests.device.wan.agent.branch import Branch, running_branch


@pytest.fixture(scope="module")
def whole_branch() -> Iterator[Branch]:
    """Topology branch, all links up and the map at home."""
    with running_branch() as branch:
        yield branch


@pytest.fixture
def branch(whole_branch: Branch) -> Iterator[Branch]:
    """The branch, well before the test and mended after it."""
    whole_branch.mend()
    yield whole_branch
    whole_branch.mend()
