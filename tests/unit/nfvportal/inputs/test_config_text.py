"""No name or address can carry syntax into a device's configuration text."""

import pytest

from apps.chains.agent.classifier.attachment.spec import parse_attachment
from apps.chains.formats.device_spec import ApplianceSpec
from apps.mptcp.agent.sensor import parse_sensor_spec
from apps.wan.bonding.agent.host import parse_host_spec
from apps.wan.formats.host_settings import host_settings
from apps.wan.formats.pair_spec import Tunnel
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.common.inputs.records import read_record
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.inventory.services import entity_save

READERS = [
    lambda name: parse_attachment({"fabric": "fabric", "mode": "routed", "ingress": name, "egress": "wan0"}),
    lambda name: read_record(ApplianceSpec, "", {"name": "a", "lan_interface": name}),
    lambda name: parse_sensor_spec({"interface": name}),
    lambda name: parse_host_spec({"interface": name, "addresses": []}),
    lambda name: read_record(Tunnel, "", {"underlay": name, "port": 40000}),
    lambda name: host_settings(
        {"interface": name, "addresses": [{}], "subflow_limit": 1, "add_addr_accepted": 1}
    ),
]


@pytest.mark.parametrize("name", ["eth0", "br-lan.100", "wlx0013ef5a1b2c", "_a", "réseau", "gre0@x"])
def test_ordinary_names_pass(name):
    assert interface_of("", name) == name


@pytest.mark.parametrize("read", READERS)
@pytest.mark.parametrize(
    "name", ['a"b', "a\nb", "a*", "a,b", "a#", "a}", "$a", "a&b", "-a", "..", "é" * 8, ""]
)
def test_every_role_rejects_a_name_with_syntax(read, name):
    with pytest.raises(InvalidInputError, match="name of an interface"):
        read(name)


@pytest.mark.django_db
def test_the_inventory_rejects_quotes_and_zones_but_takes_a_switch_port():
    device = Device.objects.create(name="a", site=Site.objects.create(name="a"), kind="switch")
    for fields in ({"name": 'a"b'}, {"name": "a\nb"}, {"name": "a", "addresses": ['fe80::1%"\n/64']}):
        with pytest.raises(InvalidInputError):
            entity_save(entity=Interface(device=device, **fields), actor=None)
    entity_save(entity=Interface(device=device, name="Gi0/1"), actor=None)
