"""Who may do what: every route and every live topic has a row here, and every row is asked by everybody."""

import re
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.db import transaction
from django.test import Client
from django.urls import URLPattern, URLResolver, get_resolver
from django.utils import timezone

from apps.chains.formats.definition import definition_parse
from apps.chains.models import (
    Appliance,
    AttachmentPoint,
    ChainPlacement,
    Deployment,
    Plan,
    RuleSet,
    SignatureOverride,
)
from apps.chains.services.chains import chain_create
from apps.cluster.models import Cluster
from apps.mptcp.models import (
    AssociationDomain,
    Capture,
    ChangeLog,
    Connection,
    Subflow,
    Subscription,
    Verdict,
)
from apps.slices.services.lifecycle import slice_save
from apps.wan.direct.portal.models import Shortcut
from apps.wan.dynamic_dns.portal.models import DynamicDns
from apps.wan.history.portal import models as history
from apps.wan.internet.portal.models import WanSettings
from apps.wan.lan.portal import models as lan
from apps.wan.pairs.portal.models import Drill, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.remote.portal.models import PeopleGroup, RemoteAccess
from apps.wan.routing.portal.models import BgpNeighbour, GatewayRouting
from apps.wan.standby.portal.models import Standby
from nfvportal.portal.accounts.access import RANK, Role
from nfvportal.portal.accounts.models import ApiToken, SiteLimit
from nfvportal.portal.accounts.sealing import seal
from nfvportal.portal.accounts.services import api_token_create
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.automation import models as automation
from nfvportal.portal.config.models import ChangeSet, ConfigRun
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.interfaces.models import ActionRun
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.lists.models import BlockList, RuleGroup
from nfvportal.portal.notices.models import LogServer, Notice, Recipient, Silence
from nfvportal.portal.notices.services import silence_save
from tests.support.alarms import alarm_make
from tests.support.consensus import client_make
from tests.support.demo import failed_event, failover_make
from tests.support.people import session_client, token_client
from tests.support.routes import Route, routes
from tests.unit.nfvportal.route_rules import BY_SITE, CHAIN, DOORS, PAGES, REST, Rule

pytestmark = [pytest.mark.django_db, pytest.mark.slow]


Address = Callable[[str, Client], str]


def _is_admin(path: str) -> bool:
    return path.startswith("/admin/") and path not in DOORS


def test_every_route_has_a_row_and_every_row_a_route() -> None:
    rules = REST | PAGES
    served = [route for route in routes() if not _is_admin(route.path) and route.path not in DOORS]
    assert {route.path for route in served} == set(rules)
    silent = {
        route.path: set(route.methods) ^ set(rules[route.path])
        for route in served
        if route.methods and set(route.methods) != set(rules[route.path])
    }
    assert silent == {}


def _names(resolver: URLResolver, path: str = "") -> Iterator[tuple[str, bool]]:
    """Yield the name of each address, and whether it is one of REST."""
    for item in resolver.url_patterns:
        if isinstance(item, URLPattern) and item.name:
            yield item.name, path.startswith("api/")
        elif isinstance(item, URLResolver) and not item.namespace:
            yield from _names(item, path + str(item.pattern))


def test_pages_and_rest_share_no_name() -> None:
    """Else a page's form is sent to REST."""
    names = set(_names(get_resolver()))
    assert {name for name, is_rest in names if is_rest} & {
        name for name, is_rest in names if not is_rest
    } == set()


