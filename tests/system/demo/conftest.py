"""One whole portal with the default demo, on which ``make test`` runs a smoke test of each app."""

import pytest

from nfvportal.server.portal import PortalOptions
from tests.bed.portal import whole_portal
from tests.support.live_demo import LIVE, live_apps
from tests.support.waiting import wait_until


@pytest.fixture(scope="package")
def portal():
    with whole_portal("--topology", PortalOptions().topology) as running:
        running.lab()
        wait_until(
            lambda: live_apps(running.ask) == LIVE.keys(), "all apps are live", every_s=0.5, within_s=600
        )
        yield running
