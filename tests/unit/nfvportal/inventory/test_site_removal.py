"""Removing a site that uses every app: preview, confirmation, blockers and the effect on other sites."""

from datetime import timedelta

import pytest
from django.db import connection
from django.utils import timezone

from apps.chains.models import Chain, Deployment
from apps.chains.seeds import catalogue_seed
from apps.chains.services.holds import hold_create
from apps.cluster import models as cluster
from apps.cluster.services.deployments import deployment_create
from apps.mptcp.models import Collector, Connection, Sensor, Verdict
from apps.slices.models import Slice
from apps.slices.services.assurance import slices_assure
from apps.wan.pairs.portal.models import SitePair
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting
from apps.wan.standby.portal.models import Standby
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.fleet.sessions import device_identify
from nfvportal.portal.inventory import site_removal
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_reconcile, devices_reconcile, marked_reconcile
from nfvportal.portal.inventory.models import Device, Interface, Site
from nfvportal.portal.inventory.services import device_token_rotate, entity_delete
from nfvportal.portal.jobs import services as jobs
from nfvportal.portal.notices.models import Recipient, Silence
from tests.support.alarms import alarm_make
from tests.support.chains import box_make, deployed, fabric_make, runnable
from tests.support.devices import desired_spec
from tests.support.mptcp_rows import gateway_make
from tests.support.people import session_client
from tests.support.web import user_make
from tests.unit.slices.network import MONITOR, create, links_measure, reserved, settle
from tests.unit.wan.branches import branches_make, device_make, headquarters_make

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
UNINSTALL = "sudo nfvportal-agent uninstall"


@pytest.fixture
def admin(monkeypatch):
    """An administrator of the headquarters hq and the connected branches b1 and b2."""
    monkeypatch.setattr(jobs, "enqueue", lambda job: None)
    hub = headquarters_make()
    branches_make([1, 2], hub)
    GatewayRouting.objects.create(gateway=hub, connects_branches=True)
    links_measure()
    return session_client("admin")


@pytest.fixture
def busy(admin):
    """The branch b1 with something of every app."""
    gateway, later = Device.objects.get(name="b1-gw"), timezone.now() + timedelta(hours=1)
    BgpNeighbour.objects.create(gateway=gateway, address="10.100.1.2", remote_as=65001)
    standby = device_make("b1", "b1-gw2", "wan.gateway")
    Standby.objects.create(gateway=gateway, device=standby, addresses=["lan0=10.100.1.1/25"])
    catalogue_seed()
    box_make("box", "b1")
    deployed(runnable("filter", ("firewall",), attachment="box"))
    create(source="b1", matches=[{"destination_prefix": "10.200.0.10/32"}], functions=MONITOR)
    deployed(chain := Chain.objects.get(name="slice-s1"), chain.managed.plan)
    sensor = gateway_make("tap", "b1")
    Sensor.objects.create(device=sensor, interface="lan0", sampling_ratio=1)
    Collector.objects.create(device=sensor, exporters=[], datagram_rate_max=100)
    store_make("b1", "hq", "hq", "b2")
    device_make("b1", "ovn", "cluster.member", eth0=["10.100.1.9/25"])
    monitored = cluster.Cluster.objects.create(name="local", endpoints=["http://10.100.1.9:2379"])
    monitored.members.create(member_id="1", name="ovn", url=monitored.endpoints[0])
    Silence.objects.create(site=gateway.site, reason="move", ends_at=later)
    alarm_make(site_id=gateway.site_id)
    Device.objects.update(status="online")
    devices_reconcile()
    return gateway.site


def store_make(*sites, **fields):
    """Deploy a cluster with a running member at each of the sites."""
    members = [
        {"device": device_make(site, f"m{at}", "cluster.member", eth0=[f"127.9.9.{at}/24"])}
        for at, site in enumerate(sites, 1)
    ]
    deployment = deployment_create(name="store", members=members, actor=None, **fields)
    deployment.members.update(
        state="running", has_joined=True, reported_at=timezone.now() + timedelta(days=1)
    )
    return deployment


def url_of(name):
    return f"/api/v1/inventory/sites/{Site.objects.get(name=name).pk}/removal/"


def remove(admin, name, status=200):
    url = url_of(name)
    response = admin.post(url, headers={"If-Match": admin.get(url)["ETag"]})
    assert response.status_code == status, response.text
    connection.check_constraints()
    return response.json()


def assert_consistent(admin):
    """Every device whose desired state changed was marked, and the apps' pages still render."""
    marked_reconcile()
    assert [device.name for device in Device.objects.all() if device_reconcile(device.pk)] == []
    for url in ("/", "/alarms/", "/wan/", "/wan/report/", "/chains/", "/slices/", "/mptcp/", "/cluster/"):
        assert admin.get(url).status_code == 200, url


