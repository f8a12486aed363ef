"""IPsec peers in the portal: checks, secrets, specs, reports and pages."""

from datetime import timedelta

import pytest
from django.utils import timezone

from apps.wan.formats.gateway_spec import parse_gateway_spec, parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.ipsec.portal.models import IpsecPeer
from apps.wan.tasks import reconcile_state
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.services import device_revoke
from tests.support.certificates_of_peers import Authority
from tests.unit.wan.shop_lan import add, branch_add, change, device
from tests.unit.wan.shop_lan import admin as admin

KEY = "correct horse battery staple"
PEER = {
    "name": "acme",
    "address": "198.51.100.7",
    "key": KEY,
    "prefixes": ["172.30.0.0/24"],
    "local_prefixes": ["10.11.1.0/24"],
}
OTHER = PEER | {"name": "other", "address": "198.51.100.8", "prefixes": ["172.31.0.0/24"]}


def peers_of(name="shop-gw"):
    return parse_settings(gateway_spec(device(name))).ipsec_peers


def report(peer, gateway="shop-gw", ago_s=0, **status):
    data = {"ipsec": [{"number": 2 * peer["id"], "is_up": False, "uplink": "wan1", **status}]}
    at = timezone.now() - timedelta(seconds=ago_s)
    reconcile_state(
        Event.objects.create(type="wan.gateway.state", device_id=device(gateway).pk, at=at, data=data).pk
    )


def test_each_mistake_names_its_field(admin):
    add(admin, "ipsec-peers", **PEER)
    bgp = {"remote_as": 64512}
    for field, words, values in (
        ("name", "already has", {"name": "acme"}),
        ("address", "already used", {"address": PEER["address"]}),
        ("address", "IPv4", {"address": "vpn.example.com"}),
        ("address", "must not be in", {"address": "172.31.0.1"}),
        ("remote_id", "already used", {"remote_id": PEER["address"]}),
        ("remote_id", "DNS name", {"remote_id": "*.example.com"}),
        ("key", "16 to 128", {"key": "short"}),
        ("key", "required", {"key": ""}),
        ("prefixes", "at least 8", {"prefixes": ["0.0.0.0/0"]}),
        ("prefixes", "peer acme", {"prefixes": ["172.30.0.0/16"]}),
        ("prefixes", "network lan", {"prefixes": ["10.11.1.128/25"]}),
        ("prefixes", "site pair", {"prefixes": ["10.20.0.0/16"]}),
        ("local_prefixes", "1", {"local_prefixes": []}),
        ("ike_proposals", "must be one of", {"ike_proposals": ["3des-sha1-modp1024"]}),
        ("ike_proposals", "DH group", {"ike_proposals": ["aes256-sha256"]}),
        ("esp_proposals", "needs a hash", {"esp_proposals": ["aes256-ecp256"]}),
        ("uplink", "wan1, wan2", {"uplink": "lan0"}),
        ("second_key", "required", {"second_address": "198.51.100.9"}),
        ("second_uplink", "second tunnel", {"second_uplink": "wan2"}),
        ("inside_address", "required with BGP", bgp),
        ("inside_address", "/30", bgp | {"inside_address": "169.254.160.0/30"}),
        ("inside_address", "link shop-", bgp | {"inside_address": "169.254.0.2/30"}),
        ("inside_address", "TCP proxy", bgp | {"inside_address": "169.254.250.2/30"}),
        ("has_narrow_selectors", "BGP", bgp | {"has_narrow_selectors": True}),
    ):
        error = str(add(admin, "ipsec-peers", 400, **OTHER | values))
        assert field in error, (values, error)
        assert words in error, (values, error)
    network = {"name": "lab", "interface": "lan1", "address": "172.30.0.1/24"}
    assert "IPsec peer acme" in str(add(admin, "networks", 400, **network))


