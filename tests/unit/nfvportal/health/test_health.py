"""Health for machines and people: what is missing is named, and nothing raises."""

import socket
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from django.db import OperationalError, connections
from django.test import Client, RequestFactory
from django.utils import timezone

from nfvportal.plugins.queues import QUEUES
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.runtime.health import heartbeats, selectors, shared_metrics
from nfvportal.portal.runtime.health.heartbeats import heartbeat_ages_s, heartbeat_write, valkey
from nfvportal.portal.runtime.health.selectors import STALE_S, part_health, readiness
from nfvportal.portal.runtime.health.tasks import (
    heartbeat_control,
    heartbeat_engine,
    heartbeat_jobs,
    heartbeat_notices,
    heartbeat_telemetry,
)
from nfvportal.portal.runtime.health.views import failed
from nfvportal.portal.web.rest import outages as room
from nfvportal.server.handover import socket_path
from tests.support.people import session_client, token_client
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def _no_heartbeats() -> Iterator[None]:
    valkey().delete(*(heartbeats.PREFIX + queue for queue in QUEUES))
    yield
    valkey.cache_clear()


@pytest.fixture
def no_valkey(settings: Any, tmp_path: Path) -> None:
    """Valkey where nobody listens."""
    settings.VALKEY_URL = f"unix://{tmp_path}/nobody.sock"
    valkey.cache_clear()