def test_a_branch_goes_with_everything_that_belongs_to_it(busy, admin):
    token = device_token_rotate(device=Device.objects.get(name="b1-gw"), actor=None)
    assert reserved("hq-gw")
    audited = AuditEntry.objects.count()
    preview = admin.get(url_of("b1")).json()
    assert AuditEntry.objects.count() == audited
    assert {group["kind"].partition(",")[0]: group["names"] for group in preview["deleted"]} == {
        "Attachment points": ["box"],
        "BGP neighbours": ["10.100.1.2 of b1-gw"],
        "Bandwidth reservations": [Slice.objects.get().plan["legs"][0]["reservation"]],
        "Chains": ["filter", "slice-s1"],
        "Cluster members": ["m1 of store"],
        "Devices": ["b1-gw", "b1-gw2", "b1-host", "box", "m1", "ovn", "tap"],
        "Links": ["b1-dsl", "b1-fiber"],
        "MPTCP collectors": ["tap"],
        "MPTCP connections": ["all that were observed at b1, with their local block rules"],
        "MPTCP sensors": ["tap:lan0"],
        "Maintenance windows": ["move"],
        "Monitored clusters": ["local"],
        "Site pairs": ["b1-hq"],
        "Slices": ["s1"],
        "Standby settings": ["b1-gw"],
    }
    assert sorted(preview["consequences"]) == [
        "The cluster store continues with 3 members.",
        "The tunnels and routes to this site are removed from hq-gw.",
    ]
    assert (preview["blockers"], preview["machines"]) == ([], ["b1-gw"])

    assert remove(admin, "b1") == preview
    assert_consistent(admin)
    assert [site.name for site in Site.objects.all()] == ["b2", "hq"]
    for model in (Chain, Slice, Standby, Sensor, Silence):
        assert not model.objects.exists()
    assert not Alarm.objects.filter(closed_at=None, opened_at__isnull=False).exists()
    assert not reserved("hq-gw")
    specs = [desired_spec(name, "wan.gateway") for name in ("hq-gw", "b2-gw")]
    assert "10.100.1." in str(specs[0]["firewall"].pop("rejected_prefixes")), "it stays off the providers"
    assert "10.100.1." not in str(specs)
    assert desired_spec("m2", "cluster.server")["servers"][0]["members"].keys() == {"m2", "m3", "m4"}
    assert device_identify(token).identity.is_former
    entries = AuditEntry.objects.filter(actor="session-admin")
    assert entries.get(action="inventory.site_remove").before == preview
    assert entries.filter(action="inventory.device_delete").count() == 7


@pytest.mark.long
def test_apps_may_be_enabled_in_any_order(busy, admin, monkeypatch):
    monkeypatch.setattr(registry(), "site_removal", registry().site_removal[::-1])
    remove(admin, "b1")
    assert_consistent(admin)
    assert not Chain.objects.exists()


def test_a_failure_removes_nothing(busy, admin, monkeypatch):
    """Without the app that owns it, the site pair protects its links."""
    before = admin.get(url_of("b1")).json()
    with monkeypatch.context() as patch:
        patch.setattr(
            registry(), "site_removal", [one for one in registry().site_removal if ".wan." not in one]
        )
        assert "is still used by" in remove(admin, "b1", 400)["detail"]
    assert admin.get(url_of("b1")).json() == before


def test_it_is_repeated_after_a_deadlock_with_a_worker(admin, monkeypatch):
    statements = ["SELECT 1", "DO $$ BEGIN RAISE deadlock_detected; END $$"]

    def delete(**arguments):
        if isinstance(arguments["entity"], Site):
            with connection.cursor() as cursor:
                cursor.execute(statements.pop())
        entity_delete(**arguments)

    monkeypatch.setattr(site_removal, "entity_delete", delete)
    remove(admin, "b1")
    assert not statements
    assert AuditEntry.objects.filter(action="wan.pair_delete").count() == 1
    assert_consistent(admin)


def test_a_headquarters_names_what_its_branches_lose(admin):
    prefixes = {"source_prefix": "10.100.1.0/25", "destination_prefix": "10.100.2.0/25"}
    create(source="b1", destination="b2", matches=[prefixes])
    assert settle() == {"s1": "active"}
    consequences = " ".join(remove(admin, "hq")["consequences"])
    assert (
        "hq is the only headquarters of b1-gw, b2-gw. Uplinks, networks and local break-out stay"
        in consequences
    )
    assert "The slice s1 passes through this site" in consequences
    slices_assure()
    assert Slice.objects.get().assurance.reading["verdict"] == "missed"
    assert_consistent(admin)
    assert desired_spec("b1-gw", "wan.gateway") is None
    assert not SitePair.objects.exists()