def test_certificates_must_fit_their_key_and_hold_nothing_else(admin):
    authority = Authority()
    own, other = authority.issue("shop.example"), authority.issue("other.example")
    good = PEER | own._asdict() | {"key": "", "authentication": "certificate"}
    good["ca_certificate"] = authority.certificate
    for field, value in (
        ("private_key", other.private_key),
        ("private_key", "not a key"),
        ("certificate", "\n".join(own)),
        ("ca_certificate", other.certificate),
        ("local_id", "other.example"),
        ("key", KEY),
    ):
        assert field in str(add(admin, "ipsec-peers", 400, **good | {field: value}))
    form = good | {"private_key": own.private_key.replace("\n", "\r\n")}
    page = admin.post("/config/objects/wan.ipsec_peers/add/?gateway=shop-gw", form, follow=True)
    assert b"O=Example, CN=shop.example" in page.content
    assert [(each.private_key, each.local_id) for each in peers_of()] == [(own.private_key, "")]


def test_a_key_is_never_shown_stays_with_its_address_and_goes_with_a_revoked_gateway(admin):
    peer = add(admin, "ipsec-peers", **PEER)
    path, page = f"ipsec-peers/{peer['id']}", f"/wan/ipsec-peers/{peer['id']}/"
    shown = (page, f"/api/v1/wan/{path}/", f"/config/objects/wan.ipsec_peers/{peer['id']}/", "/api/v1/audit/")
    for address in (*shown, "/api/v1/config/export/", "/api/v1/config/changes/"):
        response = admin.get(address)
        assert response.status_code == 200, address
        assert KEY.encode() not in response.getvalue()
    assert KEY not in str(list(IpsecPeer.objects.values()))
    assert "must be given again" in change(admin, path, 400, address="198.51.100.9")
    assert "cannot be changed" in change(admin, path, 400, name="renamed")
    change(admin, path, local_id="shop.example")
    assert peers_of()[0].tunnels[0].key == KEY

    device_revoke(device=device(), actor=SystemActor("operator"))
    (kept,) = peers_of()
    assert (kept.prefixes, kept.tunnels[0].key) == (("172.30.0.0/24",), "")
    assert b"was removed with a revoked gateway" in admin.get(page).content
    assert Alarm.objects.filter(kind="wan.ipsec_down", lasts=True).exists()


def test_only_branches_among_the_local_networks_route_to_the_peer(admin):
    def routed(name):
        return "172.30.0.0/24" in parse_gateway_spec(gateway_spec(device(name)))[0].spec.remote_prefixes

    branch_add(admin, "depot", 12)
    add(admin, "uplinks", gateway="hq-gw", interface="wan1", capacity_bps="100M")
    peer = add(admin, "ipsec-peers", gateway="hq-gw", **PEER)
    assert (routed("shop-gw"), routed("depot-gw"), peers_of()) == (True, False, ())
    change(admin, f"ipsec-peers/{peer['id']}", local_prefixes=["10.0.0.0/8"])
    assert routed("depot-gw")
    network = {"name": "lab", "interface": "lan1", "address": "172.30.0.1/24"}
    assert "IPsec peer acme" in str(add(admin, "networks", 400, **network))


@pytest.mark.parametrize("ignored", [{"gateway": "hq-gw"}, {"ago_s": 60}, {"cause": "unheard of"}])
def test_an_alarm_lasts_until_the_gateway_reports_that_the_tunnel_is_up(admin, ignored):
    def alarms():
        return list(Alarm.objects.filter(kind="wan.ipsec_down", lasts=True).values_list("words", flat=True))

    peer = add(admin, "ipsec-peers", **PEER)
    report(peer, is_up=True)
    report(peer, cause="authentication")
    report(peer)
    report(peer, is_up=True, **ignored)
    (words,) = alarms()
    assert "the pre-shared key is wrong" in words
    report(peer, is_up=True)
    assert alarms() == []
    changes = Event.objects.filter(type__startswith="wan.ipsec").order_by("pk").values_list("type", flat=True)
    assert list(changes) == ["wan.ipsec_up", "wan.ipsec_down", "wan.ipsec_up"]