@pytest.fixture
def address(pair: SitePair) -> Address:
    """Fills the parameters of an address with things that exist, and the asker's own token."""
    ids: dict[str, Any] = {
        "/api/v1/audit/": AuditEntry.objects.first(),
        "/api/v1/alarms/": alarm_make(),
        "/api/v1/events/": failed_event(),
        "/config/runs/": ConfigRun.objects.create(action="diff", source="a.yml", error="It is empty."),
        "/config/netbox/": Source.objects.create(name="netbox", url="http://127.0.0.1:9", token="0" * 40),
        "/api/v1/jobs/": Job.objects.create(kind="lab.fault", params={}),
        "/api/v1/inventory/sites/": Site.objects.first(),
        "/api/v1/inventory/devices/": Device.objects.get(name="gw-a"),
        "/api/v1/inventory/interfaces/": Interface.objects.first(),
        "/api/v1/inventory/links/": Link.objects.first(),
        "/api/v1/cluster/clusters/": Cluster.objects.create(name="c", endpoints=["http://127.0.0.1:9"]),
        "/api/v1/wan/site-pairs/": SitePair.objects.first(),
        "/api/v1/wan/links/": WanLink.objects.first(),
        "/api/v1/wan/virtual-subnets/": VirtualSubnet.objects.first(),
        "/api/v1/wan/map-epochs/": MapEpoch.objects.first(),
        "/api/v1/wan/gateway-routing/": GatewayRouting.objects.create(
            gateway=SitePair.objects.get().gateway_b
        ),
        "/api/v1/wan/bgp-neighbours/": BgpNeighbour.objects.create(
            gateway=SitePair.objects.get().gateway_a, address="10.1.1.2", remote_as=65001
        ),
        "/api/v1/wan/standbys/": Standby.objects.create(
            gateway=SitePair.objects.get().gateway_a, addresses=["lan0=10.1.1.1/24"]
        ),
        "/api/v1/wan/failover-tests/": Drill.objects.create(
            wan_link=WanLink.objects.all()[0], starts_at="2026-01-01T00:00Z", duration_s=5
        ),
        "/api/v1/wan/failovers/": failover_make(),
    }
    ids |= _notices_things() | _lan_things(pair.gateway_a) | _remote_things(pair.gateway_a)
    ids["/api/v1/config/runs/"] = ids["/config/runs/"]
    ids["/api/v1/netbox/sources/"] = ids["/config/netbox/"]
    ids["/sites/"] = ids["/api/v1/inventory/sites/"]
    ids["/jobs/"] = ids["/api/v1/jobs/"]
    ids["/api/v1/cluster/clients/"] = store_client = client_make()
    ids["/api/v1/cluster/deployments/"] = ids["/cluster/deployments/"] = store_client.deployment
    ids["/cluster/"] = ids["/api/v1/cluster/clusters/"]
    ids["/devices/"] = ids["/api/v1/inventory/devices/"]
    ids |= _chain_things() | _mptcp_things() | _automation_things() | _slice_things()

    def fill(path: str, client: Client) -> str:
        known = next((thing.pk for start, thing in ids.items() if path.startswith(start)), None)
        name = "goodput" if "charts" in path else "fiber"
        name = CHAIN if "/chains/" in path else pair.name if "/pairs/" in path else name
        number = _own_token(client) if "/tokens/" in path else known
        return (
            re.sub(r"\{(pk|\w+_id)\}", str(number), path)
            .replace("{name}", name)
            .replace("{tab}", "devices")
            .replace("{section}", "maintenance_windows")
            .replace("{kind}", "networks")
            .replace("{sha256}", "0")
            .replace("{nf}", "filter")
            .replace("{part}", "dns")
            .replace("{slug}", "monitor")
            .replace("{path}", "users.md")
            .replace("{query}", "cluster.health")
            .replace("{action}", "chains.apply")
            .replace("{link}", name)
            .replace("{device}", "gw-a")
        )

    return fill


def _chain_things() -> dict[str, Any]:
    """Return what stands behind the addresses of chains."""
    body = {"name": CHAIN, "rate_pps": 10, "nfs": [{"name": "monitor", "type": "monitor"}]}
    chain = chain_create(definition=definition_parse(body), actor=None)
    content: dict[str, Any] = {
        "kind": "infeasible",
        "reason": "capacity",
        "message": "no server",
        "pairs": [],
        "best": None,
    }
    plan = Plan.objects.create(chain=chain, chain_version=1, is_feasible=False, content=content, inputs={})
    box = Device.objects.create(name="box", site=Site.objects.get(name="hq"), roles=["chains.classifier"])
    deployment = Deployment.objects.create(
        chain=chain, plan=plan, epoch=1, status="failed", is_installed=True, device_ids={"classifier": box.pk}
    )
    nowhere = {"kind": "infeasible", "reason": "capacity", "message": "There is no server at hand."}
    placement = ChainPlacement.objects.create(is_feasible=False, content=nowhere)
    rule_set, block_list = RuleSet.objects.create(name="public"), BlockList.objects.create(name="ads")
    override = SignatureOverride.objects.create(sid=1, action="drop")
    appliance = Appliance.objects.create(
        name="sensor", nf_type="sensor", kind="tap", device=box, lan_interface="tap0", probe="carrier"
    )
    return {
        "/api/v1/chains/appliances/": appliance,
        "/chains/appliances/": appliance,
        "/api/v1/block-lists/": block_list,
        "/api/v1/notifications/log-servers/": LogServer.objects.create(name="siem", host="127.0.0.1"),
        "/api/v1/rule-groups/": RuleGroup.objects.create(name="tills", entries=["10.9.0.7"]),
        "/api/v1/block-list-versions/": block_list.versions.create(
            sha256="1", entry_count=0, skipped_count=0
        ),
        "/api/v1/chains/rule-sets/": rule_set,
        "/api/v1/chains/rule-set-versions/": rule_set.versions.create(
            sha256="1", content=b"", rule_count=0, skipped_count=0
        ),
        "/api/v1/chains/signature-overrides/": override,
        "/chains/suricata/rule-sets/": rule_set,
        "/chains/suricata/overrides/": override,
        "/api/v1/chains/attachment-points/": AttachmentPoint.objects.create(device=box),
        "/chains/classifiers/": box,
        "/api/v1/chains/placements/": placement,
        "/api/v1/chains/plans/": plan,
        "/chains/plans/": plan,
        "/api/v1/chains/deployments/": deployment,
    }