def test_the_page_removes_only_what_was_shown_and_confirmed(admin):
    device_token_rotate(device=Device.objects.get(name="b1-gw"), actor=None)
    page = Site.objects.get(name="b1").get_absolute_url()
    url = f"{page}remove/"
    assert url in admin.get(page).text
    assert url not in session_client("operator").get(page).text
    tag = admin.get(url).context["tag"]
    assert "Type b1 to remove" in admin.post(url, {"confirmation": "b2", "tag": tag}).text
    device_make("b1", "new", "wan.host")
    assert admin.post(url_of("b1"), headers={"If-Match": tag}).status_code == 412
    again = admin.post(url, {"confirmation": "b1", "tag": tag})
    assert "Nothing was removed: the site has changed" in again.text
    done = admin.post(url, {"confirmation": "b1", "tag": again.context["tag"]}).text
    assert "<strong>b1-gw</strong>" in done
    assert UNINSTALL in done
    assert admin.get(page).status_code == 404


def test_deleting_one_device_names_the_uninstall_command(admin_client):
    device = device_make("hq", "gw", "wan.gateway")
    device_token_rotate(device=device, actor=None)
    url = f"/admin/inventory/device/{device.pk}/delete/"
    assert f"<code>{UNINSTALL}</code> on gw" in admin_client.post(url, {"post": "yes"}, follow=True).text


def test_no_user_or_recipient_gains_all_sites(admin):
    first, second = Site.objects.filter(name__in=["b1", "b2"])
    user, recipient = (
        user_make("local", "viewer"),
        Recipient.objects.create(name="noc", address="json://127.0.0.1"),
    )
    SiteLimit.objects.bulk_create(SiteLimit(user=user, site=site) for site in (first, second))
    recipient.sites.set([first, second])
    remove(admin, "b1")
    assert [limit.site for limit in user.site_limits.all()] == list(recipient.sites.all()) == [second]
    detail = remove(admin, "b2", 409)["detail"]
    assert "The user local is restricted to this site" in detail
    assert "The recipient noc has only this site" in detail
    assert "confirmation" not in admin.get(f"{second.get_absolute_url()}remove/").text


@pytest.mark.parametrize(
    ("sites", "fields", "failed", "blocker"),
    [
        ("b1 b1 b1", {}, "", "is protected"),
        ("b1 b2 hq", {}, "", "fewer than 3 members"),
        ("b1 b2 hq hq", {"backend": "raft"}, "", "cannot be changed"),
        ("b1 b2 hq hq", {}, "m2", "must keep 3 running members for a quorum"),
    ],
)
def test_clusters_that_would_not_survive_block_it(admin, sites, fields, failed, blocker):
    store_make(*sites.split(), **fields).members.filter(name=failed).update(state="failed")
    assert blocker in remove(admin, "b1", 409)["detail"]


def test_an_unprotected_cluster_goes_with_its_only_site(admin):
    store_make("b1", "b1", "b1", is_protected=False)
    remove(admin, "b1")
    assert not cluster.Cluster.objects.exists()


def test_chains_that_matter_elsewhere_are_kept(admin):
    catalogue_seed()
    fabric_make()
    Device.objects.filter(roles=["chains.server"]).update(site=Site.objects.get(name="b2"))
    devices_reconcile()
    deployed(runnable("origin", ("firewall",), attachment="dc-classifier"))
    runnable("copy", ("firewall",), copy_of="origin")
    assert (
        "The chain origin of another site runs on this site's devices" in remove(admin, "b2", 409)["detail"]
    )
    hold = hold_create(reason="freeze", duration_s=3600)
    assert "on hold: freeze" in remove(admin, "dc", 409)["detail"]
    hold.delete()
    assert "origin is undeployed, but kept" in remove(admin, "dc")["consequences"][0]
    assert_consistent(admin)
    assert (Chain.objects.count(), Deployment.objects.get().status) == (2, "removed")
    assert admin.get("/chains/origin/").status_code == 200


def test_network_wide_block_rules_outlive_the_site_that_saw_their_connection(admin):
    domain = gateway_make("tap", "b1").site.association_domain
    for number, flows in enumerate(([], [["10.0.0.1", 1, "10.0.0.2", 2]])):
        seen = Connection.objects.create(
            domain=domain, engine_id=number, confidence=1, is_blockable=True, first_s=0, last_s=0
        )
        Verdict.objects.create(connection=seen, flows=flows, expires_at=timezone.now())
    remove(admin, "b1")
    assert Verdict.objects.get().flows


def test_a_disabled_app_blocks_it(admin, monkeypatch):
    monkeypatch.delitem(registry().apps, "wan")
    monkeypatch.setattr(registry(), "site_removal", [])
    monkeypatch.setattr(site_removal, "SPECS", {role: SPECS[role] for role in SPECS if role != "wan.host"})
    detail = remove(admin, "b1", 409)["detail"]
    assert "b1-host has roles of a disabled app: wan.host" in detail
    assert "The site pair b1-hq of the app wan uses this site" in detail
    assert Interface.objects.filter(device__name="b1-gw").exists()
