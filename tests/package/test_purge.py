"""What ``nfvportal purge`` rejects before it reads the database. ``test_installed.py`` purges a real plugin."""

from types import SimpleNamespace

import pytest
from django.core.management import CommandError, call_command

from nfvportal.supervise.management.commands import purge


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