@pytest.fixture
def no_postgres(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    """A database connection to where nobody listens, beside the one of the test."""
    broken = connections["default"].copy()
    broken.settings_dict = {**broken.settings_dict, "HOST": str(tmp_path)}
    monkeypatch.setattr(selectors, "connection", broken)
    yield
    broken.close()


def _parts() -> dict[str, tuple[str, str]]:
    return {part["name"]: (part["state"], part["detail"]) for part in part_health()}


def test_alive_asks_nobody(django_assert_num_queries: Any, no_valkey: None) -> None:
    with django_assert_num_queries(0):
        answer = Client().get("/livez")
    assert (answer.status_code, answer.json()) == (200, {"status": "ok"})


def test_ready_when_all_answer() -> None:
    answer = Client().get("/readyz")
    assert (answer.status_code, answer.json()["status"]) == (200, "ok")
    assert answer.json()["parts"] == {"postgres": "ok", "valkey": "ok", "migrations": "ok"}


def test_not_ready_names_valkey(no_valkey: None) -> None:
    answer = Client().get("/readyz")
    assert (answer.status_code, answer.json()["status"]) == (503, "not ready")
    assert answer.json()["parts"] == {
        "postgres": "ok", "valkey": "unreachable: ConnectionError", "migrations": "ok",
    }  # fmt: skip


def test_not_ready_names_postgres(no_postgres: None) -> None:
    answer = Client().get("/readyz")
    assert answer.status_code == 503
    parts = answer.json()["parts"]
    assert (parts["postgres"], parts["valkey"]) == ("unreachable: OperationalError", "ok")


def test_a_page_that_cannot_be_made_says_why(no_postgres: None, monkeypatch: pytest.MonkeyPatch) -> None:
    def page() -> tuple[int, str]:
        try:
            selectors.connection.cursor()
        except OperationalError:
            answer = failed(RequestFactory().get("/"))
        return answer.status_code, answer.content.decode()

    status, text = page()
    assert status == 503
    assert "PostgreSQL is unavailable" in text
    monkeypatch.setattr(room, "FULL_BYTES", 1 << 60)
    assert "is full. Free some disk space" in page()[1]
    assert "is full. Free some disk space" in Client().get("/login/").content.decode()
    assert _parts()["disk"][0] == "down"


def test_not_ready_while_migrations_are_missing() -> None:
    from django.db.migrations.recorder import MigrationRecorder

    MigrationRecorder.Migration.objects.filter(app="wan").delete()
    answer = Client().get("/readyz")
    assert answer.status_code == 503
    assert "migrations are not applied: run nfvportal migrate" in answer.json()["parts"]["migrations"]


@pytest.mark.parametrize("method", ["post", "put", "delete"])
@pytest.mark.parametrize("path", ["/livez", "/readyz", "/metrics"])
def test_only_reading(path: str, method: str) -> None:
    assert getattr(Client(), method)(path).status_code == 405


def test_metrics_for_a_session_or_a_token(monkeypatch: pytest.MonkeyPatch) -> None:
    # This process holds the series of all earlier tests, up to megabytes, and a scrape gives Valkey only a second.
    monkeypatch.setattr(heartbeats, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.setattr(shared_metrics, "_pushers", {})
    valkey.cache_clear()
    session_client("viewer", name="somebody").get("/jobs/")
    for client in (session_client("viewer"), token_client("viewer")):
        answer = client.get("/metrics")
        assert answer.status_code == 200
        assert answer.headers["Content-Type"].startswith("text/plain")
        text = answer.content.decode()
        assert 'nfvportal_http_requests_total{method="GET",status="200",view="jobs"}' in text
    assert "nfvportal_" not in Client().get("/metrics").content.decode()


def test_a_scanner_makes_no_metrics_of_its_own() -> None:
    for number in range(3):
        Client().get(f"/wp-admin-{number}.php")
    Client().generic("FROBNICATE", "/livez")
    text = token_client("viewer").get("/metrics").content.decode()
    assert "wp-admin" not in text
    assert "FROBNICATE" not in text


def test_parts_never_raise_and_say_what_is_down(no_valkey: None, no_postgres: None) -> None:
    parts = _parts()
    assert parts["web"][0] == "ok"
    assert parts["valkey"] == ("down", "unreachable: ConnectionError")
    assert parts["postgres"][0] == "down"
    assert {parts[f"worker-{queue}"][0] for queue in QUEUES} <= {"degraded", "down"}


def test_pages_live_without_valkey(no_valkey: None) -> None:
    answer = session_client("viewer").get("/")
    assert answer.status_code == 200
    assert "unreachable" in answer.content.decode()


@pytest.mark.parametrize(("age_s", "state"), [(0.0, "ok"), (STALE_S - 2, "ok"), (STALE_S + 5, "down")])
def test_workers_are_as_old_as_their_last_sign(age_s: float, state: str) -> None:
    for queue in QUEUES:
        valkey().set(heartbeats.PREFIX + queue, time.time() - age_s)
    assert {_parts()[f"worker-{queue}"][0] for queue in QUEUES} == {state}


def test_a_worker_busy_with_jobs_is_not_down() -> None:
    valkey().set(heartbeats.PREFIX + "jobs", time.time() - STALE_S - 5)
    Job.objects.create(kind="mptcp.capture", state=JobState.RUNNING, heartbeat_at=timezone.now())
    assert _parts()["worker-jobs"] == ("ok", "busy; running jobs: 1")


@pytest.mark.parametrize(("up_s", "state"), [(1.0, "degraded"), (STALE_S + 1, "down")])
def test_silence_after_the_start_is_patience_first(
    up_s: float, state: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selectors, "STARTED_S", time.time() - up_s)
    assert _parts()["worker-control"] == (state, "no heartbeat yet")


def test_every_queue_has_a_sign_of_life_in_the_schedule() -> None:
    for task, queue in (
        (heartbeat_control, "control"),
        (heartbeat_engine, "engine"),
        (heartbeat_jobs, "jobs"),
        (heartbeat_notices, "notices"),
        (heartbeat_telemetry, "telemetry"),
    ):
        assert heartbeat_ages_s()[queue] is None
        task()
        age_s = heartbeat_ages_s()[queue]
        assert age_s is not None
        assert age_s < STALE_S
        (row,) = [row for row in registry().schedule if row.task == task.name]
        assert row.queue == queue
        assert row.every_s * 2 < STALE_S
    heartbeat_write("control")


def test_fleet_processes_count_while_they_listen(settings: Any, tmp_path: Any) -> None:
    settings.PATHS = replace(settings.PATHS, run=tmp_path)
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listening:
        listening.bind(str(socket_path(tmp_path, 1)))
        listening.listen()
        assert _parts()["fleet"] == ("ok", "1 listening on this server")
    assert _parts()["fleet"][0] == "down", "a killed process leaves its socket"


def _device(name: str, status: str, roles: list[str]) -> None:
    site, _ = Site.objects.get_or_create(name="hq")
    Device.objects.create(
        name=name, site=site, kind="host", roles=roles, status=status, status_since=timezone.now()
    )


@pytest.mark.parametrize(
    ("states", "state", "words"),
    [((), "off", "no device has a role yet"), (("online", "online"), "ok", "all 2 online"),
     (("online", "offline"), "degraded", "1 of 2 online; offline: d1"),
     (("offline", "unknown"), "down", "0 of 2 online; never connected: 1; offline: d0"),
     (("unknown",), "off", "0 of 1 online; never connected: 1")],
)  # fmt: skip
def test_agents(states: tuple[str, ...], state: str, words: str) -> None:
    _device("without-role", "offline", [])
    for number, status in enumerate(states):
        _device(f"d{number}", status, ["wan.host"])
    assert _parts()["agents"] == (state, words)


@pytest.mark.parametrize(("is_enabled", "words"), [(False, "disabled (LAB_ENABLED)"), (True, "not running")])
def test_lab_that_is_off_is_no_fault(is_enabled: bool, words: str, settings: Any) -> None:
    settings.LAB_ENABLED = is_enabled
    state, detail = _parts()["lab"]
    assert state == "off"
    assert words in detail


def test_migrations_of_the_test_database_are_applied() -> None:
    assert readiness()["migrations"] == "ok"