def _lan_things(gateway: Device) -> dict[str, Any]:
    network = lan.LanNetwork.objects.create(
        gateway=gateway, name="n", interface="lan9", address="10.9.0.1/24"
    )
    port = gateway.interfaces.create(name="line")
    uplink = gateway.uplinks.create(interface=port, number=10_000, capacity_bps=10**7)
    now, rates = timezone.now(), {"download_bps": 9e6, "upload_bps": 9e6}
    host = history.LanHost.objects.create(
        gateway=gateway, key="10.9.0.8", addresses=["10.9.0.8"], seen_at=now
    )
    peer = gateway.ipsec_peers.create(
        name="acme", address="198.51.100.7", prefixes=["172.30.0.0/24"], local_prefixes=["10.9.0.0/24"]
    )
    run = history.ToolRun.objects.create(
        gateway=gateway, tool="speed", arguments={"link": "fiber"}, state="done", result=rates
    )
    return {
        **dict.fromkeys(("/wan/lan-hosts/", "/api/v1/wan/lan-hosts/"), host),
        **dict.fromkeys(("/wan/ipsec-peers/", "/api/v1/wan/ipsec-peers/"), peer),
        **dict.fromkeys(("/wan/tool-runs/", "/api/v1/wan/tool-runs/"), run),
        "/api/v1/wan/firewall-log/": history.DeniedConnection.objects.create(
            gateway=gateway, first_at=now, at=now, packet_count=1
        ),
        "/wan/gateways/": network,
        "/api/v1/wan/networks/": network,
        "/api/v1/wan/dhcp-reservations/": gateway.dhcp_reservations.create(
            mac="02:00:00:00:00:07", address="10.9.0.7"
        ),
        "/api/v1/wan/public-addresses/": gateway.public_addresses.create(address="192.0.2.9", uplink="wan1"),
        "/api/v1/wan/static-routes/": gateway.static_routes.create(prefix="10.8.0.0/24", via="10.9.0.2"),
        "/api/v1/wan/port-forwards/": gateway.port_forwards.create(name="f", ports="8443", target="10.9.0.7"),
        "/api/v1/wan/lan-settings/": lan.LanSettings.objects.create(gateway=gateway),
        **dict.fromkeys(("/api/v1/wan/uplinks/", "/api/v1/wan/uplink-status/"), uplink),
        "/api/v1/wan/wan-settings/": WanSettings.objects.get_or_create(gateway=gateway)[0],
        "/api/v1/wan/zone-policies/": lan.ZonePolicy.objects.create(name="p"),
    }


