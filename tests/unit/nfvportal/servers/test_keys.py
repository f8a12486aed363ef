"""A server whose keys do not fit the database stops, and keys can still be changed."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from cryptography.fernet import Fernet
from django.core.management import CommandError, call_command
from django.db import connection
from django.test import Client

from nfvportal.environment.paths import Paths
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.runtime.servers.keys import KeyMismatchError, has_several_servers, server_register
from nfvportal.portal.runtime.servers.models import KeyFingerprint
from tests import CHECKOUT

pytestmark = pytest.mark.django_db
OLD, NEW = (Fernet.generate_key().decode() for _ in range(2))


@pytest.fixture
def start(settings, monkeypatch, tmp_path):
    settings.PATHS = Paths(
        state=tmp_path, run=tmp_path / "run"
    )  # the database is not this server's built-in one

    def start_as(host_name, secret_key="s" * 50, field_keys=(OLD,)):
        monkeypatch.setattr("socket.gethostname", lambda: host_name)
        settings.SECRET_KEY, settings.FIELD_KEYS = secret_key, list(field_keys)
        server_register()

    start_as("a")
    return start_as


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"secret_key": "other"}, "^SECRET_KEY differs"),
        ({"field_keys": [NEW]}, "^FIELD_KEYS lacks"),
        ({"secret_key": "other", "field_keys": [NEW]}, "SECRET_KEY differs.*FIELD_KEYS lacks.*secrets.json"),
    ],
)
def test_a_second_server_with_other_keys_is_rejected_and_changes_nothing(start, keys, message):
    with pytest.raises(KeyMismatchError, match=message):
        start("b", **keys)
    assert not has_several_servers()
    start("a")
    start("b")
    assert has_several_servers()


def test_the_only_server_may_change_its_secret_key_but_not_lose_a_field_key(start):
    start("a", secret_key="other")
    start("b", secret_key="other")
    with pytest.raises(KeyMismatchError, match="SECRET_KEY"):
        start("a", secret_key="third")
    with pytest.raises(KeyMismatchError, match="FIELD_KEYS"):
        start("a", secret_key="other", field_keys=[NEW])


def test_the_built_in_database_accepts_any_keys_and_host_name(start, settings, capsys):
    settings.PATHS = Paths(state=settings.PATHS.state, run=Path(connection.settings_dict["HOST"]))
    start("renamed", secret_key="other", field_keys=[NEW])
    assert Client().get("/readyz").status_code == 200
    assert not has_several_servers()
    call_command("keys")
    assert "Nothing was compared" in capsys.readouterr().out


def test_a_field_key_is_rotated_one_server_at_a_time(start):
    start("a", field_keys=[OLD, NEW])
    start("b")
    start("b", field_keys=[OLD, NEW])
    start("a", field_keys=[NEW, OLD])
    start("b", field_keys=[OLD, NEW])
    for lacking in ([OLD], [NEW]):
        with pytest.raises(KeyMismatchError, match="FIELD_KEYS"):
            start("b", field_keys=lacking)


def test_accepted_keys_replace_the_recorded_ones(start, settings):
    with pytest.raises(KeyMismatchError):
        start("b", secret_key="other", field_keys=[NEW])
    with pytest.raises(CommandError, match="SECRET_KEY differs"):
        call_command("keys")
    call_command("keys", accept=True)
    assert AuditEntry.objects.filter(action="servers.keys_accept").count() == 1
    assert Client().get("/readyz").status_code == 200
    settings.FIELD_KEYS = [OLD]  # a server that is still running with the earlier keys
    response = Client().get("/readyz")
    assert (response.status_code, "FIELD_KEYS" in response.json()["parts"]["keys"]) == (503, True)


def test_the_database_holds_no_key(start):
    assert all(row.fingerprint not in OLD + "s" * 50 for row in KeyFingerprint.objects.all())
    assert KeyFingerprint.objects.count() == 2


@pytest.mark.slow
@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("nfvportal.server.prepare",), 1),
        (("nfvportal.server.web", "--port", "0"), os.EX_CONFIG),
        (("nfvportal.server.fleet", "1"), os.EX_CONFIG),
        (("celery", "-A", "nfvportal.celery", "worker", "-Q", "unused"), os.EX_CONFIG),
    ],
    ids=["prepare", "web", "fleet", "worker"],
)
@pytest.mark.long(unless=["web"])
def test_each_process_stops_with_the_cause(no_celery_worker, start, tmp_path, arguments, code):
    database = connection.settings_dict
    url = f"postgresql://nfvportal@/{database['NAME']}?host={database['HOST']}"
    done = subprocess.run(
        [sys.executable, "-m", *arguments],
        env={**os.environ, "DATABASE_URL": url, "NFV_RUN_DIR": str(tmp_path), "CELERY_SKIP_CHECKS": "1"},
        cwd=CHECKOUT, capture_output=True, text=True, timeout=120, check=False,
    )  # fmt: skip
    assert (done.returncode, "Traceback" in done.stderr) == (code, False), done.stderr
    assert "Copy secrets.json from a working server" in done.stderr
