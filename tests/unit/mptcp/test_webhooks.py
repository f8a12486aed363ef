"""Webhooks: a real server gets signed changes, in order, once; what it refuses comes again later."""

import json
from datetime import timedelta
from typing import Any

import pytest
from django.utils import timezone

from apps.mptcp.models import ChangeLog, Subscription
from apps.mptcp.services.webhooks import changes_deliver
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.notices.webhooks import signature
from tests.support.people import token_client
from tests.support.receivers import DRIP, Listener
from tests.support.receivers import listener as listener

pytestmark = pytest.mark.django_db
URL = "/api/v1/mptcp/subscriptions/"


def seqs_of(listener: Listener) -> list[list[int]]:
    """Return the numbers of each batch."""
    return [[change["seq"] for change in body["changes"]] for body in listener.bodies()]


def subscribed(listener: Listener, **fields: Any) -> dict[str, Any]:
    client = token_client("operator", can_write=True, name="subscriber")
    answer = client.post(URL, {"url": listener.url, **fields}, content_type="application/json")
    assert answer.status_code == 201, answer.content
    return answer.json()


def happened(*kinds: str) -> list[int]:
    return [ChangeLog.objects.create(kind=kind, at_s=1.0, data={"n": 1}).pk for kind in kinds]


def test_changes_arrive_signed_and_once(listener: Listener) -> None:
    happened("connection_found")
    made = subscribed(listener)
    seqs = happened("connection_found", "subflow_joined")
    assert changes_deliver() == 1
    assert seqs_of(listener) == [seqs], "what was before the subscription is not told"
    headers, body = listener.got[0]
    expected = signature(made["secret"], headers["X-Nfvportal-Timestamp"], body)
    assert headers["X-Nfvportal-Signature"] == expected
    assert json.loads(body)["last_seq"] == seqs[-1]
    assert changes_deliver() == 0
    assert len(listener.got) == 1


def test_replay_begins_behind_a_number_and_keeps_to_the_kinds(listener: Listener) -> None:
    seqs = happened("connection_found", "subflow_joined", "subflow_left", "subflow_joined")
    subscribed(listener, after=seqs[0], kinds=["subflow_joined"])
    changes_deliver()
    assert seqs_of(listener) == [[seqs[1], seqs[3]]]
    assert Subscription.objects.get().sent_seq == seqs[3]


@pytest.mark.parametrize("answer", [500, 302, 404])
def test_what_is_not_taken_comes_again_after_a_pause(listener: Listener, answer: int) -> None:
    subscribed(listener)
    seqs = happened("connection_found")
    listener.answers = [answer]
    assert changes_deliver() == 0
    row = Subscription.objects.get()
    assert (row.failure_count, row.last_error) == (1, f"HTTP status {answer}")
    assert changes_deliver() == 0
    assert len(listener.got) == 1, "not before the pause is over"
    Subscription.objects.update(retry_at=timezone.now())
    assert changes_deliver() == 1
    assert seqs_of(listener) == [seqs, seqs]
    assert Subscription.objects.get().failure_count == 0


def test_pause_doubles_up_to_a_limit(listener: Listener) -> None:
    subscribed(listener)
    happened("connection_found")
    for failures, pause_s in ((0, 1), (1, 2), (5, 32), (30, 300)):
        listener.answers = [503]
        Subscription.objects.update(retry_at=None, failure_count=failures)
        before = timezone.now()
        changes_deliver()
        retry_at = Subscription.objects.get().retry_at
        assert retry_at is not None
        assert before <= retry_at - timedelta(seconds=pause_s) <= timezone.now()


def test_subscriber_that_is_away_is_noted(listener: Listener) -> None:
    subscribed(listener)
    happened("connection_found")
    listener.end()
    assert changes_deliver() == 0
    assert "refused" in Subscription.objects.get().last_error


def test_a_subscriber_with_a_bad_address_or_key_is_nobody_elses_trouble(listener: Listener) -> None:
    """Rows that came before their checks; they stand first."""
    beyond = Subscription.objects.create(url="http://127.0.0.1:99999/", secret_sealed=seal("s"))
    Subscription.objects.create(url=listener.url, secret_sealed="sealed with a key that is lost")
    subscribed(listener)
    seqs = happened("connection_found")
    assert changes_deliver() == 1
    assert seqs_of(listener) == [seqs]
    beyond.refresh_from_db()
    assert (beyond.failure_count, "ort" in beyond.last_error) == (1, True)


@pytest.mark.parametrize(
    "url",
    [
        "ftp://host/",
        "http://",
        "http://user:word@host/",
        "file:///etc/passwd",
        "http://169.254.169.254/",
        "http://0.0.0.0/",
        "http://host:99999/",
        "http://host:0/",
        "http://[::1/",
    ],
)
def test_addresses_that_are_none_are_refused(url: str) -> None:
    client = token_client("operator", can_write=True)
    answer = client.post(URL, {"url": url}, content_type="application/json")
    assert answer.status_code == 400


def test_secret_is_shown_once_and_subscriptions_end(listener: Listener) -> None:
    made = subscribed(listener)
    client = token_client("operator", can_write=True, name="other")
    shown = client.get(f"{URL}{made['id']}/").json()
    assert "secret" not in shown
    assert made["secret"] not in Subscription.objects.get().secret_sealed
    assert client.delete(f"{URL}{made['id']}/").status_code == 204
    happened("connection_found")
    assert changes_deliver() == 0


@pytest.mark.slow
def test_a_subscriber_that_answers_a_byte_now_and_then_holds_nobody(listener: Listener) -> None:
    subscribed(listener)
    happened("connection_found")
    listener.answers = [DRIP]
    changes_deliver()  # without a limit on the whole request, the response would end in success
    assert Subscription.objects.get().last_error == "no response within 10 s"
