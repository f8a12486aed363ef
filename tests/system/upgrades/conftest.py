"""Each release's data is upgraded once per test process; every test gets a copy of the result."""

from datetime import UTC, datetime
from functools import cache

import pytest
from django.utils import timezone

from tests.system.upgrades.installation import Installation


@pytest.fixture(scope="session")
def upgrade(tmp_path_factory):
    """Return a function: release -> its upgraded installation, with its rows from ``before`` and the ``output``."""

    @cache
    def upgraded(release):
        installation = Installation(tmp_path_factory.mktemp(release))
        installation.unpack(release)
        installation.load()
        installation.before = installation.tables()
        installation.output = installation.prepare()
        return installation

    return upgraded


@pytest.fixture
def upgraded(release, upgrade, tmp_path, django_db_blocker):
    """A copy of the upgraded installation of the test's ``release``, opened in this process."""
    installation = Installation(tmp_path, template=upgrade(release).database)
    installation.unpack(release)
    with django_db_blocker.unblock(), installation.opened():
        yield installation
    installation.drop()


@pytest.fixture
def recorded_time(upgraded, monkeypatch):
    """Set Django's clock to the time of the recording, whose summaries would otherwise be past their retention."""
    monkeypatch.setattr(timezone, "now", lambda: datetime.fromtimestamp(upgraded.recorded["at_s"], UTC))
