"""Messages on their way: to a real mail server and a real receiver of webhooks, which may do what they like."""

import json
import os
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from typing import Any
from urllib.parse import urlsplit

import pytest
from django.db import connection
from django.utils import timezone

from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.events.models import Event
from nfvportal.portal.notices import services, webhooks
from nfvportal.portal.notices.models import Notice, Recipient
from nfvportal.portal.notices.services import WEBHOOK, notice_dispatch, notice_send
from nfvportal.portal.notices.webhooks import signature, webhook_post
from tests.support.receivers import DRIP, HANG, Listener, Mailbox, text_of
from tests.support.receivers import listener as listener
from tests.support.receivers import mailbox as mailbox
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.django_db(transaction=True)
SECRET = "a secret of some length"


def notice_make(address: str, **fields: Any) -> Notice:
    service = WEBHOOK if address.startswith("http") else "E-Mail"
    recipient = Recipient.objects.create(name="noc", address=address, secret=SECRET, service=service)
    now = timezone.now()
    told = {
        "incident": Incident.objects.create(opened_at=now, active_at=now),
        "what": "opened",
        "severity": "critical",
        "title": "Köln and Ulm lost every link (provider Telco)",
        "text": "Since 03:00 UTC.\n- Köln: <all> is down & out.",
        "felt_by": ["Köln", "Ulm"],
        "retry_at": now,
    }
    return Notice.objects.create(recipient=recipient, **{**told, **fields})


def due_now() -> None:
    """Let the pause before the next attempt be over."""
    Notice.objects.filter(retry_at__isnull=False).update(retry_at=timezone.now())


@pytest.mark.slow
def test_mail_is_taken_once_after_the_server_refused_it(mailbox: Mailbox) -> None:
    notice = notice_make(mailbox.address)
    mailbox.refusals = ["451 try later"]
    assert not notice_send(notice.pk)
    assert not notice_send(notice.pk), "not before the pause is over"
    notice.refresh_from_db()
    assert (notice.failure_count, notice.sent_at) == (1, None)
    assert "noc@example.org" in notice.error
    assert Alarm.objects.get(kind=services.UNREACHABLE).lasts
    due_now()
    assert notice_send(notice.pk)
    assert not notice_send(notice.pk)
    [mail] = mailbox.mails
    assert mail["Subject"] == "Critical: Köln and Ulm lost every link (provider Telco)"
    assert "- Köln: <all> is down & out." in text_of(mail)
    assert not Alarm.objects.get(kind=services.UNREACHABLE).lasts


@pytest.mark.slow
def test_a_mail_server_that_says_nothing_holds_nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(services, "APPRISE_WITHIN_S", 5)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        port = silent.getsockname()[1]
        notice = notice_make(f"mailto://127.0.0.1:{port}?from=portal@example.org&to=noc@example.org")
        assert not notice_send(notice.pk)
    notice.refresh_from_db()
    assert notice.error == "timed out after 5 s"


def test_webhook_is_signed(listener: Listener) -> None:
    notice = notice_make(listener.url)
    assert notice_send(notice.pk)
    [(headers, body)] = listener.got
    assert headers["X-Nfvportal-Signature"] == signature(SECRET, headers["X-Nfvportal-Timestamp"], body)
    told = json.loads(body)
    assert (told["id"], told["event"], told["affected"]) == (notice.pk, "opened", ["Köln", "Ulm"])


@pytest.mark.slow
@pytest.mark.parametrize("answer", [DRIP, HANG])
def test_who_does_not_answer_holds_neither_worker_nor_transaction(listener: Listener, answer: int) -> None:
    notice = notice_make(listener.url)
    listener.answers = [answer]
    with ThreadPoolExecutor(1) as pool:

        def send() -> bool:
            try:
                return notice_send(notice.pk)
            finally:
                connection.close()

        sending = pool.submit(send)
        wait_until(lambda: listener.got, "the message arrives")
        with connection.cursor() as cursor:
            cursor.execute("SELECT count(*) FROM pg_stat_activity WHERE state LIKE 'idle in transaction%'")
            assert cursor.fetchone() == (0,)
        assert not notice_send(notice.pk), "somebody sends it"
        assert not sending.result(PATIENCE_S)
    notice.refresh_from_db()
    assert notice.error == "no response within 10 s"


@pytest.mark.slow
def test_killed_worker_neither_loses_nor_doubles_a_message(
    listener: Listener, celery_worker_process: "subprocess.Popen[bytes]"
) -> None:
    notice = notice_make(listener.url)
    listener.answers = [HANG]
    notice_dispatch(notice.pk)
    wait_until(lambda: listener.got, "a worker sends the message")
    os.killpg(celery_worker_process.pid, signal.SIGKILL)
    celery_worker_process.wait()
    assert not notice_send(notice.pk), "it counts as being sent for a while"
    due_now()
    assert notice_send(notice.pk)
    assert [told["id"] for told in listener.bodies()] == [notice.pk] * 2, "the first was never answered"


def test_internal_addresses_are_called_only_where_that_is_allowed(listener: Listener, settings: Any) -> None:
    assert webhook_post(listener.url, SECRET, b"{}") == ""
    settings.WEBHOOK_NETWORKS = []
    for host in ("127.0.0.1", "localhost"):
        error = webhook_post(listener.url.replace("127.0.0.1", host), SECRET, b"{}")
        assert "is an internal address" in error
    assert len(listener.got) == 1


@pytest.mark.parametrize("answer", [302, 404, 503])
def test_answers_are_not_shown(listener: Listener, answer: int) -> None:
    listener.answers = [answer]
    assert webhook_post(listener.url, SECRET, b"{}") == f"HTTP status {answer}"


def test_a_host_is_reached_at_its_second_address(listener: Listener, monkeypatch: pytest.MonkeyPatch) -> None:
    """A listener with a full backlog drops SYNs, as a broken path does."""
    port, resolve = urlsplit(listener.url).port, socket.getaddrinfo

    def both(host, *arguments, **options):
        addresses = ("127.0.0.2", "127.0.0.1") if host == "hooks.example" else (host,)
        return [row for address in addresses for row in resolve(address, *arguments, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", both)
    monkeypatch.setattr(webhooks, "CONNECT_WITHIN_S", 0.05)
    with socket.create_server(("127.0.0.2", port), backlog=0), socket.create_connection(("127.0.0.2", port)):
        assert webhook_post(f"http://hooks.example:{port}/", SECRET, b"{}", within_s=60) == ""
    assert len(listener.got) == 1


def test_paths_in_old_delivery_errors_are_masked() -> None:
    error = "Max retries exceeded with url: /CANARY (Caused by a timeout)"
    masked = error.replace("/CANARY", "…")
    notice_make("http://127.0.0.1:9/", error=error, text=error)
    Alarm.objects.create(kind="notices.not_taken", key="recipient:1", words=error)
    data = {"kind": "notices.not_taken", "words": error}
    event = Event.objects.create(type="alarms.opened", at=timezone.now(), data=data)
    migration = import_module("nfvportal.portal.notices.migrations.0006_errors_without_paths")
    with connection.cursor() as cursor:
        for statement in migration.STATEMENTS:
            cursor.execute(statement)
    event.refresh_from_db()
    assert Notice.objects.values_list("error", "text").get() == (masked, masked)
    assert (Alarm.objects.get().words, event.data["words"]) == (masked, masked)