def _remote_things(gateway: Device) -> dict[str, Any]:
    gateway.lan_networks.create(
        name="remote", interface="nfvremote", address="10.240.0.1/20", zone="isolated"
    )
    access = RemoteAccess.objects.create(
        gateway=gateway, endpoint="192.0.2.1", key_sealed=seal("A" * 43 + "=")
    )
    owner = User.objects.create(username="owner")
    return {
        "/api/v1/wan/remote-access/": access,
        "/api/v1/wan/remote-devices/": access.devices.create(
            owner=owner, name="laptop", address="10.240.0.2", key_number=0, issued_at=timezone.now()
        ),
        "/wan/vpn-devices/": Device(pk=0),
        "/api/v1/wan/people-groups/": PeopleGroup.objects.create(name="staff"),
        "/api/v1/wan/dynamic-dns/": DynamicDns.objects.create(gateway=gateway, name="vpn.example.com"),
        "/api/v1/wan/direct-tunnels/": Shortcut.objects.create(a=gateway, b=Device.objects.get(name="gw-b")),
    }


def _slice_things() -> dict[str, Any]:
    fields = {"name": "fiber", "source": "branch", "destination": "hq", "template": "broadband"}
    return dict.fromkeys(("/api/v1/slices/", "/slices/"), slice_save(None, fields, None, may_wait=True))


def _automation_things() -> dict[str, Any]:
    now = timezone.now()
    rule = automation.Rule.objects.create(
        name="r", event="alarms.opened", action="chains.apply", arguments={"chain": CHAIN}
    )
    return {
        "/api/v1/interfaces/runs/": ActionRun.objects.create(action="chains.apply"),
        "/api/v1/automation/matches/": rule.matches.create(event_id=1, occurred_at=now, received_at=now),
        "/api/v1/automation/rules/": rule,
        "/automation/rules/": rule,
    }


def _notices_things() -> dict[str, Any]:
    """Return what stands behind the addresses of notices."""
    now = timezone.now()
    recipient = Recipient.objects.create(name="noc", address="mailto://127.0.0.1:9")
    silence = Silence(
        reason="new gw-a",
        site=Site.objects.get(name="branch"),
        starts_at=now,
        ends_at=now + timedelta(hours=1),
    )
    silence_save(silence, {}, SystemActor("ci"))
    return {
        **dict.fromkeys(("/config/changes/", "/api/v1/config/changes/"), ChangeSet.objects.first()),
        "/config/objects/": silence,
        "/api/v1/notifications/recipients/": recipient,
        "/api/v1/notifications/maintenance-windows/": silence,
        "/alarms/silences/": silence,
        "/api/v1/notifications/messages/": Notice.objects.create(recipient=recipient, what="test"),
    }


def _mptcp_things() -> dict[str, Any]:
    """Return what stands behind the addresses of mptcp."""
    domain, _ = AssociationDomain.objects.get_or_create(site=Site.objects.get(name="branch"))
    times = {"first_s": 1.0, "last_s": 2.0}
    connection = Connection.objects.create(
        domain=domain, engine_id=10**9, confidence=1.0, is_blockable=True, **times
    )
    ends = {"a": "10.0.0.1", "a_port": 1, "b": "10.0.0.2", "b_port": 2}
    subflow = Subflow.objects.create(connection=connection, engine_id=1, state="active", **ends, **times)
    capture = Capture.objects.create(file_name="walk.pcap", size_bytes=1, sha256="0" * 64)
    verdict = Verdict.objects.create(connection=connection, reason="asked", expires_at=timezone.now())
    subscription = Subscription.objects.create(url="http://127.0.0.1:9/", secret_sealed=seal("secret"))
    change = ChangeLog.objects.create(kind="connection_found", connection=connection, at_s=1.0)
    return {
        "/api/v1/mptcp/connections/": connection,
        "/mptcp/connections/": connection,
        "/api/v1/mptcp/subflows/": subflow,
        "/api/v1/mptcp/captures/": capture,
        "/mptcp/captures/": capture,
        "/api/v1/mptcp/domains/": domain,
        "/api/v1/mptcp/block-rules/": verdict,
        "/api/v1/mptcp/subscriptions/": subscription,
        "/api/v1/mptcp/changes/": change,
    }


def _own_token(client: Client) -> int:
    token = ApiToken.objects.filter(user_id=getattr(client, "user_id", 0)).order_by("id").first()
    return token.pk if token else 0


def _asked(rules: dict[str, dict[str, Rule]]) -> Iterator[tuple[str, str, Rule]]:
    for path, methods in rules.items():
        for method, rule in methods.items():
            yield path, method, rule


