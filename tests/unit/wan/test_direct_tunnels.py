"""The portal introduces branches to each other. ``tests/system/office`` has the real tunnels."""

import pytest
from django.db.models import F
from django.utils import timezone

from apps.chains.models import AttachmentPoint
from apps.wan.direct.portal import services
from apps.wan.direct.portal.models import Shortcut
from apps.wan.gateway.portal.revocation import gateway_revoke
from apps.wan.pairs.portal.models import LinkState, SitePair, TunnelEnd, WanLink
from apps.wan.pairs.portal.services import pairs_delete
from apps.wan.routing.portal.models import GatewayRouting
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import Device, DeviceMark, Link
from tests.support.people import session_client
from tests.support.remembered import remembered
from tests.unit.wan.branches import device_make
from tests.unit.wan.office import own_spec
from tests.unit.wan.shop_lan import branch_add, change, device, page_of, post, state_report

NUMBERS = {"lyon": 11, "nice": 12, "metz": 13}


@pytest.fixture
@remembered
def admin(db):
    """Three branches whose links are up."""
    hub, client = (
        device_make("hq", "hq-gw", "wan.gateway", wan1=["203.0.113.2/30"], lan0=["10.20.0.1/24"]),
        session_client("admin"),
    )
    for name, number in NUMBERS.items():
        branch_add(client, name, number)
    for row in WanLink.objects.select_related("pair", "link"):
        seen = f"198.51.{NUMBERS[row.pair.name]}.{row.link.name[-1]}:4000"
        TunnelEnd.objects.create(
            wan_link=row, device=hub, public_key="h" * 43 + "=", is_up=True, endpoint=seen
        )
        key = row.pair.name[0] * 43 + "="
        TunnelEnd.objects.create(wan_link=row, device_id=row.pair.gateway_a_id, public_key=key, is_up=True)
        LinkState.objects.create(wan_link=row, device=hub, state="up", since=timezone.now())
    Device.objects.update(status="online")
    post(client, "gateway-routing", gateway="hq-gw", connects_branches=True)
    return client


def want(*hosts, name="lyon"):
    state_report(f"{name}-gw", pairs=[], direct={"wanted": list(hosts), "peers": []})


def say(name, state, **more):
    spec = own_spec(f"{name}-gw").direct
    peers = [{"number": each.number, "attempt": each.attempt, "state": state} for each in spec.peers]
    state_report(f"{name}-gw", pairs=[], direct={"peers": peers, "link": spec.link, **more})


def tunnels(name):
    return [
        (each.name, each.host, each.port, each.prefixes) for each in own_spec(f"{name}-gw").direct.tunnels
    ]


def shown(client):
    return [
        (row["state"], row["message"]) for row in client.get("/api/v1/wan/direct-tunnels/").json()["results"]
    ]


def marked():
    return {each.name for each in Device.objects.filter(pk__in=DeviceMark.objects.values("device_id"))}


def review():
    """Compute the specs, and review what that outdates."""
    devices_reconcile()
    services.outdated_review()


def test_only_branches_with_traffic_know_each_other_until_it_ends(admin):
    DeviceMark.objects.all().delete()
    want("10.12.1.7", "10.12.1.8", "10.20.0.5", "10.11.1.1", "nonsense", 7)
    assert marked() == {"lyon-gw", "nice-gw"}
    assert tunnels("lyon") == [("nice", "198.51.12.1", 31819, ("10.12.1.0/24",))]
    assert (len(tunnels("nice")), tunnels("metz"), own_spec("hq-gw").direct.reflects) == (1, [], True)
    say("lyon", "direct")
    assert shown(admin) == [("connecting", "")]
    say("nice", "direct")
    assert shown(admin) == [("direct", "")]
    assert all("lyon and nice" in page_of(admin, site, ["wan"]) for site in ("lyon", "hq"))
    Device.objects.filter(name="nice-gw").update(status="offline")
    assert shown(admin)[0][0] == "unknown"
    say("lyon", "idle")
    assert (tunnels("lyon"), tunnels("nice"), shown(admin)) == ([], [], [])


