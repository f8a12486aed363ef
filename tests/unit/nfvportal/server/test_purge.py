"""What ``nfvportal purge`` rejects before it reads the database. ``test_installed.py`` purges a real plugin."""

from types import SimpleNamespace

import pytest
from django.core.management import CommandError, call_command
from django.db import OperationalError

from nfvportal.server.management.commands import purge


@pytest.mark.parametrize(
    ("enabled", "arguments", "message"),
    [
        (["wan"], ["wan", "--yes"], "wan is a built-in app"),
        (["wan"], ["diskwatch", "--yes"], "with NFV_APPS=diskwatch"),
        (["diskwatch", "other"], ["diskwatch", "--yes"], "with NFV_APPS=diskwatch"),
        (["diskwatch"], ["diskwatch"], "add --yes"),
    ],
)
def test_a_purge_needs_one_third_party_app_and_a_confirmation(monkeypatch, enabled, arguments, message):
    monkeypatch.setattr(purge, "registry", lambda: SimpleNamespace(apps=dict.fromkeys(enabled)))
    with pytest.raises(CommandError, match=message):
        call_command("purge", *arguments)


def test_a_purge_without_a_database_asks_for_a_running_portal(monkeypatch):
    def unreachable(*_):
        raise OperationalError("connection refused")

    monkeypatch.setattr(purge, "registry", lambda: SimpleNamespace(apps={"diskwatch": None}))
    monkeypatch.setattr(purge, "app_purge", unreachable)
    with pytest.raises(CommandError, match=r"Is the portal running\? connection refused"):
        call_command("purge", "diskwatch", "--yes")
