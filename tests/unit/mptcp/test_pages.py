"""The guided forms, the server-rendered lists, and the app's part of the overview, site pages and search."""

import re
import time
from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.test.utils import CaptureQueriesContext
from django.utils import timezone

from apps.mptcp import overview
from apps.mptcp.models import AssociationDomain, Capture, Connection, Observer, Sensor
from apps.mptcp.services.verdicts import verdict_create
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.inventory.enrolment import device_enrol
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.inventory.services import device_token_rotate
from tests.support.devices import desired_spec
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import whole
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
SENSOR = {"name": "gw.lyon", "site": "lyon", "interface": "eth1", "sampling_ratio": "0.1"}
COLLECTOR = {"name": "flows", "site": "lyon", "exporters": "192.0.2.1, 198.51.100.0/24", "sflow_port": "6343"}


@pytest.fixture
def connections() -> list[Connection]:
    """A connection with three subflows and one with a single subflow, both active for the last 150 s."""
    gateway_make()
    rows = connections_make([*whole(1), *whole(2, subflow_count=1)])
    Connection.objects.update(state="active", first_s=time.time() - 150, last_s=time.time() - 1)
    return rows


def test_a_new_sensor_samples_its_interface_after_enrolment() -> None:
    client = session_client("admin")
    page = client.post("/mptcp/sensors/add/", {**SENSOR, "is_enforcer": "on"}).text
    (code,) = re.findall(r"/join/(\w+)", page)
    device, _ = device_enrol(
        code=code, interfaces=[{"name": "eth1", "mac": "", "addresses": ["10.1.0.1/24"]}]
    )
    assert (device.site.name, device.roles) == ("lyon", ["mptcp.sensor", "mptcp.enforcer"])
    assert device.interfaces.get().addresses == ["10.1.0.1/24"]
    spec = desired_spec("gw.lyon", "mptcp.sensor")
    assert (spec["interface"], spec["sampling_ratio"]) == ("eth1", 0.1)
    stopped = client.put(
        "/api/v1/mptcp/sensors/gw.lyon/", {"interface": None}, content_type="application/json"
    )
    assert stopped.status_code == 200, "a device name may contain a dot"


def test_an_enrolled_device_keeps_its_roles_and_must_have_the_interface() -> None:
    device = gateway_make("gw.lyon", "lyon", ["mptcp.collector"])
    Interface.objects.create(device=device, name="lan0")
    device_token_rotate(device=device, actor=None)
    client = session_client("admin")
    assert "in the inventory: lan0" in client.post("/mptcp/sensors/add/", SENSOR).text
    assert Device.objects.get().roles == ["mptcp.collector"]
    assert "/join/" not in client.post("/mptcp/sensors/add/", {**SENSOR, "interface": "lan0"}).text
    assert Device.objects.get().roles == ["mptcp.collector", "mptcp.sensor"]


def test_a_new_collector_listens_for_its_exporters() -> None:
    assert "/join/" in session_client("admin").post("/mptcp/collectors/add/", COLLECTOR).text
    spec = desired_spec("flows", "mptcp.collector")
    assert [one["address"] for one in spec["exporters"]] == ["192.0.2.1", "198.51.100.0/24"]
    assert (spec["sflow_port"], spec["ipfix_port"]) == (6343, None)


@pytest.mark.parametrize(
    ("kind", "data", "field"),
    [
        ("sensors", {**SENSOR, "interface": "eth0 eth1"}, "interface"),
        ("sensors", {**SENSOR, "name": "Gateway 1"}, "name"),
        ("collectors", {**COLLECTOR, "exporters": "router"}, "exporters"),
        ("collectors", {**COLLECTOR, "sflow_port": ""}, "sflow_port"),
    ],
)
def test_invalid_input_is_shown_at_its_field_and_nothing_is_stored(kind, data, field) -> None:
    response = session_client("admin").post(f"/mptcp/{kind}/add/", data)
    assert list(response.context["form"].errors) == [field]
    assert not Site.objects.exists()


def test_history_is_filtered_and_sorted(connections) -> None:
    client = session_client("viewer")

    def listed(query: str) -> list[Connection]:
        return list(client.get(f"/mptcp/connections/?{query}").context["listing"].page)

    large, small = connections
    assert listed("sort=-subflows&site=branch") == [large, small]
    assert listed("sort=subflows") == [small, large]
    assert listed(f"find={large.tokens[0]:08x}") == [large]
    assert listed(f"find={min(set(large.addresses) - set(small.addresses))}") == [large]
    assert listed("state=ended") == []


def test_lists_show_their_rows_as_text(connections) -> None:
    user = user_make("ann", "operator")
    verdict_create(connection=connections[0], reason="<b>leak", expires_in_s=60, is_forced=False, user=user)
    Capture.objects.create(file_name="<b>.pcap", size_bytes=1, report={"connection_count": 1234})
    client = session_client("viewer")
    assert "&lt;b&gt;leak" in client.get("/mptcp/block-rules/?state=active&find=ann").text
    assert "leak" not in client.get("/mptcp/block-rules/?state=ended").text
    page = client.get("/mptcp/captures/?sort=-connections").text
    assert "&lt;b&gt;.pcap" in page
    assert "1,234" in page
    assert ">branch<" in client.get("/mptcp/sites/?sort=records").text