def test_the_peer_learns_a_changed_port_and_line(admin):
    want("10.12.1.7")
    attempt = Shortcut.objects.get().attempt
    say("nice", "connecting", endpoint="192.0.2.9:5000")  # not where the headquarters sees it
    say("nice", "connecting", endpoint="198.51.12.1:5000")
    assert (tunnels("lyon")[0][1:3], Shortcut.objects.get().attempt) == (("198.51.12.1", 5000), attempt + 1)
    LinkState.objects.filter(wan_link__link__name="nice-wan1").update(state="down", updated_at=timezone.now())
    services.outdated_review()
    assert (tunnels("lyon")[0][1:3], own_spec("nice-gw").direct.link) == (("198.51.12.2", 31819), "nice-wan2")


@pytest.mark.parametrize(
    ("rule", "is_inspected"),
    [
        ("deny any to any tcp:23", True),
        ("deny site:nice to sites", True),
        ("deny 10.11.1.7 to 10.0.0.0/8", True),
        ("deny site:lyon to site:metz", False),
        ("deny any to internet", False),
        ("deny zone:trusted to sites", False),
        ("allow sites to sites", False),
    ],
)
def test_traffic_that_the_headquarters_rules_concern_takes_no_shortcut(admin, rule, is_inspected):
    want("10.12.1.7")
    post(admin, "zone-policies", name="hq", rules=[rule])
    post(admin, "lan-settings", gateway="hq-gw", zone_policy="hq")
    review()
    assert (tunnels("lyon") == [], "The zone rule" in shown(admin)[0][1]) == (is_inspected, is_inspected)
    change(admin, f"gateway-routing/{GatewayRouting.objects.get().pk}", direct_tunnels="always")
    Shortcut.objects.update(reviewed_at=F("reviewed_at") - services.REVIEW_EVERY)
    review()
    assert len(tunnels("lyon")) == 1


def chain_on_a_tunnel(admin):
    name = f"wg{Link.objects.get(name='nice-wan2').tunnel_port}b"
    AttachmentPoint.objects.create(
        device=device("hq-gw"), mode="routed", lan_interface="lan0", other_interfaces=[name]
    )


@pytest.mark.parametrize(
    ("prepare", "words"),
    [
        (chain_on_a_tunnel, "chains of hq-gw inspect the link nice-wan2"),
        (
            lambda admin: post(admin, "lan-settings", gateway="hq-gw", blocked_hosts=["10.12.1.9"]),
            "blocks a host",
        ),
        (lambda admin: SitePair.objects.filter(name="nice").update(has_tcp_proxy=True), "TCP proxy of nice"),
        (lambda admin: Link.objects.filter(name__startswith="lyon").update(monthly_gb=5), "unmetered"),
    ],
)
def test_other_reasons_are_named(admin, prepare, words):
    prepare(admin)
    want("10.12.1.7")
    ((state, message),) = shown(admin)
    assert (state, words in message, tunnels("nice")) == ("via headquarters", True, [])


def test_a_branch_has_a_limited_number(admin, monkeypatch):
    monkeypatch.setattr(services, "MAX_PEERS", 1)
    want("10.12.1.7", "10.13.1.7")
    assert [state for state, _ in shown(admin)] == ["connecting", "via headquarters"]


@pytest.mark.parametrize(
    "end",
    [
        lambda: gateway_revoke(device("nice-gw")),
        lambda: pairs_delete(pairs=[SitePair.objects.get(name="nice")], actor=None),
    ],
)
def test_the_peer_forgets_a_branch_that_is_revoked_or_gone(admin, end):
    want("10.12.1.7")
    DeviceMark.objects.all().delete()
    end()
    assert "lyon-gw" in marked()
    want("10.12.1.7")
    assert tunnels("lyon") == []


@pytest.mark.parametrize("fields", [{"connects_branches": False}, {"direct_tunnels": "off"}])
def test_a_gateway_cannot_ask_for_what_the_headquarters_does_not_allow(admin, fields):
    change(admin, f"gateway-routing/{GatewayRouting.objects.get().pk}", **fields)
    want("10.12.1.7")
    assert (shown(admin), own_spec("lyon-gw").direct.others) == ([], ())
