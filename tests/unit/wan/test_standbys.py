"""Two gateways at one site, as the portal sees them."""

import re
from datetime import timedelta
from importlib import import_module
from typing import Any

import pytest
from django.apps import apps as django_apps
from django.db.models import F
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_settings
from apps.wan.formats.settings import check_standby_time
from apps.wan.gateway.portal.specs import gateway_spec, gateway_specs
from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import LinkState, SitePair
from apps.wan.pairs.portal.selectors import pair_data, pair_list, site_addresses
from apps.wan.standby.agent.vrrp import _settings as keepalived_settings
from apps.wan.standby.agent.watchdog import Watchdog
from apps.wan.standby.portal.models import Standby
from apps.wan.standby.portal.services import standby_add, standby_delete, standby_save
from apps.wan.standby.portal.takeover import takeover_of
from apps.wan.tasks import reconcile_state, record_failover
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet.reported_interfaces import interface_reports_store
from nfvportal.portal.fleet.takeovers import NOT_READY, standby_alarms_sweep
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.models import Device, DeviceMark
from tests.support.demo import failed_event
from tests.unit.wan.link_reports import _lasting

pytestmark = pytest.mark.django_db
KEYS = {"gw-a": "a" * 59 + "=", "gw-a2": "b" * 59 + "="}


@pytest.fixture
def standby(pair: SitePair) -> Standby:
    standby_add(
        standby=Standby(gateway=pair.gateway_a, addresses=site_addresses(pair.gateway_a)), actor="ada"
    )
    return Standby.objects.get()


def tell(name: str, is_active: bool, ago_s: int = 0, **more: object) -> None:
    event = Event.objects.create(
        type="wan.gateway.state",
        device_id=Device.objects.get(name=name).pk,
        at=timezone.now() - timedelta(seconds=ago_s),
        data={"pairs": [], "twin": {"is_active": is_active, "public_key": KEYS[name], **more}},
    )
    reconcile_state(event.pk)


def spec_of(name: str) -> Any:
    return gateway_spec(Device.objects.get(name=name))


def test_a_takeover_leaves_the_shared_addresses_in_the_inventory(standby: Standby) -> None:
    standby.gateway.interfaces.update(is_learned=True)
    columns = {"name": ["wan-lte"], "mac": [""], "addresses": [["172.31.1.2/24"]]}
    interface_reports_store([(standby.gateway_id, columns)])
    row = standby.gateway.interfaces.get(name="wan-lte")
    assert (row.addresses, row.reported_addresses) == (["192.0.2.9/30"], ["172.31.1.2/24"])


def test_both_get_the_same_pairs_and_each_other_s_key(standby: Standby) -> None:
    tell("gw-a", True)
    assert spec_of("gw-a")["pairs"] == spec_of("gw-a2")["pairs"]
    first, second = (parse_settings(spec_of(name)).standby for name in KEYS)
    assert (first.is_first, first.peer_key, second.is_first, second.peer_key) == (
        True,
        "",
        False,
        KEYS["gw-a"],
    )
    assert first.addresses[0] == ("lan0", "10.1.1.1/24")
    assert ("wan-lte", "192.0.2.9/30") in first.addresses


def test_a_gateway_insists_on_the_tunnel_only_while_the_other_reports_one_to_it(standby: Standby) -> None:
    def insisting() -> list[str]:
        return [name for name in KEYS if parse_settings(spec_of(name)).standby.peer_has_tunnel]

    tell("gw-a", True)
    tell("gw-a2", False)
    tell("gw-a", True, tunnel_to=KEYS["gw-a2"])
    assert insisting() == ["gw-a2"]
    assert "unprotected" in takeover_of(Standby.objects.get()).exposure
    tell("gw-a2", False, tunnel_to=KEYS["gw-a"])
    assert (insisting(), takeover_of(Standby.objects.get()).exposure) == (list(KEYS), "")
    tell("gw-a2", False)  # its agent was rolled back
    assert insisting() == ["gw-a2"]


def test_all_gateways_at_once_get_what_each_gets_alone(standby: Standby) -> None:
    headquarters = SitePair.objects.get().gateway_b
    standby_add(standby=Standby(gateway=headquarters, addresses=site_addresses(headquarters)), actor="ada")
    devices = list(Device.objects.all())
    assert gateway_specs(devices) == [gateway_spec(device) for device in devices]
    assert sum(spec is not None for spec in gateway_specs(devices)) == 4


def test_who_takes_over_speaks_for_the_site(standby: Standby) -> None:
    tell("gw-a", True)
    tell("gw-a2", True)
    tell("gw-a2", False, ago_s=5)  # overtaken on its way
    assert pair_data(pair_list().get())["a"]["gateway"] == "gw-a2"
    assert Event.objects.get(type="wan.gateway_took_over").subject == "gw-a2"
    DeviceMark.objects.all().delete()
    event = failed_event("dsl")
    Event.objects.filter(pk=event.pk).update(device_id=standby.device_id)
    record_failover(event.pk)
    assert LinkState.objects.get(state="down").device == standby.gateway
    assert standby.device_id in DeviceMark.objects.values_list("device_id", flat=True), "it gets the new map"


