"""What becomes of NetBox's objects, with the fields of an old and a new version."""

import pytest

from nfvportal.portal.config.netbox.client import NetBoxError
from nfvportal.portal.config.netbox.imports import source_read
from nfvportal.portal.config.netbox.models import Source
from tests.unit.nfvportal.netbox.mock import V1_TOKEN, NetBox, two_sites


@pytest.fixture(params=["3.7", "4.7"])
def netbox(request):
    with NetBox(is_old=request.param == "3.7") as mock:
        yield mock


def read(netbox, **fields):
    """Return the document, and the reasons by the name of what is skipped."""
    source = Source(url=netbox.url, token=V1_TOKEN, **{"roles": {"router": "gateway"}, **fields})
    mapped = source_read(source, lambda *_: None)
    return mapped.document, {each["name"]: each["reason"] for each in mapped.skipped}


def names(document, section):
    return [row["name"] for row in document[section]]


def test_fields(netbox):
    two_sites(netbox)
    document, skipped = read(netbox)
    assert document == {
        "sites": [
            {"name": "berlin", "title": "Berlin <DC>", "latitude": 52.52, "longitude": 13.405},
            {"name": "porto", "title": "Porto office"},
        ],
        "devices": [
            {"name": "berlin-gw", "site": "berlin", "kind": "gateway"},
            {"name": "porto-gw", "site": "porto", "kind": "gateway"},
        ],
        "interfaces": [
            {"device": "berlin-gw", "name": "wan0", "addresses": ["198.51.100.1/30", "2001:db8::1/64"]},
            {
                "device": "porto-gw",
                "name": "wan0",
                "mac": "02:00:5e:10:00:0a",
                "addresses": ["198.51.100.2/30"],
            },
        ],
        "links": [
            {
                "name": "telco-de-4711",
                "kind": "wan",
                "a": "porto-gw:wan0",
                "b": "berlin-gw:wan0",
                "capacity_bps": 50_000_000,
                "provider": "Telco",
            }
        ],
    }
    assert skipped == {"<b>PDU</b> at Porto": "the role pdu is not mapped to a kind"}


def test_device_names(netbox):
    a, b = netbox.site("a"), netbox.site("b")
    for site, name in [(a, "GW"), (b, "gw"), (a, None), (a, "東京"), (a, "São Paulo - #1"), (a, "x" * 64)]:
        netbox.device(site, name)
    document, skipped = read(netbox)
    assert names(document, "devices") == ["sao-paulo-1", "x" * 64]
    twice = "another one would get the same name; prefix device names with the site"
    assert skipped == {
        "GW at a": twice,
        "gw at b": twice,
        "#3 at a": "it has no name",
        "東京 at a": "its name has no Latin letter or digit",
        "b": "it has no imported device",
    }
    document, skipped = read(netbox, prefix_site=True)
    assert names(document, "devices") == ["a-gw", "b-gw", "a-sao-paulo-1"]
    assert "more than 64" in skipped[f"{'x' * 64} at a"]


def test_filters(netbox):
    a, b = netbox.site("a"), netbox.site("b")
    netbox.device(a, "both", tags=["wan", "eu"], tenant="acme")
    netbox.device(b, "one", tags=["wan"])
    netbox.device(b, "later", status="planned")
    netbox.device(b, "host", role="kvm")
    for fields, expected in [
        ({}, ["both", "one"]),
        ({"tags": ["wan", "eu"]}, ["both"]),
        ({"tenants": ["acme"]}, ["both"]),
        ({"sites": ["b"]}, ["one"]),
        ({"statuses": ["planned"]}, ["later"]),
        ({"statuses": []}, ["both", "one", "later"]),
        ({"roles": {"kvm": "server"}}, ["host"]),
    ]:
        assert names(read(netbox, **fields)[0], "devices") == expected
    assert "no device" in read(netbox, roles={"ruoter": "gateway"})[1]["ruoter"]
    with pytest.raises(NetBoxError, match="rejected the filter site: c is not a choice"):
        read(netbox, sites=["c"])


