"""All files share one walk."""

import pytest

from tests.system.walk.session import HOME, new_walk
from tests.system.walk.state import FIRST


@pytest.fixture(scope="package")
def shared_walk():
    with new_walk() as walk:
        yield walk


@pytest.fixture
def walk(shared_walk):
    """The walk in its first state, to which it must return without a trace."""
    yield shared_walk
    assert shared_walk.state == FIRST or not shared_walk.take(HOME)
    assert not shared_walk.counts.pop("refused", 0)
