"""Remote access and dynamic DNS in the portal. ``tests/system/office`` has the real clients."""

import time

import pytest
from django.contrib.auth.models import User
from django.core import serializers

from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.formats.batches import BatchKind, typed
from apps.wan.gateway.portal.revocation import gateway_revoke
from apps.wan.remote.portal.keys import new_private_key, public_key_of
from apps.wan.remote.portal.models import RemoteAccess, RemoteDevice
from apps.wan.tasks import ingest_gateway_samples
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.section import object_url
from nfvportal.portal.config.services import config_export
from nfvportal.portal.inventory.models import Device, DeviceMark
from tests.bed.laptops import device_add, downloaded
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.wan.office import admin as admin
from tests.unit.wan.office import own_spec
from tests.unit.wan.shop_lan import change, device, page_of, post, state_report

BASE, OWN = "/wan/gateways/paris-gw/remote-access/", "/wan/my-devices/"
NAME = {
    "gateway": "paris-gw",
    "name": "vpn.example.com",
    "server": "example.net",
    "login": "a",
    "password": "secret",
}


@pytest.fixture
def ann(admin):
    """A member, at an office with remote access."""
    FormPage(admin, BASE).save()
    return session_client("member", name="ann")


def value(file, name):
    return next(line.partition(" = ")[2] for line in file.splitlines() if line.startswith(name))


def own_add(client, name="phone"):
    return client.post(OWN, {"name": name, "site": "paris-gw"})


def admitted():
    return {each.port: [peer.address for peer in each.peers] for each in own_spec().listeners}


def test_a_member_adds_a_device_whose_private_key_is_shown_once(admin, ann):
    answer = own_add(ann)
    file = downloaded(answer.text)
    assert "<svg" in answer.text
    assert "no-store" in answer.headers["Cache-Control"]
    assert [value(file, name) for name in ("Endpoint", "AllowedIPs", "DNS")] == [
        "203.0.11.6:31820",
        "10.11.1.0/24, 10.240.0.0/20",
        "10.240.0.1, lan",
    ]
    (listener,), private_key = own_spec().listeners, value(file, "PrivateKey")
    assert [each.identity for each in listener.peers] == [public_key_of(private_key)]
    assert value(file, "PublicKey") == public_key_of(listener.private_key)
    rows = [*RemoteAccess.objects.all(), *RemoteDevice.objects.all(), *AuditEntry.objects.all()]
    stored = serializers.serialize("json", rows) + str(config_export()) + page_of(admin, "paris")
    assert private_key not in stored + str(ann.session.items())
    assert listener.private_key not in stored
    assert (own_spec().lan.rules, own_spec().lan.networks[-1].zone) == ((), "isolated")


def test_only_the_owner_and_administrators_see_and_revoke_a_device(admin, ann):
    own_add(ann)
    path = f"/wan/vpn-devices/{RemoteDevice.objects.get().pk}/"
    for other in (session_client("member", name="bob"), session_client("operator")):
        assert [other.get(path).status_code, other.post(path, {"revoke": ""}).status_code] == [404, 404]
        assert "10.240.0.2" not in other.get(OWN).text
    assert "10.240.0.2" not in page_of(other, "paris")
    assert "10.240.0.2" in page_of(admin, "paris")
    Device.objects.update(status="offline")
    assert "paris-gw is offline. Until it is back" in ann.post(path, {"revoke": ""}, follow=True).text
    assert admitted() == {31820: []}


def test_without_self_service_only_administrators_issue_files(admin, ann):
    own_add(ann)
    FormPage(admin, BASE).save(is_self_service=[])
    path = f"/wan/vpn-devices/{RemoteDevice.objects.get().pk}/"
    assert ann.post(path, {"renew": ""}).status_code == 403
    assert "download=" not in own_add(ann, "second").text
    assert "download=" in admin.post(path, {"renew": ""}).text


@pytest.mark.parametrize("values", [{"is_active": []}, {"role": ""}, {"delete": ""}])
def test_a_device_ends_with_its_owners_account(admin, ann, values):
    own_add(ann)
    root, pk = session_client("admin", name="root", is_superuser=True), User.objects.get(username="ann").pk
    DeviceMark.objects.all().delete()
    FormPage(root, object_url("users", pk, **values if "delete" in values else {})).save(**values)
    assert DeviceMark.objects.filter(device_id=device("paris-gw").pk).exists()
    assert admitted() == {31820: []}