def test_interfaces_and_addresses(netbox):
    device = netbox.device(netbox.site("a"), "gw")
    for name in ("Gi0/0/1", "eth0:1", "Port 1", "GigabitEthernet1"):
        netbox.interface(device, name, "192.0.2.9/24")
    netbox.interface(device, "eth9", enabled=False)
    lan = netbox.interface(device, "eth0.100")
    netbox.address(lan, "10.0.0.3/24", role="secondary")
    netbox.address(lan, "10.0.0.2/24")
    netbox.address(lan, "10.0.0.1/24", role="vrrp")
    netbox.address(lan, "10.0.0.4/24", status="reserved")
    document, skipped = read(netbox)
    assert document["interfaces"] == [
        {"device": "gw", "name": "eth0.100", "addresses": ["10.0.0.2/24", "10.0.0.3/24"]}
    ]
    assert skipped == {
        **dict.fromkeys(["gw:Gi0/0/1", "gw:eth0:1", "gw:Port 1"], "Linux does not allow its name"),
        "gw:GigabitEthernet1": "Linux does not allow a name of more than 15 bytes",
        "gw:eth9": "it is disabled",
        "10.0.0.1/24 on gw:eth0.100": "the role vrrp marks a shared address",
        "10.0.0.4/24 on gw:eth0.100": "the status is reserved",
    }


def test_circuits_that_cannot_become_links(netbox):
    hub, branch = two_sites(netbox)
    netbox.circuit("no-rate", branch, hub)
    netbox.circuit("no-ends")
    netbox.circuit("old", branch, hub, status="decommissioned")
    netbox.circuit("loop", hub, hub)
    netbox.circuit("cisco", branch, netbox.interface(hub["device"], "Gi0/1"))
    netbox.termination(netbox.circuit("no-cable", branch), "Z", hub["device"]["site"])
    netbox.termination(netbox.circuit("split", branch), "Z", hub["device"]["site"], [hub, hub])
    document, skipped = read(netbox)
    assert names(document, "links") == ["telco-de-4711"]
    assert {name[6:]: reason for name, reason in skipped.items() if name.startswith("Telco ")} == {
        "no-rate": "it has neither a commit rate nor a port speed",
        "no-ends": "it has no termination at a site",
        "old": "the status is decommissioned",
        "loop": "both sides end at one device",
        "cisco": "the interface at side Z is not imported",
        "no-cable": "side Z is not cabled to an interface",
        "split": "side Z is cabled to several interfaces",
    }


def test_internet_access_becomes_a_tunnel_to_the_hub(netbox):
    hub, branch = two_sites(netbox)
    dsl = netbox.circuit("dsl")
    netbox.termination(dsl, "A", None)
    netbox.termination(dsl, "Z", branch["device"]["site"], [branch], port=100_000, upstream=40_000)
    netbox.circuit("transit", hub, commit_rate=10**6)
    assert "set a hub interface" in read(netbox)[1]["Telco dsl"]
    document, skipped = read(netbox, hub_interface="berlin-gw:wan0")
    link = document["links"][1]
    assert (link["a"], link["b"], link["tunnel_port"]) == ("porto-gw:wan0", "berlin-gw:wan0", "auto")
    assert (link["capacity_bps"], link["upload_bps"]) == (100_000_000, 40_000_000)
    assert skipped["Telco transit"] == "it is an uplink of the hub"


def test_cables_are_followed_through_patch_panels(netbox):
    hub, branch = two_sites(netbox)
    port = netbox.add("dcim/rear-ports")
    circuit = netbox.circuit("patched", branch, commit_rate=2000)
    near = netbox.tables["circuits/circuit-terminations"][-1]
    far = netbox.termination(circuit, "Z", hub["device"]["site"], [port], "dcim.rearport", port=1000)
    steps = [[branch], [near], [far], [port], [hub]]
    netbox.paths[far["id"]] = [{"path": steps}, {"path": steps[::-1]}]
    link = read(netbox)[0]["links"][1]
    assert (link["a"], link["b"], link["capacity_bps"]) == ("porto-gw:wan0", "berlin-gw:wan0", 1_000_000)


def test_requests_do_not_grow_with_each_device(netbox):
    site = netbox.site("a")
    for number in range(250):
        netbox.interface(netbox.device(site, f"gw{number}"), "eth0", f"10.0.{number}.1/24")
    assert sum("addresses" in row for row in read(netbox)[0]["interfaces"]) == 250
    assert len(netbox.requests) == 4 + 2 * 3


def test_missing_field_is_named(netbox):
    del netbox.device(netbox.site("a"), "gw")["status"]
    with pytest.raises(NetBoxError, match="dcim/devices/1 lacks the field 'status'"):
        read(netbox)
