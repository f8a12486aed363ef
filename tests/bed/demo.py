"""A whole portal with the default demo."""

from contextlib import contextmanager

from nfvportal.server.portal import PortalOptions
from tests.bed.portal import whole_portal
from tests.support.live_demo import LIVE, live_apps
from tests.support.waiting import wait_until


@contextmanager
def live_demo():
    """Yield the portal once all apps are live."""
    with whole_portal("--topology", PortalOptions().topology) as portal:
        portal.lab()
        wait_until(
            lambda: live_apps(portal.ask) == LIVE.keys(), "all apps are live", every_s=0.5, within_s=600
        )
        yield portal