def _answers(
    client: Client,
    address: Address,
    rules: dict[str, dict[str, Rule]],
    expected: Callable[[str, str, Rule], int],
) -> dict[str, tuple[int, int]]:
    """Return ``"METHOD path" -> (answer, expected)`` where they differ; each request is undone."""
    wrong = {}
    start = transaction.savepoint()
    for path, method, rule in _asked(rules):
        answer = client.generic(method, address(path, client), content_type="application/json")
        transaction.set_rollback(False)
        transaction.savepoint_rollback(start)
        if answer.status_code != (wanted := expected(path, method, rule)):
            wrong[f"{method} {path}"] = (answer.status_code, wanted)
    return wrong


def _guarded(rules: dict[str, dict[str, Rule]]) -> dict[str, dict[str, Rule]]:
    """Return the rules without what is open to strangers, who ask for it in a test of their own."""
    return {path: methods for path, methods in rules.items() if all(rule.role for rule in methods.values())}


def _may(role: str | None, rule: Rule) -> bool:
    return rule.role is None or (role is not None and RANK[Role(role)] >= RANK[rule.role])


@pytest.mark.parametrize("role", [None, "member", "viewer", "operator", "admin"])
@pytest.mark.long(unless=["None", "viewer", "operator"])
def test_sessions(role: str | None, address: Address) -> None:
    client = _with_token_of_its_own(session_client(role))

    def expected(path: str, method: str, rule: Rule) -> int:
        if _may(role, rule):
            return rule.status
        return 401 if path == "/metrics" else 302 if (role, path) == ("member", "/") else 403

    assert _answers(client, address, _guarded(REST | PAGES), expected) == {}


@pytest.mark.parametrize("role", ["viewer", "operator", "admin"])
@pytest.mark.long(unless=["operator"])
def test_people_limited_to_sites_get_only_what_is_sorted_by_them(role: str, address: Address) -> None:
    client = _with_token_of_its_own(session_client(role, is_staff=True))
    user = User.objects.get(pk=client.session["_auth_user_id"])
    SiteLimit.objects.bulk_create(SiteLimit(user=user, site=site) for site in Site.objects.all())
    ActionRun.objects.update(actor=user.username)
    Alarm.objects.update(site_id=Site.objects.values("pk")[:1])
    assert {f"{method} {path}" for path, method, _ in _asked(REST | PAGES)} >= BY_SITE

    def expected(path: str, method: str, rule: Rule) -> int:
        if f"{method} {path}" in BY_SITE and _may(role, rule):
            return rule.status
        return {"/metrics": 401, "/": 302}.get(path, 403)

    assert _answers(client, address, _guarded(REST | PAGES), expected) == {}
    assert client.get("/").headers["Location"] == "/devices/"
    assert client.get("/admin/").headers["Location"].startswith("/admin/login/")


def test_people_limited_to_sites_see_nothing_of_others(address: Address) -> None:
    """The same person asks twice: with another site, then with the branch."""
    Alarm.objects.update(site_id=Site.objects.get(name="branch").pk, words="the alarm of fiber")
    client = _with_token_of_its_own(session_client("operator"))
    user = User.objects.get(pk=client.session["_auth_user_id"])
    limit = SiteLimit.objects.create(user=user, site=Site.objects.create(name="elsewhere"))
    words = ("gw-a", "fiber", "branch-hq")
    paths = sorted(line[4:] for line in BY_SITE if line.startswith("GET ") and "tokens" not in line)

    def seen() -> dict[str, list[str]]:
        answers = {path: client.get(address(path, client)) for path in paths}
        texts = {
            path: answer.content.decode() for path, answer in answers.items() if answer.status_code == 200
        }
        return {
            path: found for path, text in texts.items() if (found := [word for word in words if word in text])
        }

    assert seen() == {}
    assert (
        client.put(address("/api/v1/wan/map/", client), {}, content_type="application/json").status_code
        == 404
    )
    limit.site = Site.objects.get(name="branch")
    limit.save()
    assert len(seen()) > len(paths) / 2


def test_strangers(address: Address) -> None:
    def expected(path: str, method: str, rule: Rule) -> int:
        if rule.role is None:
            return rule.status
        return 401 if path in REST or path == "/metrics" else 302

    assert _answers(Client(), address, REST | PAGES, expected) == {}
    stranger = Client()
    for path in PAGES:
        if PAGES[path].get("GET") and PAGES[path]["GET"].role and path != "/metrics":
            assert stranger.get(address(path, stranger)).headers["Location"].startswith("/login/?next=/")


