"""Captures in any Django storage, and captures that an earlier configuration left on the disk."""

import gzip
from datetime import timedelta

import pytest
from django.core.files.base import ContentFile
from django.core.files.storage import InMemoryStorage, default_storage
from django.utils import timezone

from apps.mptcp.models import Capture
from apps.mptcp.services.captures import capture_open, captures_retain, captures_share
from apps.mptcp.services.uploads import captures_dir
from nfvportal.environment.paths import Paths
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle, run_job
from nfvportal.portal.runtime.servers.storage.options import storage_entry
from tests.support.mptcp_scene import capture_of, whole
from tests.support.people import token_client
from tests.unit.mptcp.uploads import URL, read, uploaded

pytestmark = pytest.mark.django_db
IN_MEMORY = "django.core.files.storage.InMemoryStorage"
CONTENT = capture_of(whole(1))


@pytest.fixture
def operator():
    return token_client("operator", can_write=True)


@pytest.fixture
def use(settings, tmp_path):
    settings.PATHS = Paths(tmp_path, tmp_path)

    def use_storage(name):
        settings.STORAGES = {**settings.STORAGES, "default": storage_entry(name, "")}

    return use_storage


@pytest.mark.parametrize("storage", ["database", IN_MEMORY])
@pytest.mark.parametrize("content", [CONTENT, gzip.compress(CONTENT)], ids=["plain", "gzip"])
def test_a_capture_needs_no_local_file(operator, use, storage, content, django_capture_on_commit_callbacks):
    use(storage)
    made = uploaded(operator, content)
    assert list(captures_dir().iterdir()) == []
    run_job(made["job"])
    assert operator.get(f"{URL}{made['id']}/").json()["report"]["packet_count"] == 125
    with django_capture_on_commit_callbacks(execute=True):
        assert operator.delete(f"{URL}{made['id']}/").status_code == 204
    assert default_storage.listdir("captures") == ([], [])


@pytest.mark.parametrize(
    ("storage", "left_count"), [("auto", 1), ("local", 1), ("database", 0), (IN_MEMORY, 0)]
)
def test_a_capture_on_the_disk_stays_readable_and_moves_to_a_shared_storage(
    operator, use, storage, left_count
):
    uploaded(operator, CONTENT)
    use(storage)
    for _ in range(2):
        with capture_open(Capture.objects.get()) as file:
            assert file.read() == CONTENT
        captures_share()
    assert len(list(captures_dir().iterdir())) == left_count


def test_a_capture_on_the_disk_of_another_server_fails_with_the_cause(operator, use):
    made = uploaded(operator, CONTENT)
    next(captures_dir().iterdir()).unlink()
    run_job(made["job"])
    assert "another server" in Capture.objects.get().error


def test_a_storage_that_fails_rejects_the_upload(operator, use, monkeypatch):
    def unreachable(*_):
        raise ConnectionError("no route")

    use(IN_MEMORY)
    monkeypatch.setattr(InMemoryStorage, "_save", unreachable)
    assert "FILE_STORAGE" in uploaded(operator, CONTENT, status=503)["detail"]
    assert (list(captures_dir().iterdir()), Capture.objects.count()) == ([], 0)


def test_retention_deletes_old_files_and_orphans_but_nothing_else(operator, use, monkeypatch):
    use("database")
    read(operator, CONTENT)
    waiting = Capture.objects.get(pk=uploaded(operator, CONTENT)["id"])
    for name in ("0" * 32, "notes.txt"):
        default_storage.save(f"captures/{name}", ContentFile(b"x"))
    assert captures_retain() == 0
    later = timezone.now() + timedelta(days=8)
    monkeypatch.setattr(timezone, "now", lambda: later)
    assert captures_retain() == 2
    assert set(default_storage.listdir("captures")[1]) == {waiting.file_key, "notes.txt"}


def test_a_run_that_was_taken_over_does_not_fail_the_capture(operator, use, monkeypatch):
    made = uploaded(operator, CONTENT)
    checkpoint = JobHandle.checkpoint

    def taken_over(handle):
        Job.objects.update(attempt=2)
        Capture.objects.update(state="ready")
        checkpoint(handle)

    monkeypatch.setattr(JobHandle, "checkpoint", taken_over)
    run_job(made["job"])
    assert (Capture.objects.get().state, Job.objects.get().state) == ("ready", "running")
