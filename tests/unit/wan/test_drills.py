"""Drills: only while the site bears them, at their time, and never taken for failures."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.drills import drill_cancel, drill_plan
from apps.wan.pairs.portal.models import Drill, FailoverEvent, SitePair, WanLink
from apps.wan.tasks import reconcile, record_failover, record_restore
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device
from tests.support.demo import failed_event, restored_event
from tests.support.people import token_client
from tests.unit.wan.link_reports import _lasting, _say

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def all_well(pair: SitePair) -> None:
    Device.objects.update(status="online")
    _say("up")


def planned(link: str = "dsl", in_s: int = 0) -> Drill:
    starts_at = timezone.now() + timedelta(seconds=in_s) if in_s else None
    return drill_plan(
        link=WanLink.objects.get(link__name=link), duration_s=30, starts_at=starts_at, actor="ada"
    )


def began(ago_s: int) -> None:
    Drill.objects.update(starts_at=timezone.now() - timedelta(seconds=ago_s))
    reconcile()


def cut_until_s(gateway: str = "gw-a") -> float:
    (asked,) = parse_gateway_spec(gateway_spec(Device.objects.get(name=gateway)) or {})
    assert asked.spec is not None
    return asked.spec.drill.until_s if asked.spec.drill else 0.0


def test_gateways_hear_of_a_drill_at_its_time_and_by_their_own_clocks() -> None:
    Device.objects.filter(name="gw-b").update(clock_offset_s=3600)
    planned(in_s=600)
    reconcile()
    assert not cut_until_s()
    began(5)
    assert cut_until_s() == Drill.objects.get().ends_at.timestamp() == cut_until_s("gw-b") + 3600
    began(31)
    assert (cut_until_s(), Drill.objects.get().state) == (0, "over")


@pytest.mark.parametrize(
    ("down", "silent", "words"),
    [
        (["fiber", "lte"], "", "only working link"),
        (["dsl"], "", "not up"),
        (["lte"], "gw-b", "is offline"),
    ],
)
def test_a_site_that_would_not_bear_it_is_left_alone(down: list[str], silent: str, words: str) -> None:
    planned(in_s=600)
    _say("down", *down)
    Device.objects.filter(name=silent).update(status="offline")
    with pytest.raises(InvalidInputError, match=words):
        planned()
    began(5)
    assert words in Drill.objects.get(state="cancelled").words


def test_a_drill_that_missed_its_time_is_not_made_up_for() -> None:
    planned(in_s=600)
    began(3600)
    assert Drill.objects.get().state == "cancelled"


def test_one_drill_at_a_time_until_it_is_called_off() -> None:
    drill = planned()
    with pytest.raises(InvalidInputError, match="another failover test"):
        planned("lte")
    drill_cancel(drill=drill, actor="bob")
    assert not cut_until_s()
    assert planned("lte").state == "running"


def test_a_link_that_stays_down_after_its_drill_has_failed() -> None:
    planned()
    record_failover(failed_event("dsl").pk)
    assert (FailoverEvent.objects.get().is_drill, _lasting()) == (True, {})
    began(3600)
    assert _lasting() == {"wan.link_down": "dsl"}
    record_restore(restored_event("dsl").pk)
    assert not FailoverEvent.objects.get().is_drill


def test_rest_starts_and_stops_a_test() -> None:
    client, path = token_client("operator", can_write=True), "/api/v1/wan/failover-tests/"
    started = client.post(path, {"link": "dsl"}, content_type="application/json").json()
    assert cut_until_s()
    assert client.delete(f"{path}{started['id']}/").status_code == 204
    (stopped,) = client.get(path).json()["results"]
    assert stopped["message"].startswith("stopped by")