def test_the_live_list_is_sorted_and_filtered_and_says_which_sites_deliver_nothing(connections) -> None:
    client = session_client("viewer")

    def listed(query: str) -> list[Connection]:
        return list(client.get(f"/mptcp/?{query}").context["listing"].page)

    large, small = connections
    assert listed("") == listed("sort=confidence") == listed("find=branch+active") == [large, small]
    assert listed("sort=subflows") == [small, large]
    assert listed(f"find={large.tokens[0]:08x}") == [large]
    assert client.get("/mptcp/?sort=-coverage").context["badge"].text == "no sensors"
    Sensor.objects.create(device=Device.objects.get(), interface="lan0", sampling_ratio=0.01)
    AssociationDomain.objects.update(worked_at=None)
    assert "No sensor data from branch. 2 active connections, 1 with multiple" in client.get("/mptcp/").text
    AssociationDomain.objects.update(worked_at=timezone.now() + timedelta(hours=1))
    assert client.get("/mptcp/").context["badge"].text == "sampling"


def test_the_queries_of_lists_do_not_grow_with_their_rows(connections) -> None:
    client = session_client("viewer")

    def counts() -> int:
        with CaptureQueriesContext(connection) as queries:
            for path in ("", "connections/", "sensors/", "sites/"):
                assert client.get(f"/mptcp/{path}").status_code == 200
        return len(queries)

    counts()
    before = counts()
    gateway_make("other", "lyon")
    for engine_id in range(100, 110):
        connections[0].pk, connections[0].engine_id = None, engine_id
        connections[0].save()
    assert counts() == before


def test_a_connection_lists_its_subflows_evidence_and_block_rules(connections) -> None:
    large, user = connections[0], user_make("ann", "operator")
    verdict_create(connection=large, reason="<b>leak", expires_in_s=60, is_forced=False, user=user)
    page = session_client("viewer").get(f"/mptcp/connections/{large.pk}/").text
    assert re.findall(r'data-series="(\d)"', page)[:3] == ["0", "1", "2"]
    assert all(text in page for text in ("MP_JOIN token", "&lt;b&gt;leak", ">blocked<", "3 subflows"))
    assert "Unblock" not in page
    assert "Unblock" in session_client("operator").get(f"/mptcp/connections/{large.pk}/").text


def test_a_sensor_that_stopped_reporting_is_not_shown_as_sampling(connections, monkeypatch) -> None:
    row = {
        "device": "gw",
        "device_id": 1,
        "site": "ulm",
        "status": "online",
        "error": "",
        "interface": "eth1",
    }
    row |= {"sampling_ratio": 0.01, "statistics": {"packet_count": 1234, "own_drop_count": "x"}}
    rows = [{**row, "reported_at_s": time.time() + 600}, {**row, "device": "old", "reported_at_s": 1}]
    monkeypatch.setattr("apps.mptcp.views.devices.sensor_list", lambda: rows)
    client = session_client("viewer")
    page = client.get("/mptcp/sensors/?find=sampling&sort=-packets").text
    assert re.findall(r'data-key="(\w+)"', page) == ["gw"]
    assert "1,234" in page
    assert "Edit the sensor" not in page
    assert ">no data<" in client.get("/mptcp/sensors/?find=old").text


def test_the_tile_follows_sensors_and_connections(connections) -> None:
    assert overview.tile().state == "idle"
    Sensor.objects.create(device=Device.objects.get(), interface="lan0", sampling_ratio=0.01)
    assert overview.tile().status == "1 not reporting"
    Observer.objects.update(told_at=timezone.now())
    tile = overview.tile()
    assert (tile.state, [metric.value for metric in tile.metrics]) == ("up", ["2", "1", "1 of 1", "0"])
    assert [count for _, count in tile.chart.points[-4:]] == [0, 2, 2, 2]


def test_site_page_and_search_show_connections_to_unrestricted_users_only(connections) -> None:
    site, user, large = Site.objects.get(), user_make("ann", "viewer"), connections[0]
    Capture.objects.create(file_name="Harbour.pcap", size_bytes=1)

    def found(user: User) -> list[int]:
        texts = (f"{large.tokens[0]:08x}", large.client.partition(":")[0], "harbour")
        hits = [len(overview.search_connections(user, text, 5)) for text in texts]
        return [
            overview.site_connections(site, user).total,
            *hits,
            len(overview.search_captures(user, "harb", 5)),
        ]

    assert found(user) == [2, 1, 1, 0, 1]
    assert overview.site_connections(site, user).rows[0][0].url == f"/mptcp/connections/{large.pk}/"
    SiteLimit.objects.create(user=user, site=site)
    assert found(User.objects.get(pk=user.pk)) == [0, 0, 0, 0, 0]
