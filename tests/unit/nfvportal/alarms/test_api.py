"""Alarms by REST and by the live stream."""

from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
import pytest_asyncio
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from nfvportal.portal.alarms import services
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import CLOSED_SHOWN
from tests.support.alarms import alarm_make
from tests.support.live import Data, assert_stream_consistent
from tests.support.people import session_client
from tests.support.web import WebServer, in_database, token_of, user_make, web_serve

pytestmark = pytest.mark.django_db(transaction=True)


@pytest.mark.slow
def test_list_filters_pages_and_refuses() -> None:
    client = session_client("viewer")
    now = timezone.now()
    for number in range(5):
        alarm_make(f"link:{number}", opened_at=now - timedelta(seconds=number))
    alarm_make("site_pair:1/link:9", kind="wan.site_cut_off", closed_at=now)

    def keys(query: str) -> list[str]:
        answer = client.get(f"/api/v1/alarms/{query}").json()
        more = keys("?" + answer["next"].partition("?")[2]) if answer["next"] else []
        return [row["key"] for row in answer["results"]] + more

    assert keys("?state=open&page_size=2") == [f"link:{number}" for number in range(5)]
    assert (
        keys("?severity=critical")
        == keys("?state=closed")
        == keys("?about=site_pair:1")
        == ["site_pair:1/link:9"]
    )
    assert keys("?about=link:1&kind=wan.link_down") == ["link:1"]
    for query in ("?state=ajar", "?severity=alarm", "?kind=none", "?page=2"):
        assert client.get(f"/api/v1/alarms/{query}").status_code == 400


def test_an_operator_acknowledges_one_or_several_and_another_takes_over() -> None:
    ann, bob = (session_client("operator", name=name) for name in ("ann", "bob"))
    ids = [alarm_make(f"link:{number}").pk for number in range(2)]

    def post(client: Client, path: str, **body: object) -> Data:
        return client.post(f"/api/v1/alarms/{path}/", body, content_type="application/json").json()

    def users(alarms: Data) -> list[str]:
        return [alarm["acknowledged_by"] for alarm in alarms]

    assert post(ann, f"{ids[0]}/acknowledge")["acknowledged_by"] == "ann"
    assert users(post(bob, "acknowledge", alarms=ids)) == ["ann", "bob"]
    assert users(post(bob, "unacknowledge", alarms=ids)) == ["ann", ""]
    assert users(post(bob, "acknowledge", alarms=ids, previous_user="ann")) == ["bob", ""]
    alarm = post(bob, f"{ids[0]}/unacknowledge")
    assert [step["action"] for step in alarm["history"]] == ["acknowledged", "acknowledged", "unacknowledged"]


@pytest_asyncio.fixture
async def server(tmp_path: Path) -> AsyncIterator[WebServer]:
    async with web_serve(tmp_path) as web:
        yield web


def fold(state: Data, event: str, data: Data) -> Data:
    """What a page does with an event; of two versions of an alarm it keeps the newer."""
    assert event == "alarm_changed"
    rows = {row["id"]: row for row in (*state["open"], *state["closed"])}
    alarm = data["alarm"]
    if alarm["version"] > rows.get(alarm["id"], {"version": -1})["version"]:
        rows[alarm["id"]] = alarm
    worst_first = sorted(
        (row for row in rows.values() if row["state"] == "open"),
        key=lambda row: (row["severity"] != "critical", -row["opened_at_s"], -row["id"]),
    )
    closed = sorted(
        (row for row in rows.values() if row["state"] == "closed"),
        key=lambda row: (-row["closed_at_s"], -row["id"]),
    )
    return {"open": worst_first, "closed": closed[:CLOSED_SHOWN]}


@pytest.mark.slow
async def test_snapshot_and_events_equal_a_fresh_snapshot(
    server: WebServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    def act() -> None:
        told = {"subject": "hq", "words": "Nothing reaches the headquarters."}
        for number in range(CLOSED_SHOWN + 2):
            services.alarm_report(kind="wan.pair_incomplete", key=f"site_pair:{number}", **told)
            services.alarm_report(kind="wan.site_cut_off", key=f"site_pair:{number}", **told)
            services.alarm_report(kind="wan.site_cut_off", key=f"site_pair:{number}", **told)
            services.alarm_clear(kind="wan.pair_incomplete", key=f"site_pair:{number}")
        user = User.objects.create_user("ann")
        services.alarm_take(alarm=Alarm.objects.filter(closed_at=None).latest("id"), user=user)
        services.alarms_clear_where(about="site_pair:3")

    for name in ("wan.pair_incomplete", "wan.site_cut_off"):
        monkeypatch.setitem(KINDS, name, replace(KINDS[name], opens_after_s=0, closes_after_s=0))
    token = await in_database(lambda: token_of(user_make("viewer", "viewer")))
    await assert_stream_consistent(server, token, "alarms", lambda: in_database(act), fold)
