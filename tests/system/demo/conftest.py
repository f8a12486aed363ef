"""One whole portal with the default demo, on which ``make test`` runs a smoke test of each app."""

import pytest

from tests.bed.demo import live_demo


@pytest.fixture(scope="package")
def portal():
    with live_demo() as running:
        yield running
