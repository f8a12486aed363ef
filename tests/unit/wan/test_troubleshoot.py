"""The troubleshooting checks and their REST route, and the alarms that name a cause."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from apps.wan.diagnostics.portal.models import Diagnosis
from apps.wan.formats.gateway_spec import CheckRequest, parse_settings
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal.models import LinkState, SitePair
from apps.wan.pairs.portal.summaries import pair_summaries
from apps.wan.tasks import reconcile_state
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarms_sweep
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DesiredState, Device, Link
from tests.support.people import session_client
from tests.unit.wan.link_reports import _agent_connects, _lasting, _say
from tests.unit.wan.tunnel_reports import tell

pytestmark = pytest.mark.django_db
DROP = {"check": "firewall", "status": "failed", "message": "<b> drops.", "fix": "Run `x`.", "links": ["dsl"]}
PORTS = {"fiber": 40_001, "dsl": 40_002, "lte": 40_003}


@pytest.fixture(autouse=True)
def operator(pair: SitePair) -> Client:
    Device.objects.update(status="online")
    _say("up")
    return session_client("operator")


def url() -> str:
    return f"/api/v1/wan/site-pairs/{SitePair.objects.get().pk}/troubleshoot/"


def start(client: Client, host: str = "") -> Any:
    return client.post(url(), {"host": host}, content_type="application/json")


def states(client: Client) -> list[str]:
    return [run["state"] for run in client.get(url()).json()["gateways"]]


def page(client: Client) -> str:
    return client.get("/wan/pairs/branch-hq/troubleshoot/", follow=True).content.decode()


def requests_of(name: str) -> dict[int, CheckRequest]:
    return {
        each.id: replace(each, id=0)
        for each in parse_settings(gateway_spec(Device.objects.get(name=name)) or {}).diagnoses
    }


def report(name: str, **data: object) -> int:
    device_id = Device.objects.get(name=name).pk
    event = Event.objects.create(type="wan.gateway.state", device_id=device_id, at=timezone.now(), data=data)
    reconcile_state(event.pk)
    return event.pk


def message(kind: str) -> str:
    _lasting()
    return Alarm.objects.get(kind=kind, lasts=True).words


def tunnels_lead_to(address: str, **facts: object) -> None:
    for link, port in PORTS.items():
        Link.objects.filter(name=link).update(tunnel_port=port)
        tell("gw-a", link=link, endpoint=f"{address}:{port}", **facts)
        tell("gw-b", link=link, **facts)


@pytest.mark.slow
def test_a_run_reaches_both_gateways_and_ends_with_their_results(operator: Client, pair: SitePair) -> None:
    tunnels_lead_to("203.0.113.2")
    assert states(operator) == ["not_run", "not_run"]
    assert start(operator, " files.example.com ").status_code == 202
    assert list(requests_of("gw-b").values()) == [
        CheckRequest(
            0, pair.pk, "files.example.com", tuple(pair.remote_prefixes), dict.fromkeys(PORTS, "203.0.113.2")
        )
    ]
    (key,) = requests_of("gw-a")
    passed = {**DROP, "check": "uplink", "status": "ok"}
    finished = [{"id": key, "results": [passed, {"check": "?"}, 7, DROP]}]
    report("gw-b", health={}, diagnoses=finished)
    assert states(operator) == ["running", "running"], "a gateway reports only its own run"
    report("gw-a", health={}, diagnoses=finished)
    assert operator.get(url()).json()["gateways"][0]["results"] == [DROP, passed]
    assert requests_of("gw-a") == {}
    assert "&lt;b&gt; drops.<br><strong>Fix:</strong> Run <code>x</code>." in page(operator)
    Diagnosis.objects.update(requested_at=timezone.now() - timedelta(minutes=2))
    assert states(operator) == ["finished", "timed_out"]
    start(operator)
    report("gw-a", health={}, diagnoses=finished)
    assert states(operator) == ["running", "running"], "results of the previous run do not count"


def test_offline_gateways_and_old_agents_get_no_request(operator: Client) -> None:
    Device.objects.filter(name="gw-a").update(status="offline")
    report("gw-b", pairs=[])
    assert "gw-a is offline, and gw-b needs an agent update" in start(operator).content.decode()
    assert "agent too old" in page(operator)
    report("gw-b", health={"findings": None})
    start(operator)
    assert states(operator) == ["offline", "running"]
    assert requests_of("gw-a") == {}


def test_a_branch_operator_checks_only_the_branch(operator: Client, pair: SitePair) -> None:
    SiteLimit.objects.create(user=User.objects.get(username="session-operator"), site=pair.gateway_a.site)
    assert [run["gateway"] for run in start(operator).json()["gateways"]] == ["gw-a"]
    assert requests_of("gw-b") == {}


def test_gateways_in_the_lab_query_no_name_server(operator: Client, settings: Any) -> None:
    settings.LAB_ENABLED = True
    start(operator)
    assert [request.is_lab for request in requests_of("gw-a").values()] == [True]


def test_the_host_is_one_address_or_name(operator: Client) -> None:
    for host in ("-f", "a b", "10.0.0.0/8", "10.0.0.256", "224.0.0.1", "http://a", "a" * 64, "fe80::1%lo"):
        response = start(operator, host)
        assert (response.status_code, b"unicast IP address" in response.content) == (400, True), host
    assert not Diagnosis.objects.exists()


def test_a_dropping_firewall_is_an_alarm_while_all_links_are_up() -> None:
    first = report("gw-b", health={"findings": [DROP]})
    assert (
        Alarm.objects.get(lasts=True).words
        == "gw-b: <b> drops. Add these rules, also to the saved configuration: x"
    )
    report("gw-b", health={"findings": None})
    assert _lasting() == {"wan.forwarding_blocked": "branch-hq"}, "a restart of the agent does not end it"
    report("gw-b", health={"findings": []})
    reconcile_state(first)
    assert _lasting() == {}


def test_an_address_overlap_is_an_alarm_while_all_links_are_up() -> None:
    overlap = {**DROP, "check": "address", "message": "wan2 is in the network 10.2.0.0/24."}
    report("gw-a", health={"findings": [overlap]})
    assert message("wan.address_overlap") == "gw-a: wan2 is in the network 10.2.0.0/24. Run `x`."
    report("gw-a", health={"findings": []})
    assert _lasting() == {}


def _wan_tab() -> str:
    return f"/sites/{SitePair.objects.get().gateway_a.site_id}/wan/"


def test_the_settings_name_a_forward_chain_that_proxied_connections_skip(operator: Client) -> None:
    report("gw-a", health={"findings": [{**DROP, "check": "proxy", "status": "warning"}]})
    assert "gw-a: &lt;b&gt; drops." in operator.get(_wan_tab()).content.decode()
    assert _lasting() == {}
    error = {
        "applied_ok": False,
        "applied_error": "other: classes: x; branch-hq: tcp_proxy: is inactive: why",
    }
    DesiredState.objects.update_or_create(
        device=Device.objects.get(name="gw-b"), role="wan.gateway", defaults=error
    )
    assert "gw-b: The TCP proxy is inactive: why." in operator.get(_wan_tab()).content.decode()
    SitePair.objects.update(has_tcp_proxy=True)
    _say("up")
    assert message("wan.proxy_off") == "gw-b: The TCP proxy is inactive: why."


@pytest.mark.slow
def test_a_private_headquarters_address_is_named_with_the_tunnel_ports() -> None:
    _say("unknown", direction="rx")
    _agent_connects("gw-b", is_new_boot=True)
    tunnels_lead_to("172.31.0.2", is_up=False, handshake_at_s=0)
    assert "172.31.0.2, a private address" in message("wan.private_endpoint")
    assert "UDP ports 40001, 40002, 40003 " in message("wan.private_endpoint")
    assert (
        "ports 40001, 40002, 40003 are blocked"
        in pair_summaries(SitePair.objects.all())["pairs"][0]["message"]
    )
    tunnels_lead_to("172.31.0.2", is_up=False)
    assert "wan.private_endpoint" not in _lasting(), "the address has worked"
    tunnels_lead_to("203.0.113.2", is_up=False, handshake_at_s=0)
    assert "wan.private_endpoint" not in _lasting()


def test_a_link_that_never_had_a_tunnel_gets_the_best_known_reason() -> None:
    tunnels_lead_to("203.0.113.2", is_up=False, handshake_at_s=0)
    LinkState.objects.filter(wan_link__link__name="dsl").delete()
    assert "UDP port 40002 of 203.0.113.2" in message("wan.link_down")
    report("gw-a", health={"findings": [{**DROP, "check": "uplink", "message": "wan2 has no carrier."}]})
    assert "gw-a: wan2 has no carrier." in message("wan.link_down")


def test_alarms_of_links_that_fail_in_turn_follow_the_state(monkeypatch: pytest.MonkeyPatch) -> None:
    def texts_after(seconds: int) -> dict[str, str]:
        for _ in range(2):  # the first pass plans the subnet map
            _lasting()
        now = timezone.now() + timedelta(seconds=seconds)
        monkeypatch.setattr(timezone, "now", lambda: now)
        alarms_sweep()
        return {row.subject: row.words for row in Alarm.objects.filter(kind="wan.link_down") if row.is_open}

    _say("down", "dsl")
    assert texts_after(40) == {"dsl": "dsl is down, traffic uses fiber and lte."}
    _say("down", "lte")
    assert texts_after(40) == dict.fromkeys(["dsl", "lte"], "dsl and lte are down, traffic uses fiber.")
    _say("up", "dsl")
    assert texts_after(1) == {"dsl": "dsl was down.", "lte": "lte is down, traffic uses fiber and dsl."}
    assert {row.count for row in Alarm.objects.all()} == {1}
    assert Event.objects.filter(type__startswith="alarms.", data__kind="wan.link_down").count() == 2


def test_the_firewall_alarm_has_all_commands_and_never_a_part_of_them() -> None:
    more = [{**DROP, "message": "Internet.", "fix": f"Run `y; {name}`.", "links": [name]} for name in PORTS]
    report("gw-a", health={"findings": [DROP, *more]})
    commands = message("wan.forwarding_blocked").rpartition(": ")[2]
    assert sorted(commands.split("; ")) == ["dsl", "fiber", "lte", "x", "y"]
    report("gw-a", health={"findings": [DROP, {**DROP, "fix": f"Run `{'y' * 450}`."}]})
    assert message("wan.forwarding_blocked").endswith("Tools tab to list all rules to add.")


def test_a_failing_lookup_is_named_in_the_alarm() -> None:
    _say("unknown", direction="rx")
    lookup = {**DROP, "check": "dns", "message": "No address."}
    report("gw-a", health={"findings": [{**DROP, "check": "uplink"}, lookup]})
    assert message("wan.site_cut_off").endswith("No address. Run x.")


def test_an_offline_agent_is_named_instead_of_a_port() -> None:
    LinkState.objects.filter(device__name="gw-b").update(state="unknown", direction="rx")
    assert "port" not in message("wan.site_cut_off")
    Device.objects.filter(name="gw-a").update(status="offline")
    tunnels_lead_to("203.0.113.2", is_up=False)
    assert message("wan.site_cut_off").startswith("The agent of gw-a is offline")
    assert "port" not in message("wan.site_cut_off")


def test_a_failed_link_that_becomes_unknown_has_not_recovered() -> None:
    _say("down", "dsl")
    _lasting()
    _say("unknown", direction="rx")
    assert message("wan.link_down") == "dsl was down. No recovery has been reported; its state is unknown."
    assert Alarm.objects.get(kind="wan.site_cut_off").count == 1
    _say("up")
    assert _lasting() == {}
