"""Booking, status and measurements of reservations, through the public queries and actions."""

import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.utils import timezone

from apps.wan.reservations.portal.models import Reservation
from apps.wan.tasks import delete_released
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.inventory.models import Link, Site
from tests.support.interfaces import act, query, undo
from tests.support.people import session_client
from tests.unit.wan.link_reports import _measure, _say, spec
from tests.unit.wan.reservations import confirm_reservations

pytestmark = pytest.mark.usefixtures("pair")
M = 1_000_000
DEMAND = {
    "name": "video",
    "pair": "branch-hq",
    "links": ["fiber", "dsl"],
    "up_bps": 10 * M,
    "down_bps": 5 * M,
}


def reserve(**changes):
    return act("wan.reserve", **{**DEMAND, "matches": [{"remote_ports": "443"}], **changes})


def shown():
    return next(iter(query("wan.reservations", names=["video"])["reservations"]), None)


def free(**filters):
    links = query("wan.link_capacity", **filters)["links"]
    return {row["link"]: (row["free_up_bps"] / M, row["free_down_bps"] / M) for row in links}


@pytest.mark.slow
def test_status_waits_for_both_gateways():
    assert [reserve().output["is_changed"] for _ in range(2)] == [True, False]
    assert spec("gw-b").reservations[0].demand.rates == (10 * M, 5 * M)
    confirm_reservations(sides="a")
    assert (shown()["status"], shown()["problem"]) == ("pending", "waiting for gw-b")
    confirm_reservations(sides="b", problem="lacks tc")
    assert (shown()["status"], shown()["problem"]) == ("failed", "gw-b lacks tc")
    confirm_reservations()
    assert shown()["status"] == "applied"
    reserve(up_bps=20 * M)
    assert (shown()["status"], shown()["is_degraded"]) == ("pending", False)
    assert [act("wan.release", name="video").output["is_changed"] for _ in range(2)] == [True, False]
    confirm_reservations(sides="a")
    delete_released()
    assert (shown()["status"], free()["fiber"], spec().reservations) == ("removing", (45, 45), ())
    confirm_reservations()
    assert shown() is None
    delete_released()
    assert spec().released == ()


def test_release_ends_although_old_agents_never_report():
    undo(reserve())
    delete_released()
    assert shown()["status"] == "removing"
    Reservation.objects.update(released_at=timezone.now() - timedelta(minutes=1))
    delete_released()
    assert shown() is None


def test_each_direction_is_booked_on_the_first_link():
    Link.objects.filter(name="fiber").update(upload_bps=20 * M)
    _measure(5e6)
    first = reserve()
    assert free() == {"fiber": (8, 40), "dsl": (18, 18), "lte": (9, 9)}
    assert free(without=["video"])["fiber"] == (18, 45)
    with pytest.raises(StateConflictError, match="fiber has 8 Mbit/s free from the branch"):
        reserve(name="second")
    grown = reserve(up_bps=18 * M)
    with pytest.raises(StateConflictError, match="has changed since"):
        undo(first)
    undo(grown)
    undo(act("wan.release", name="video"))
    assert (free()["fiber"], shown()["status"]) == ((8, 40), "pending")


@pytest.mark.django_db(transaction=True)
def test_concurrent_requests_never_overbook():
    def attempt(number):
        try:
            return bool(reserve(name=f"r{number}"))
        except StateConflictError:
            return False
        finally:
            connection.close()

    with ThreadPoolExecutor(8) as pool:
        assert sum(pool.map(attempt, range(8))) == 4


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"links": ["fiber", "fiber"]}, "each once"),
        ({"links": []}, "one or more of fiber, dsl, lte"),
        ({"pair": "other"}, "no site pair"),
        ({"name": ""}, "name"),
        ({"max_up_bps": M}, "at least up_bps"),
        ({"requires_encryption": True}, "fiber is not encrypted"),
        ({"owner_url": "//example.com/"}, "owner_url"),
        ({"matches": []}, "matches"),
        ({"matches": [{"remote_ports": "80 accept"}]}, "remote_ports"),
        ({"matches": [{"protocol": "icmp", "branch_ports": "1"}]}, "protocol"),
        ({"matches": [{"branch_prefix": "10.1.1.0/24", "remote_prefix": "::/0"}]}, "IP version"),
    ],
)
def test_bad_input_is_named(changes, message):
    with pytest.raises(InvalidInputError, match=message):
        reserve(**changes)


def test_a_link_that_loses_its_encryption_is_no_longer_allowed():
    for port, name in enumerate(DEMAND["links"], 40100):
        Link.objects.filter(name=name).update(tunnel_port=port)
    reserve(requires_encryption=True)
    Link.objects.filter(name="fiber").update(is_trusted=True)
    assert spec().reservations[0].demand.links == ("dsl",)


def test_preview_names_who_degrades():
    _say("up")
    reserve(name="backup", links=["dsl"])
    high, low = (query("wan.reservation_preview", **DEMAND, priority=each) for each in (200, 50))
    assert high["failures"][0] == {
        "failed_link": "fiber",
        "link": "dsl",
        "is_degraded": False,
        "degraded": ["backup"],
    }
    assert (high["survives_link_failure"], low["survives_link_failure"]) == (True, False)


def test_measurements_add_up_and_age():
    reserve()
    now_s = time.time()
    confirm_reservations(80, at_s=now_s - 30, sent_bytes=100)
    assert (shown()["is_stale"], shown()["recent"]["rtt_p99_ms"], shown()["link"]) == (True, None, None)
    for _ in range(2):
        confirm_reservations(10, at_s=now_s, sent_bytes=50, lost_count=10, link="dsl", granted_bps=6 * M)
    confirm_reservations(histogram=[[10**6, 1]])
    row = shown()
    assert (row["is_degraded"], row["link"], row["up"]["total_bytes"]) == (True, "dsl", 150)
    assert (row["recent"]["loss_ratio"], row["total"]["probe_count"]) == (0.2, 90)
    assert 10 <= row["recent"]["rtt_p99_ms"] <= 10.5


@pytest.mark.slow
def test_a_full_pair_is_read_in_few_queries(django_assert_max_num_queries):
    for number in range(32):
        reserve(name=f"r{number}", up_bps=M, down_bps=M)
    with pytest.raises(StateConflictError, match="maximum of 32"):
        reserve()
    with django_assert_max_num_queries(11):
        assert free()["fiber"] == (13, 13)
        assert len(query("wan.reservations")["reservations"]) == 32


def test_restricted_users_see_only_their_sites():
    reserve()
    session_client("operator", name="ada")
    User.objects.get(username="ada").site_limits.create(site=Site.objects.create(name="other"))
    user = User.objects.get(username="ada")
    assert query("wan.reservations", user) == {"reservations": []}
    assert query("wan.link_capacity", user) == {"links": [], "pairs": []}
