"""Internet access in the portal: defaults, specs, provider reports and alarms."""

from datetime import timedelta
from typing import Any

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.branches import Uplink, branch_add
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import pair_list, pair_parts
from apps.wan.tasks import reconcile, reconcile_state
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link
from nfvportal.server import prepare
from tests.unit.wan.branches import headquarters_make, pair_fields_save

pytestmark = pytest.mark.django_db


@pytest.fixture
def branch() -> SitePair:
    hub = headquarters_make()
    uplinks = [Uplink(hub.interfaces.get(name="wan0"), 10**8 // at, over=f"eth{at}") for at in (1, 2)]
    pair, _ = branch_add(
        name="lyon",
        headquarters=hub,
        networks=["10.1.1.0/24"],
        remote_networks=["10.200.0.0/24"],
        uplinks=uplinks,
        actor="test",
    )
    Interface.objects.create(device=pair.gateway_a, name="lan0", addresses=["10.1.1.1/24"])
    return pair


def specs_after(pair: SitePair, **fields: object) -> list[Any]:
    """Change a pair, and return what its two agents read."""
    pair_fields_save(entity=pair, fields=fields, actor="test")
    return [parse_gateway_spec(gateway_spec(each) or {})[0].spec for each in (pair.gateway_a, pair.gateway_b)]


def report(device: Device, first: str, age_s: int = 0) -> None:
    rows = [
        {"link": "lyon-eth1", "state": first, "is_active": first == "up", "has_route": True},
        {"link": "lyon-eth2", "state": "up", "is_active": first != "up", "has_route": True},
    ]
    at, data = timezone.now() - timedelta(seconds=age_s), {"pairs": [], "providers": rows}
    reconcile_state(
        Event.objects.create(
            type="wan.gateway.state", device_id=device.pk, at=at, severity="info", data=data
        ).pk
    )


def test_new_branch_breaks_out_locally(branch: SitePair) -> None:
    a, b = specs_after(branch)
    assert a.internet.mode == "local"
    assert (a.proxy, b.internet, a.remote_prefixes) == (None, None, ("10.200.0.0/24",))


def test_a_pair_without_targets_follows_the_portal_wide_setting(branch, settings, admin_client):
    def sent():
        prepare.reconcile(is_portal_down=True)  # as at a restart
        state = DesiredState.objects.get(device=branch.gateway_a, role="wan.gateway")
        return parse_gateway_spec(state.spec)[0].spec.internet.targets

    settings.INTERNET_TARGETS = "192.0.2.6"
    assert sent() == ("192.0.2.6",)
    settings.INTERNET_TARGETS = "192.0.2.7,192.0.2.8"
    assert sent() == ("192.0.2.7", "192.0.2.8")
    report(branch.gateway_a, "down")
    assert (
        "from 192.0.2.7, 192.0.2.8." in pair_parts(pair_list().get())["internet"]["providers"][0]["message"]
    )
    page = admin_client.get(f"/config/objects/wan.site_pairs/{branch.pk}/").text
    assert 'placeholder="Default: 192.0.2.7, 192.0.2.8"' in page
    specs_after(branch, internet_targets=["192.0.2.9", "2001:db8::9"])
    assert sent() == ("192.0.2.9",)


def test_existing_pair_stays_unmanaged(pair: SitePair) -> None:
    with pytest.raises(InvalidInputError, match="needs an Internet uplink"):
        specs_after(pair, internet_access="local")
    Link.objects.filter(name="fiber").update(tunnel_port=40_007)
    specs = specs_after(pair, internet_access="", remote_prefixes=["0.0.0.0/0"])
    assert [(each.internet, each.proxy) for each in specs] == [(None, None)] * 2


@pytest.mark.parametrize(
    ("fields", "mode"),
    [
        ({"internet_access": "headquarters"}, "headquarters"),
        ({"remote_prefixes": ["0.0.0.0/0"]}, "headquarters"),
        ({"internet_classes": ["voice=headquarters"]}, "local"),
    ],
)
def test_headquarters_translates_and_bonds_only_internet_traffic(
    branch: SitePair, fields: dict[str, object], mode: str
) -> None:
    a, b = specs_after(branch, **fields)
    assert (a.internet.mode, b.internet.mode, a.remote_prefixes.count("0.0.0.0/0")) == (
        mode,
        "headquarters",
        1,
    )
    assert "10.0.0.0/8" in a.proxy.bypass_prefixes
    assert b.proxy.bypass_prefixes == ("0.0.0.0/0",)
    assert specs_after(branch, tcp_bypass=["0.0.0.0/0"])[0].proxy is None


@pytest.mark.parametrize(
    ("field", "value", "message"),
    [
        ("internet_classes", ["voice=lte"], "like voice=headquarters"),
        ("internet_classes", ["bulk=off", "bulk=local"], "listed twice"),
        ("internet_targets", ["example.com"], "IPv4 address"),
        ("internet_inbound", ["dscp:46"], "like tcp:443"),
    ],
)
def test_bad_settings_name_their_field(branch: SitePair, field: str, value: object, message: str) -> None:
    with pytest.raises(InvalidInputError, match=f"{field}.*{message}"):
        specs_after(branch, **{field: value})


def test_provider_failure_is_shown_and_raises_an_alarm_until_it_ends(branch: SitePair) -> None:
    Device.objects.update(status="online")
    alarms = Alarm.objects.filter(kind="wan.provider_down", lasts=True)
    report(branch.gateway_a, "down")
    report(branch.gateway_a, "up", age_s=60)
    report(branch.gateway_a, "nonsense")
    report(branch.gateway_b, "up")
    shown = pair_parts(pair_list().get())["internet"]["providers"]
    assert [(row["state"], row["is_active"]) for row in shown] == [("down", False), ("up", True)]
    assert alarms.get().words.endswith("Local break-out uses lyon-eth2.")
    report(branch.gateway_a, "up")
    assert not alarms.exists()


def test_a_provider_is_not_blamed_while_the_report_of_its_return_may_be_waiting(branch, monkeypatch):
    Device.objects.update(status="online")
    alarms = Alarm.objects.filter(kind="wan.provider_down", lasts=True)
    link = branch.links.get(link__name="lyon-eth1")
    link.states.create(device=branch.gateway_a, state="up", since=timezone.now())
    with monkeypatch.context() as storm:
        storm.setattr("apps.wan.pairs.portal.alarms.is_storm", lambda: True)
        report(branch.gateway_a, "down", age_s=60)
    assert not alarms.exists()
    reconcile()
    assert alarms.exists()


def test_only_a_branch_with_internet_links_gets_the_longer_probe_interval(branch: SitePair) -> None:
    direct, _ = branch_add(
        name="nice",
        headquarters=branch.gateway_b,
        networks=["10.1.9.0/24"],
        remote_networks=["10.200.0.0/24"],
        uplinks=[Uplink(branch.gateway_b.interfaces.get(name="wan0"), 10**8)],
        actor="test",
    )
    assert direct.probe_interval_ms == 10
    assert specs_after(branch)[0].detector.interval_ms == 50
