"""The pages of devices: those that need somebody first; by role what each should do, what it does, and why not."""

from datetime import timedelta
from typing import Any

import pytest
from django.test import Client
from django.utils import timezone

from apps.wan.models import SitePair
from nfvportal.desired import spec_summary
from nfvportal.inventory.desired_states import (
    desired_state_applied,
    device_reconcile,
    devices_reconcile,
    marked_reconcile,
)
from nfvportal.inventory.device_words import device_lines
from nfvportal.inventory.models import DesiredState, Device, Interface, Site
from tests.support.demo import pairs_make
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
GATEWAY = "wan.gateway"


@pytest.fixture
def viewer(db: None) -> Client:
    return session_client("viewer")


def page_of(client: Client, device: Device | None = None) -> str:
    """Return the page of a device, or the list, with the white space of a browser."""
    answer = client.get(device.get_absolute_url() if device else "/devices/")
    assert answer.status_code == 200
    return " ".join(answer.content.decode().split())


def answer(device: Device, role: str, error: str | None = None) -> None:
    """Let a device that is online say how its newest spec went."""
    Device.objects.filter(pk=device.pk).update(status="online", status_since=timezone.now())
    revision = DesiredState.objects.get(device=device, role=role).revision
    desired_state_applied(device_id=device.pk, role=role, revision=revision, ok=error is None, error=error)


def test_an_empty_portal_says_how_to_begin(viewer: Client) -> None:
    page = page_of(viewer)
    assert "No device is entered yet" in page
    assert "Paste that line on the device" in page
    assert "/admin/" not in page
    assert "/admin/inventory/device/import/" in page_of(session_client("admin", is_staff=True))


@pytest.mark.parametrize(
    ("role", "spec", "text"),
    [
        (
            GATEWAY,
            {"pairs": [{"name": "a"}, {"name": "b", "problem": "x"}]},
            "Gateway of 2 site pairs, of which 1 cannot be set up yet",
        ),
        (
            "chains.switch",
            {"groups": {"01:00": ["p1"]}},
            "Joins the servers and copies frames to 1 group of ports",
        ),
        (
            "mptcp.sensor",
            {"interface": "lan0", "sampling_ratio": 0.005},
            "Samples 0.5 % of the packets at lan0",
        ),
        ("mptcp.collector", {"exporters": [{"address": "::1"}]}, "Takes the samples of 1 exporter: ::1"),
        ("mptcp.enforcer", {"verdicts": [{}, {}]}, "Blocks 2 connections with all their subflows"),
    ],
)
def test_specs_have_words_with_numbers(role: str, spec: dict[str, Any], text: str) -> None:
    assert spec_summary(role, Device(), spec).text == text


def test_a_device_says_what_it_should_do_does_and_why_not(viewer: Client, pair: SitePair) -> None:
    devices_reconcile()
    device = pair.gateway_a
    page = page_of(viewer, device)
    assert "<h1>Device gw-a</h1>" in page
    assert 'Gateway of 1 site pair: <a href="/wan/pairs/branch-hq/">branch-hq</a>.' in page
    assert "An administrator gets one line here" in page
    assert f'data-alarms="device:{device.pk} /wan/pairs/branch-hq/"' in page
    key = DesiredState.objects.get(device=device, role=GATEWAY).spec["pairs"][0]["probe"]["key"]
    assert key not in page
    answer(device, GATEWAY)
    page = page_of(viewer, device)
    assert "Applied at" in page
    assert "gets one line" not in page
    answer(device, GATEWAY, "interface wan-dsl: does not exist")
    page = page_of(viewer, device)
    assert "It refuses what it should do as wan.gateway: interface wan-dsl: does not exist" in page
    assert "tries again by itself" in page


def test_a_host_that_misses_an_address_says_so(viewer: Client, pair: SitePair) -> None:
    host = Device.objects.filter(roles__contains=["wan.host"], site=pair.gateway_a.site).first()
    assert host is not None
    device_reconcile(host.pk)
    assert "Host of 1 site pair, with 3 addresses for Multipath TCP (10.1.1." in page_of(viewer, host)
    Interface.objects.filter(device=host).update(addresses=[])
    device_reconcile(host.pk)
    assert "needs an address in one of its site&#x27;s virtual subnets" in page_of(viewer, host)


def test_those_that_need_somebody_come_first(pair: SitePair) -> None:
    site = Site.objects.create(name="order")
    names = ("offline", "refused", "incomplete", "late", "never connected", "waiting", "online", "no role")
    rows = {
        name: Device.objects.create(
            name=f"{9 - at}", site=site, kind="host", roles=[] if name == "no role" else [GATEWAY]
        )
        for at, name in enumerate(names)
    }
    now = timezone.now()
    for name, device in rows.items():
        status = {"offline": "offline", "never connected": "unknown", "no role": "unknown"}.get(
            name, "online"
        )
        Device.objects.filter(pk=device.pk).update(status=status)
        if name != "no role":
            state = DesiredState.objects.create(device=device, role=GATEWAY, spec={"pairs": []}, size_bytes=9)
            told: dict[str, Any] = {
                "refused": {"applied_revision": 1, "applied_ok": False, "applied_error": "no {such} thing"},
                "incomplete": {"problem": "half of it is missing"},
                "late": {"changed_at": now - timedelta(minutes=3)},
                "online": {"applied_revision": 1, "applied_ok": True},
            }.get(name, {"changed_at": now})
            DesiredState.objects.filter(pk=state.pk).update(**told)
    lines = device_lines(Device.objects.filter(site=site).select_related("site"))
    assert tuple(line.name for line in lines) == names
    assert lines[1].sentence == "It refuses what it should do as wan.gateway: no {such} thing"
    assert [line.needs_somebody for line in lines] == [True] * 5 + [False] * 3


def test_four_hundred_devices_take_as_few_queries_as_one(
    viewer: Client, pair: SitePair, django_assert_max_num_queries: Any
) -> None:
    pairs_make(400)
    rows = Device.objects.filter(roles=[GATEWAY])
    DesiredState.objects.bulk_create(
        DesiredState(device=row, role=GATEWAY, spec={}, size_bytes=2) for row in rows
    )
    page_of(viewer)
    with django_assert_max_num_queries(8):
        page = page_of(viewer)
    assert page.count("<tr") > 400
    marked_reconcile()
    with django_assert_max_num_queries(14):
        page = page_of(viewer, Device.objects.get(name="hq-gw"))
    assert page.count("b001-") == 4


def test_agents_of_another_version_are_told_and_can_be_updated(pair: SitePair) -> None:
    admin = session_client("admin")
    assert "another version" not in page_of(admin)
    Device.objects.filter(name="gw-a").update(status="online", capabilities={"archive": "old"})
    page = page_of(admin)
    assert "1 agent of another version" in page
    assert 'data-post="/api/v1/inventory/devices/update-agents/"' in page