def test_rules_name_people_and_groups(admin, ann):
    session_client("member", name="Bob")
    device_add(admin, "paris-gw", "ann", destination="10.11.1.7", services="tcp:443")
    device_add(admin, "paris-gw", "bob")
    group = post(admin, "people-groups", name="staff", members=["Bob"]).json()["id"]
    policy = admin.get("/api/v1/wan/zone-policies/").json()["results"][0]
    assert policy["rules"] == ["allow person:ann to 10.11.1.7/32 tcp:443"]
    path = f"zone-policies/{policy['id']}"
    assert "staf" in change(admin, path, 400, rules=["allow group:staf to any"])
    change(admin, path, rules=[*policy["rules"], "deny group:staff to any"])
    assert own_spec().lan.people == {"person:ann": ("10.240.0.2/32",), "group:staff": ("10.240.0.3/32",)}
    assert "has a rule for this group" in change(admin, f"people-groups/{group}", 400, "delete")


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"owner": "nobody"}, "no such user"),
        ({"name": 'a"; b'}, "letters, digits"),
        ({"destination": "network:none"}, "no network none"),
        ({"destination": "10.11.1.7 to any"}, "one address"),
        ({"services": "tcp:443"}, "one address"),
    ],
)
@pytest.mark.long(unless=["values0"])
def test_a_wrong_device_changes_nothing(admin, ann, values, words):
    before, form = config_export(), FormPage(admin, f"{BASE}devices/add/")
    assert words in form.send(**{"owner": "ann", "name": "laptop"} | values).errors
    assert (config_export(), RemoteDevice.objects.count()) == (before, 0)


def test_rest_takes_a_devices_own_key_once(admin, ann):
    fields = {"gateway": "paris-gw", "owner": "ann", "public_key": public_key_of(new_private_key())}
    assert value(post(admin, "remote-devices", name="a", **fields).json()["file"], "PrivateKey") == ""
    assert "another device has this key" in post(admin, "remote-devices", 400, name="b", **fields).text


def test_a_new_key_takes_the_other_port_and_a_revoked_gateway_keeps_none(admin, ann):
    own_add(ann)
    post(admin, "dynamic-dns", **NAME)
    FormPage(admin, f"{BASE}key/").save()
    own_add(ann, "second")
    assert admitted() == {31820: ["10.240.0.2"], 31821: ["10.240.0.3"]}
    stolen = {each.private_key for each in own_spec().listeners}
    gateway_revoke(device("paris-gw"))
    (listener,) = own_spec().listeners
    assert (listener.private_key in stolen, listener.peers, own_spec().dynamic_name) == (False, (), None)


def test_volume_adds_up_across_restarts_of_the_counters(admin, ann):
    own_add(ann)
    row = {"identity": RemoteDevice.objects.get().public_key, "origin": "[2001:db8::7]:4000"}
    for count in (100, 250, 30):
        row |= {"at_s": time.time(), "rx_bytes": count, "tx_bytes": 2 * count}
        ingest_gateway_samples(
            device("paris-gw").pk, typed(BatchKind.REMOTE, {name: [row[name]] for name in row})
        )
    (shown,) = admin.get("/api/v1/wan/remote-devices/").json()["results"]
    assert (shown["rx_bytes"], shown["tx_bytes"], shown["origin"]) == (280, 560, "2001:db8::7")


@pytest.mark.parametrize(
    "values",
    [
        {"server": "dyndns"},
        {"server": "https://example.net/"},
        {"password": "a'b"},
        {"password": "not Base64", "protocol": "nsupdate"},
        {"address_url": "http://example.net/"},
        {"name": "vpn"},
    ],
)
def test_what_ddclient_would_misread_is_refused(admin, values):
    assert next(iter(values)) in post(admin, "dynamic-dns", 400, **NAME | values).text


def test_the_password_of_a_name_stays_with_its_server_and_a_failure_is_shown(admin):
    path = f"dynamic-dns/{post(admin, 'dynamic-dns', **NAME).json()['id']}"
    assert "password" in change(admin, path, 400, server="other.example")
    assert "secret" not in admin.get(f"/api/v1/wan/{path}/").text + DynamicDns.objects.get().password_sealed
    state_report(
        "paris-gw", pairs=[], dynamic_name={"name": NAME["name"], "uplink": "wan1", "error": "badauth"}
    )
    assert admin.get(f"/api/v1/wan/{path}/").json()["report"]["error"] == "badauth"


def test_a_member_without_a_password_cannot_sign_in_and_others_need_one(admin):
    root = session_client("admin", name="root", is_superuser=True)
    FormPage(root, "/config/objects/users/add/?role=member").save(name="carl")
    assert not User.objects.get(username="carl").has_usable_password()
    assert (
        "Enter a password"
        in FormPage(root, "/config/objects/users/add/").send(name="d", role="viewer").errors
    )


def test_pages_say_when_rules_and_devices_miss_each_other(admin, ann):
    assert "phone of ann reaches no server" in own_add(ann).text
    policy = post(
        admin, "zone-policies", name="p", rules=["allow person:anne to any", "deny peer:acme to any"]
    ).json()
    post(admin, "lan-settings", gateway="paris-gw", zone_policy="p")
    page = page_of(admin, "paris")
    assert "until there is a user anne" in page
    assert "this site has no IPsec peer acme" in page
    assert "reaches no server" in ann.get(OWN).text
    change(admin, f"zone-policies/{policy['id']}", rules=["allow person:ann to any"])
    assert "reaches no server" not in ann.get(OWN).text


def test_the_form_names_one_problem_and_warns_of_a_private_address(admin):
    form = FormPage(admin, BASE)
    assert "overlaps" in form.send(address="10.11.1.9/24").errors
    assert "nfvremote" not in form.errors
    assert "is a private address" in form.send(address="10.240.0.1/20", endpoint="192.168.1.2").text
