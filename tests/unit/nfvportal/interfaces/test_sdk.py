"""The SDK against a web server."""

import socket
import subprocess
import sys
from dataclasses import replace

import pytest

from apps.chains.services.holds import hold_reasons
from nfvportal import sdk
from nfvportal.common.layout import IMPORT_ROOT
from nfvportal.portal.jobs.models import Job
from tests.support.automation import publish
from tests.support.people import token_make
from tests.support.web import in_database, user_make, web_serve


def test_imports_with_the_standard_library_only():
    subprocess.run(
        [sys.executable, "-S", "-c", "from nfvportal.sdk import Client"], cwd=IMPORT_ROOT, check=True
    )


def test_unreachable_portal():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(sdk.UnreachableError):
            sdk.Client(f"http://127.0.0.1:{closed.getsockname()[1]}", "token").interfaces()
    with pytest.raises(ValueError, match="https://HOST"):
        sdk.Client("localhost:8000", "token")


@pytest.mark.django_db(transaction=True)
async def test_client(tmp_path):
    async with web_serve(tmp_path) as server:
        await in_database(_use, server.url.replace("ws:", "http:"))


def _use(url):
    user = user_make("olga", "operator")
    reader, writer = (
        sdk.Client(url, token_make(user, can_write=flag), timeout_s=120) for flag in (False, True)
    )
    assert reader.interfaces()["actions"]["chains.apply"]["input"]["required"] == ["chain"]
    assert reader.query("cluster.health") == {"clusters": []}
    with pytest.raises(sdk.PermissionDeniedError, match="write access"):
        reader.action("chains.hold_changes", reason="a")
    with pytest.raises(sdk.NotFoundError, match="did you mean"):
        reader.events("wan.link_faild")
    with pytest.raises(sdk.InvalidRequestError, match="reason: is required"):
        writer.action("chains.hold_changes")

    run = writer.action("chains.hold_changes", reason="東京", idempotency_key="k")
    assert writer.action("chains.hold_changes", reason="東京", idempotency_key="k") == run
    with pytest.raises(sdk.ConflictError):
        writer.action("chains.hold_changes", reason="b", idempotency_key="k")
    assert hold_reasons() == ["東京"]
    assert writer.undo(run) == writer.undo(run.id)
    assert hold_reasons() == []
    job = Job.objects.create(kind="chains.apply", state="failed", error="no server")
    with pytest.raises(sdk.JobFailedError, match="no server"):
        writer.wait(replace(run, output={"job": str(job.pk)}))

    publish("before")
    stream = reader.events("inventory.device_offline", timeout_s=0)
    publish("a")
    publish("other", "inventory.device_online")
    assert [event.subject for event in stream] == ["a"]
    publish("b")
    assert [event.subject for event in reader.events(cursor=stream.cursor).poll()] == ["b"]
