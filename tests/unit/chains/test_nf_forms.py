"""What the editor's forms get from the portal: schemas, choices and checks."""

import json

import pytest

from apps.chains.models import RuleSet
from apps.wan.lan.portal.models import LanNetwork
from nfvportal.portal.accounts.sealing import with_kept_secrets, without_secrets
from nfvportal.portal.lists.models import BlockList
from tests.support.chains import box_make
from tests.support.people import session_client

pytestmark = pytest.mark.usefixtures("catalogue")
API = "/api/v1/chains"


@pytest.fixture
def error_of():
    client = session_client("operator")

    def check(type_, params):
        body = {"type": type_, "params": params}
        return client.post(f"{API}/check-params/", body, "application/json").json()["error"]

    return check


def test_every_type_that_runs_has_a_form_schema():
    rows = session_client("viewer").get(f"{API}/nf-types/?page_size=200").json()["results"]
    types = {row["slug"]: row for row in rows}
    assert all(bool(row["form_schema"]) == row["can_run"] for row in rows)
    assert types["firewall"]["parameters"] is None
    assert "`" not in json.dumps(types["firewall"]["form_schema"])
    assert "networks" in types["suricata_ips"]["form_schema"]["properties"]
    assert "networks" not in types["suricata_ips"]["parameters"]["properties"]


@pytest.mark.parametrize(
    ("type_", "params", "field"),
    [
        ("firewall", {"rules": [{"services": "tcp udp"}, {"dst": "nowhere"}]}, "params.rules[1].dst"),
        ("firewall", [], "params"),
        ("rate_limiter", {"rate_bps": "10 MB/s"}, "params.rate_bps"),
        ("suricata_ips", {"rule_sets": ["absent"]}, "params.rule_sets"),
        ("suricata_ips", {"signature_actions": {"x": "drop"}}, "params.signature_actions.x"),
        ("vpn", {"key": "short"}, "params.key"),
        ("unknown", {}, "type"),
    ],
)
def test_a_check_names_the_field(error_of, type_, params, field):
    assert error_of(type_, params)["field"] == field


def test_a_check_accepts_what_can_be_saved(error_of):
    assert error_of("rate_limiter", {"rate_bps": "10 Mbit/s"}) is None
    assert error_of("load_balancer", {"checks_backends": True}) is None
    assert error_of("vpn", {"key": "secret"}) is None


def test_choices_are_the_networks_of_the_attachment_point_and_the_rule_sets():
    client = session_client("viewer")

    def choices(attachment):
        return client.get(f"{API}/form-choices/", {"attachment": attachment}).json()

    assert choices("") == {"networks": None, "rule_sets": [], "lists": []}
    RuleSet.objects.create(name="public")
    BlockList.objects.bulk_create([BlockList(name="ads"), BlockList(name="feed", kind="addresses")])
    gateway = box_make("gw", site="gw", mode="routed")
    LanNetwork.objects.create(gateway=gateway, name="guests", interface="lan0", address="10.1.20.1/24")
    assert (
        choices("")
        == choices("gw")
        == {"networks": {"guests": ["10.1.20.0/24"]}, "rule_sets": ["public"], "lists": ["ads"]}
    )
    assert choices("absent")["networks"] is choices("no name")["networks"] is None


def test_secrets_in_rows_survive_a_move():
    stored = {"peers": [{"host": "a", "token": "1"}, {"host": "b", "token": "2"}]}
    sent = {"peers": [{"host": "c"}, *reversed(without_secrets(stored)["peers"])]}
    assert with_kept_secrets(sent, stored) == {"peers": [{"host": "c"}, *reversed(stored["peers"])]}
