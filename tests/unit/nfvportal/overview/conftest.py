"""An app whose functions a test chooses, and a site-restricted user."""

from collections.abc import Callable
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.test import Client

from nfvportal.plugins import AppManifest
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.inventory.models import Site
from tests.support.people import session_client


@pytest.fixture
def app_enable(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Enable an app "Extra" with these manifest fields."""

    def enable(**fields: Any) -> None:
        app = AppManifest(name="extra", title="Extra", **fields)
        monkeypatch.setitem(registry().apps, "extra", app)
        monkeypatch.setattr(registry(), "search", {**registry().search, **app.search})

    return enable


@pytest.fixture
def restricted() -> Callable[[Site], Client]:
    """Log in an operator who is restricted to one site."""

    def log_in(site: Site) -> Client:
        client = session_client("operator", name="local")
        SiteLimit.objects.create(user=User.objects.get(username="local"), site=site)
        return client

    return log_in
