"""The device list, the device page and the form that adds a device."""

import re
from datetime import timedelta
from typing import Any

import pytest
from django.test import Client
from django.utils import timezone

from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.fleet.device_status import device_lines
from nfvportal.portal.inventory.desired import spec_summary
from nfvportal.portal.inventory.desired_states import (
    desired_state_applied,
    device_reconcile,
    devices_reconcile,
    marked_reconcile,
)
from nfvportal.portal.inventory.enrolment import enrolment_find
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link, Site
from tests.support.demo import pairs_make
from tests.support.people import session_client
from tests.support.tables import tables_analyze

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


def names_in(page: str) -> list[str]:
    return re.findall(r'scope="row"><a href="/devices/\d+/">([^<]+)<', page)


def answer(device: Device, role: str, error: str | None = None) -> None:
    """Let a device that is online say how its newest spec went."""
    Device.objects.filter(pk=device.pk).update(status="online", status_since=timezone.now())
    revision = DesiredState.objects.get(device=device, role=role).revision
    desired_state_applied(device_id=device.pk, role=role, revision=revision, ok=error is None, error=error)


def test_an_empty_portal_says_how_to_begin(viewer: Client) -> None:
    page = page_of(viewer)
    assert "No devices yet" in page
    assert "Run the enrolment command on the machine" in page
    assert "/admin/" not in page
    assert "/admin/inventory/device/import/" in page_of(session_client("admin", is_staff=True))


