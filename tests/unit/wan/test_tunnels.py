"""Links over the Internet: each gateway gets its end, and the other's public key as soon as that was told."""

from typing import Any

import pytest

from apps.wan.formats.gateway_spec import parse_gateway_spec
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.pairs.portal.selectors import link_data, wan_link_list
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device, DeviceMark, Interface, Link
from nfvportal.portal.inventory.services import fields_save
from tests.unit.wan.tunnel_reports import KEYS, tell

pytestmark = pytest.mark.django_db


@pytest.fixture
def fiber(pair: SitePair) -> WanLink:
    """The pair's first link, over the Internet: the branch's address is whatever its provider gives."""
    fields_save(entity=Link.objects.get(name="fiber"), fields={"tunnel_port": 40_007}, actor="test")
    Interface.objects.filter(device__name="gw-a", name="wan-fiber").update(addresses=[])
    return WanLink.objects.get(pair=pair, link__name="fiber")


def link_of(name: str) -> Any:
    spec = gateway_spec(Device.objects.get(name=name))
    assert spec is not None
    (asked,) = parse_gateway_spec(spec)
    assert asked.spec is not None, asked
    return asked.spec.links[0]


def test_both_ends_get_addresses_and_only_the_branch_knows_where_to_call(fiber: WanLink) -> None:
    a, b = link_of("gw-a"), link_of("gw-b")
    assert (a.interface, a.local, a.peer) == ("wg40007a", "169.254.0.14", "169.254.0.15")
    assert (b.interface, b.local, b.peer) == ("wg40007b", "169.254.0.15", "169.254.0.14")
    assert (a.tunnel.underlay, a.tunnel.endpoint, a.tunnel.peer_key) == ("wan-fiber", "192.0.2.2", "")
    assert (b.tunnel.endpoint, b.tunnel.port) == ("", 40_007)


def test_a_new_key_goes_to_the_other_end_once(fiber: WanLink) -> None:
    DeviceMark.objects.all().delete()
    for _ in range(2):
        tell("gw-a")
    marked = list(DeviceMark.objects.values_list("device_id", flat=True))
    assert marked == [fiber.pair.gateway_b_id]
    assert (link_of("gw-b").tunnel.peer_key, link_of("gw-a").tunnel.peer_key) == (KEYS["gw-a"], "")


def test_a_gateway_speaks_for_its_own_links_only_and_within_limits(fiber: WanLink) -> None:
    tell("gw-a", link="dsl")
    tell("gw-a", public_key="none")
    tell("gw-a", is_up="yes")
    assert not fiber.tunnel_ends.exists()


def test_the_link_tells_how_its_tunnel_is(fiber: WanLink) -> None:
    def told() -> Any:
        return link_data(wan_link_list().get(pk=fiber.pk), {})["tunnel"]

    assert told() == {"is_up": False, "endpoint": "", "handshake_at_s": None}
    tell("gw-a", endpoint="192.0.2.2:40007")
    tell("gw-b")
    assert (told()["is_up"], told()["endpoint"]) == (True, "198.51.100.7:4021")
    tell("gw-b", is_up=False)
    assert told()["is_up"] is False


def test_a_port_has_limits_and_is_one_links_own(fiber: WanLink) -> None:
    dsl = Link.objects.get(name="dsl")
    for port in (40_007, 53, 70_000):
        with pytest.raises(InvalidInputError, match="tunnel_port"):
            fields_save(entity=dsl, fields={"tunnel_port": port}, actor="test")


def test_a_configured_router_reaches_only_its_own_gateway(fiber: WanLink) -> None:
    uplink = Interface.objects.get(device__name="gw-a", name="wan-fiber")
    with pytest.raises(InvalidInputError, match="router: must be a unicast address"):
        fields_save(entity=uplink, fields={"router": "192.168.2.1/24"}, actor="test")
    fields_save(entity=uplink, fields={"router": "192.168.2.1"}, actor="test")
    assert [link_of(name).tunnel.router for name in KEYS] == ["192.168.2.1", ""]