@pytest.mark.parametrize(
    ("role", "can_write"), [("viewer", True), ("operator", True), ("admin", True), ("admin", False)]
)
@pytest.mark.long(unless=["viewer", "False"])
def test_tokens(role: str, can_write: bool, address: Address) -> None:
    def expected(path: str, method: str, rule: Rule) -> int:
        has_scope = can_write or method == "GET" or rule.is_question
        if _may(role, rule) and has_scope and not rule.is_for_people:
            return rule.status
        return 401 if path == "/metrics" else 403

    client = token_client(role, can_write=can_write)
    client.user_id = ApiToken.objects.latest("id").user_id  # type: ignore[attr-defined]
    assert _answers(client, address, _guarded(REST) | {"/metrics": PAGES["/metrics"]}, expected) == {}


@pytest.mark.parametrize("state", ["expired", "revoked", "unknown"])
@pytest.mark.long(unless=["revoked"])
def test_ended_tokens_open_nothing(state: str, address: Address) -> None:
    client = token_client("admin", can_write=True, state=state)
    assert _answers(client, address, REST | {"/metrics": PAGES["/metrics"]}, lambda *_: 401) == {}


def test_tokens_open_no_pages(address: Address) -> None:
    pages = {path: rules for path, rules in _guarded(PAGES).items() if path != "/metrics"}
    client = token_client("admin", can_write=True)
    assert _answers(client, address, pages, lambda *_: 302) == {}


@pytest.mark.long
def test_users_who_were_locked_out_are_strangers(address: Address) -> None:
    client = session_client("admin")
    token = token_client("admin", can_write=True, name="locked")
    User.objects.update(is_active=False)
    for path, method, rule in _asked(REST):
        if rule.role is not None:
            for one in (client, token):
                assert one.generic(method, address(path, one)).status_code == 401, path


def _with_token_of_its_own(client: Client) -> Client:
    user = User.objects.get(pk=client.session["_auth_user_id"])
    api_token_create(user=user, name="own", days=1, can_write=False)
    client.user_id = user.pk  # type: ignore[attr-defined]
    return client


def _admin_routes() -> Iterator[Route]:
    return (route for route in routes() if _is_admin(route.path))


@pytest.mark.parametrize("role", [None, "admin"])
def test_admin_is_closed_to_who_is_not_staff(role: str | None) -> None:
    client = session_client(role) if role else Client()
    answers = {route.path: client.get(route.path.format_map(_Ones())) for route in _admin_routes()}
    assert len(answers) > 50
    inside = {
        path
        for path, answer in answers.items()
        if answer.status_code != 302 or not answer.headers["Location"].startswith("/admin/login/")
    }
    assert inside == set()


def test_staff_without_rights_sees_nothing_in_the_admin() -> None:
    client = session_client("viewer", is_staff=True)
    seen = {
        route.path
        for route in _admin_routes()
        if client.get(route.path.format_map(_Ones())).status_code == 200
    }
    assert seen == {"/admin/", "/admin/password_change/done/", "/admin/jsi18n/"}


def test_the_role_admin_opens_every_table_but_those_of_users() -> None:
    client = session_client("admin", is_staff=True)
    tables = {route.path for route in _admin_routes() if re.fullmatch(r"/admin/\w+/\w+/", route.path)}
    refused = {path.split("/")[2] for path in tables if client.get(path).status_code == 403}
    assert refused == {"auth", "mfa", "socialaccount"}
    links = set(re.findall(r'href="(/admin/\w+/\w+/[^"]*)"', client.get("/admin/").text))
    assert "/admin/inventory/site/" in links
    assert {client.get(link, follow=True).status_code for link in links} == {200}


class _Ones(dict[str, str]):
    def __missing__(self, name: str) -> str:
        return "1"


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("POST", "/api/v1/jobs/{pk}/cancel/"),
        ("POST", "/tokens/"),
    ],
)
def test_sessions_change_nothing_without_the_csrf_token(method: str, path: str, address: Address) -> None:
    client = session_client("admin")
    client.handler.enforce_csrf_checks = True
    before = ApiToken.objects.count()
    answer = client.generic(method, address(path, client), "{}", content_type="application/json")
    assert answer.status_code == 403
    assert not Job.objects.exclude(cancel_requested_at=None).exists()
    assert ApiToken.objects.count() == before
