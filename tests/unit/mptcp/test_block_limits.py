"""Which network-wide block rules a device's reports may cause."""

import pytest

from apps.mptcp.models import Verdict
from apps.mptcp.tasks import expire
from nfvportal.portal.interfaces.contract import Caller, StateConflictError
from nfvportal.portal.interfaces.services import action_run
from nfvportal.portal.inventory.models import Device, Interface
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import whole

pytestmark = pytest.mark.django_db
INTERNET = "198.51.100.7"


def network(device, address, *, is_learned=False):
    name = f"lan{Interface.objects.count()}"
    Interface.objects.create(device=device, name=name, addresses=[address], is_learned=is_learned)


@pytest.fixture
def shop():
    device = gateway_make("shop-gw", "shop")
    network(device, "10.1.0.1/24")
    network(device, "2001:db8:1::1/64", is_learned=True)
    network(gateway_make("hq-gw", "hq"), "10.0.0.1/8")
    return device


def block(device, *ends, port=4000):
    subflows = [{"src": src, "src_port": port, "dst": dst, "dst_port": 80} for src, dst in ends]
    return action_run("mptcp.block_connection", {"subflows": subflows}, Caller(None, reporter_id=device.pk))


@pytest.mark.parametrize(
    "ends",
    [
        ("10.1.0.9", INTERNET),
        (INTERNET, "10.1.0.9"),
        ("10.2.0.9", "10.1.0.9"),
        ("2001:db8:1::9", "2001:db8:9::9"),
    ],
)
def test_a_flow_with_one_end_at_the_site_is_blocked_everywhere(shop, ends):
    assert block(shop, ends).output["enforcers"] == ["hq-gw", "shop-gw"]


def test_one_foreign_subflow_rejects_the_rule_unless_the_device_is_allowed(shop, settings):
    ends = ("10.1.0.9", INTERNET), ("10.2.0.9", INTERNET)
    with pytest.raises(StateConflictError, match=r"neither 10\.2\.0\.9 nor .* at shop"):
        block(shop, *ends)
    settings.BLOCK_ANYWHERE_DEVICES = "other, shop-gw"
    assert len(block(shop, *ends).output["subflows"]) == 2


@pytest.mark.parametrize("claimed", ["10.2.0.9/32", f"{INTERNET}/32", "10.1.0.1/0"])
def test_addresses_that_a_device_reports_give_it_no_say_over_another_site(shop, claimed):
    network(shop, claimed, is_learned=True)
    with pytest.raises(StateConflictError):
        block(shop, ("10.2.0.9", INTERNET))


def test_a_network_that_two_sites_use_belongs_to_neither(shop):
    network(gateway_make("twin-gw", "twin"), "10.1.0.1/24")
    with pytest.raises(StateConflictError):
        block(shop, ("10.1.0.9", INTERNET))


def test_the_quota_counts_one_devices_active_rules(shop, settings):
    settings.BLOCKS_PER_DEVICE = 2
    for port in (1, 2, 2):
        block(shop, ("10.1.0.9", INTERNET), port=port)
    with pytest.raises(StateConflictError, match="limit of 2"):
        block(shop, ("10.1.0.9", INTERNET), port=3)
    block(Device.objects.get(name="hq-gw"), ("10.2.0.9", INTERNET))
    assert Verdict.objects.count() == 3


def test_a_sensor_adds_only_its_own_sites_subflows_to_a_devices_rule():
    device = gateway_make()
    (connection,) = connections_make(whole())
    first, second, _ = connection.subflows.order_by("pk")
    network(device, f"{first.a}/32")
    flow = {"src": first.a, "src_port": first.a_port, "dst": first.b, "dst_port": first.b_port}
    action_run("mptcp.block_connection", {"subflows": [flow]}, Caller(None, reporter_id=device.pk))
    assert len(Verdict.objects.get().flows) == 1
    network(device, f"{second.a}/32")
    expire()
    assert len(Verdict.objects.get().flows) == 2