@pytest.mark.parametrize(
    ("role", "spec", "text"),
    [
        (
            GATEWAY,
            {"pairs": [{"name": "a"}, {"name": "b", "problem": "x"}]},
            "Gateway of 2 site pairs, 1 incomplete",
        ),
        (
            "chains.switch",
            {"groups": {"01:00": ["p1"]}},
            "Fabric switch with 1 multicast group",
        ),
        (
            "mptcp.sensor",
            {"interface": "lan0", "sampling_ratio": 0.005},
            "Samples 0.5 % of the packets on lan0",
        ),
        ("mptcp.collector", {"exporters": [{"address": "::1"}]}, "Collects samples from 1 exporter: ::1"),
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
    assert "An administrator can generate it here" in page
    assert f'data-alarms="device:{device.pk} /wan/pairs/branch-hq/"' in page
    key = DesiredState.objects.get(device=device, role=GATEWAY).spec["pairs"][0]["probe"]["key"]
    assert key not in page
    answer(device, GATEWAY)
    page = page_of(viewer, device)
    assert "<dt>Applied</dt>" in page
    assert "Enrol this device" not in page
    answer(device, GATEWAY, "interface wan-dsl: does not exist")
    page = page_of(viewer, device)
    assert "Could not apply wan.gateway: interface wan-dsl: does not exist" in page
    assert "The agent retries" in page


def test_a_host_that_misses_an_address_says_so(viewer: Client, pair: SitePair) -> None:
    host = Device.objects.filter(roles__contains=["wan.host"], site=pair.gateway_a.site).first()
    assert host is not None
    device_reconcile(host.pk)
    assert "Host of 1 site pair, with 3 addresses for Multipath TCP (10.1.1." in page_of(viewer, host)
    Interface.objects.filter(device=host).update(addresses=[])
    device_reconcile(host.pk)
    assert "needs an address in one of its site&#x27;s virtual subnets" in page_of(viewer, host)


def test_devices_are_listed_worst_first(pair: SitePair) -> None:
    site = Site.objects.create(name="order")
    names = (
        "offline",
        "failed",
        "incomplete",
        "no response",
        "never connected",
        "applying",
        "online",
        "no role",
    )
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
                "failed": {"applied_revision": 1, "applied_ok": False, "applied_error": "no {such} thing"},
                "incomplete": {"problem": "half of it is missing"},
                "no response": {"changed_at": now - timedelta(minutes=3)},
                "online": {"applied_revision": 1, "applied_ok": True},
            }.get(name, {"changed_at": now})
            DesiredState.objects.filter(pk=state.pk).update(**told)
    lines = device_lines(Device.objects.filter(site=site).select_related("site"))
    assert tuple(line.name for line in lines) == names
    assert lines[1].detail == "Could not apply wan.gateway: no {such} thing"
    assert [line.needs_attention for line in lines] == [True] * 5 + [False] * 3


@pytest.mark.slow
def test_four_hundred_devices_take_as_few_queries_as_one(
    viewer: Client, pair: SitePair, django_assert_max_num_queries: Any
) -> None:
    pairs_make(400)
    tables_analyze()
    rows = Device.objects.filter(roles=[GATEWAY])
    DesiredState.objects.bulk_create(
        DesiredState(device=row, role=GATEWAY, spec={}, size_bytes=2) for row in rows
    )
    page_of(viewer)
    with django_assert_max_num_queries(9):
        page = page_of(viewer)
    assert len(names_in(page)) == 50
    marked_reconcile()
    with django_assert_max_num_queries(14):
        page = page_of(viewer, Device.objects.get(name="hq-gw"))
    assert page.count("b001-") == 4
    hub = Device.objects.get(name="hq-gw")
    Link.objects.filter(name__endswith="-lte").update(b=hub.interfaces.get(name="lte-b001"))
    assert '#links">375 more</a>' in page_of(viewer, hub)


def test_agents_of_another_version_are_told_and_can_be_updated(pair: SitePair) -> None:
    admin = session_client("admin")
    assert "different version" not in page_of(admin)
    Device.objects.filter(name="gw-a").update(status="online", capabilities={"archive": "old"})
    page = page_of(admin)
    assert "1 agent runs a different version" in page
    assert 'data-post="/api/v1/inventory/devices/update-agents/"' in page


def test_the_list_is_filtered_sorted_and_paged(viewer: Client) -> None:
    east, west = (Site.objects.create(name=name, title=name.title()) for name in ("east", "west"))
    Device.objects.bulk_create(
        Device(name=f"host-{number:02}", site=east, kind="host") for number in range(60)
    )
    Device.objects.create(name="z-gw", site=west, kind="gateway", roles=[GATEWAY], status="offline")

    def listed(query: str) -> list[str]:
        return names_in(viewer.get(f"/devices/?{query}").content.decode())

    assert listed("")[:2] == ["z-gw", "host-00"]
    assert listed("page=2") == [f"host-{number}" for number in range(49, 60)]
    assert listed("sort=name")[0] == "host-00"
    assert listed("sort=-state&page=2")[-1] == "z-gw"
    for query in ("state=offline", "kind=gateway", f"role={GATEWAY}", "find=WEST+offline", "find=wan.gate"):
        assert listed(query) == ["z-gw"], query
    page = page_of(viewer)
    assert "1 of 61 devices needs attention" in page
    assert 'href="?state=no%20role">60 no role</a>' in page
    assert f'<a href="/sites/{west.pk}/">West</a>' in page


def test_the_form_adds_a_device_with_its_site_and_shows_the_command() -> None:
    admin = session_client("admin")
    fields = {"name": "gw-1", "site": "paris", "kind": "gateway", "roles": [GATEWAY]}
    assert "must be 1 to 64" in admin.post("/devices/add/", fields | {"name": "GW 1"}).content.decode()
    assert not Site.objects.exists()
    code = re.search(r"/join/(\w+) ", admin.post("/devices/add/", fields).content.decode())[1]
    device = enrolment_find(code)
    assert (device.name, device.site.name, device.roles) == ("gw-1", "paris", [GATEWAY])
    assert "already exists" in admin.post("/devices/add/", fields).content.decode()


def test_refreshing_the_page_of_an_enrolment_command_keeps_the_command_valid(pair: SitePair) -> None:
    admin, device = session_client("admin"), pair.gateway_a
    path = f"/devices/{device.pk}/join/"
    code = re.search(r"/join/(\w+) ", admin.post(path).content.decode())[1]
    Device.objects.filter(pk=device.pk).update(status="online", capabilities={"kernel": "6.1.0-test"})
    page = admin.get(path).content.decode()
    assert "6.1.0-test" in page
    assert "Generate enrolment command" in page, "an online device can be enrolled again"
    assert enrolment_find(code) == device