def test_two_that_both_work_are_an_alarm_but_not_one_that_died_at_work(standby: Standby) -> None:
    Device.objects.update(status="online")
    for name in KEYS:
        tell(name, True)
    assert "wan.both_active" in _lasting()
    Device.objects.filter(name="gw-a").update(status="offline")
    assert "wan.both_active" not in _lasting()


def test_the_second_one_goes_first_and_its_key_with_it(standby: Standby) -> None:
    tell("gw-a2", False)
    with pytest.raises(InvalidInputError, match="remove gw-a2 first"):
        standby_delete(standby=standby, actor="ada")
    standby.device = None
    standby_save(standby=standby, actor="ada")
    assert (spec_of("gw-a2"), spec_of("gw-a")["twin"]["peer_key"]) == (None, "")
    standby_delete(standby=standby, actor="ada")
    assert "twin" not in spec_of("gw-a")


def test_what_cannot_work_is_refused(standby: Standby) -> None:
    for addresses in (
        [],
        ["10.1.1.1/24"],
        ["lan0=fd00::1/64"],
        ["lan0\n}=10.1.1.1/24"],
        ["lan0=10.1.1.1/33"],
        5,
    ):
        standby.addresses = addresses
        with pytest.raises(InvalidInputError, match=r"^addresses"):
            standby_save(standby=standby, actor="ada")
    for name in ("gw-a", "gw-b", "branch-host"):
        standby.device = Device.objects.get(name=name)
        with pytest.raises(InvalidInputError, match=r"^device"):
            standby_save(standby=standby, actor="ada")


def test_the_inventory_follows_the_election_also_after_an_upgrade(standby):
    rows = Device.objects.exclude(standby_for=None).values_list("name", "standby_for__name", "has_taken_over")
    assert rows.get() == ("gw-a2", "gw-a", False)
    tell("gw-a", True, ago_s=9)
    tell("gw-a2", True)
    assert rows.get() == ("gw-a2", "gw-a", True)
    Device.objects.update(standby_for=None, has_taken_over=False)
    import_module("apps.wan.migrations.0029_record_standbys").record(django_apps, None)
    assert rows.get() == ("gw-a2", "gw-a", True)


@pytest.mark.parametrize(
    ("state", "phrase"),
    [
        ("working", "through any uplink that has no shared address"),
        ("missing", "gw-a2 lacks conntrackd"),
        ("waiting", "gw-a2 does not hear the other gateway"),
        (["odd"], "gw-a2 has not reported"),
    ],
)
def test_connections_count_as_synchronised_only_if_both_gateways_say_so(standby, state, phrase):
    Device.objects.update(status="online")
    WanSettings.objects.update(internet_access="local")
    tell("gw-a", True, sync="working", address="10.1.1.2")
    tell("gw-a2", False, sync=state, address="1.1.1.1 }")
    found = takeover_of(Standby.objects.get())
    assert (phrase in found.ended[0], found.is_synchronised) == (True, state == "working")
    assert [parse_settings(spec_of(name)).standby.peer_address for name in KEYS] == ["", "10.1.1.2"]


def test_a_standby_whose_gateway_role_fails_is_not_ready(standby):
    Device.objects.update(status="online")
    tell("gw-a", True)
    tell("gw-a2", False)
    marked_reconcile()
    standby.device.desired_states.update(
        applied_revision=F("revision"), applied_ok=False, applied_error="no lan1"
    )
    standby_alarms_sweep()
    machine = takeover_of(Standby.objects.get()).machines[1]
    assert (machine.status, machine.detail) == ("not ready", Alarm.objects.get(kind=NOT_READY).words)
    assert machine.detail.endswith(" wan.gateway: no lan1.")


def test_the_takeover_times_are_settings(standby, settings, tmp_path):
    def applied():
        spec = parse_settings(spec_of("gw-a")).standby
        text = keepalived_settings(spec, "10.1.1.2", Watchdog(tmp_path).tracking(spec.agent_timeout_s))
        return spec.hold_down_s, re.findall(r"(?:interval|fall|preempt_delay) \d+", text)

    assert applied() == (30, ["interval 2", "fall 10", "preempt_delay 10"])
    assert not [key for key in spec_of("gw-a")["twin"] if key.endswith("_s")], "an upgrade changes no spec"
    settings.STANDBY_HOLD_DOWN_S = "8"
    settings.STANDBY_PREEMPT_S = "6"
    settings.STANDBY_AGENT_TIMEOUT_S = "7"
    assert applied() == (8, ["interval 2", "fall 4", "preempt_delay 6"])


@pytest.mark.parametrize("text", ["4", "601", "7.5", "1 min", ""])
def test_a_takeover_time_has_limits(text):
    with pytest.raises(InvalidInputError, match="from 5 to 600"):
        check_standby_time(text)
