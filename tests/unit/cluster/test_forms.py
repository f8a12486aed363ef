"""Adding and editing clusters, their devices and links in the portal."""

import re

import pytest

from apps.cluster.mapping import access_of, control_wiring, missing_links
from apps.cluster.models import Cluster
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from tests.support.people import session_client

pytestmark = pytest.mark.django_db
FIELDS = {"name": "k8s", "kind": "etcd", "endpoints": "http://127.0.0.1, http://127.0.0.2:2379"}


def test_one_form_adds_the_cluster_and_its_hosts() -> None:
    fields = FIELDS | {"site": "lyon", "hosts": "a, b", "user": "root", "password": "s3cret"}
    page = session_client("admin").post("/cluster/add/", fields).content.decode()
    cluster = Cluster.objects.get()
    assert cluster.endpoints == ["http://127.0.0.1:2379", "http://127.0.0.2:2379"]
    assert access_of(cluster).password == "s3cret"
    assert [*Device.objects.values_list("name", "roles")] == [(name, ["cluster.member"]) for name in "ab"]
    assert re.findall(r'data-enrolment="(\w+)">curl', page) == ["a", "b"]
    assert f"UDP ports {4800 + cluster.pk % 200}" in page


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"endpoints": "etcd:2379"}, "must be like https://10.0.0.1:2379"),
        ({"kind": "zookeeper"}, "Select a valid choice"),
        ({"ca_certificate": "x"}, "not in PEM format"),
        ({"hosts": "a"}, "Name the site"),
        ({"site": "lyon", "hosts": "a B!"}, "a-z 0-9"),
    ],
)
def test_invalid_input_adds_nothing(fields: dict[str, str], error: str) -> None:
    assert error in session_client("admin").post("/cluster/add/", FIELDS | fields).content.decode()
    assert not any(model.objects.exists() for model in (Cluster, Device, Site))


def test_editing_keeps_the_password_and_never_shows_it() -> None:
    client = session_client("admin")
    client.post("/cluster/add/", FIELDS | {"user": "root", "password": "s3cret"})
    url = f"/cluster/{Cluster.objects.get().pk}/edit/"
    page = client.get(url).content.decode()
    assert "http://127.0.0.1:2379, http://127.0.0.2:2379" in page
    assert "s3cret" not in page
    assert client.post(url, FIELDS | {"user": "monitor"}).status_code == 302
    access = access_of(Cluster.objects.get())
    assert (access.user, access.password) == ("monitor", "s3cret")
    client.post(url, {"delete": "1"})
    assert not Cluster.objects.exists()


def test_a_device_can_be_member_host_and_switch() -> None:
    client = session_client("admin")
    assert "at least one" in client.post("/cluster/devices/add/", {"site": "lyon"}).content.decode()
    client.post("/cluster/devices/add/", {"site": "lyon", "hosts": "a", "switches": "a r"})
    assert dict(Device.objects.values_list("name", "roles")) == {
        "a": ["cluster.member", "cluster.switch"],
        "r": ["cluster.switch"],
    }


@pytest.mark.slow
def test_links_are_detected_from_subnets_of_exactly_two_switches(cluster: Cluster) -> None:
    def joined() -> list[list[str]]:
        return sorted(sorted((link.a, link.b)) for link in control_wiring(cluster).network.links)

    before = joined()
    assert missing_links() == []
    Link.objects.filter(name__startswith="sw").delete()
    for number, name in enumerate(("sw-1", "sw-2", "sw-3"), 1):
        device = Device.objects.get(name=name)
        Interface.objects.create(device=device, name="mgmt", addresses=[f"192.0.2.{number}/24"])
        Interface.objects.create(device=device, name="spare", addresses=[f"10.9.{number // 3}.{number}/24"])
    client = session_client("admin")
    keys = re.findall(r'name="links" value="([\d-]+)"', client.get("/cluster/links/add/").content.decode())
    client.post("/cluster/links/add/", {"links": keys, "capacity_mbps": 100})
    assert joined() == sorted([*before, ["sw-1", "sw-2"]])
    assert Link.objects.filter(name__in=["sw-1-sw-2", "sw-1-sw-2-2"], capacity_bps=10**8).count() == 2
