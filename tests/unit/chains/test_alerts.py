"""NF alerts in the portal: the event log and a chain's REST list."""

import pytest

from apps.chains.services.chains import chain_delete
from apps.chains.tasks import announce_nf_alert
from nfvportal.portal.events.words import event_sentence
from tests.support.chains import chain_body, chain_make
from tests.support.people import token_client
from tests.unit.chains.alert_reports import MATCH, report

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("catalogue")]
URL = "/api/v1/chains/chains/edge/alerts/"


def test_the_event_log_describes_an_alert() -> None:
    event = report(**MATCH, flow="tcp 10.0.0.1:1000 → 1.1.1.1:80", action="blocked")
    assert event_sentence(event) == (
        "edge/ips on box: signature marker matched tcp 10.0.0.1:1000 → 1.1.1.1:80; the packet was blocked."
    )
    assert (event.subject, event.severity) == ("edge", "warning")
    assert event_sentence(report("chains.nf_alerts_suppressed", count=7)).endswith("alerts suppressed: 7.")


def test_a_chain_lists_its_own_alerts_newest_first() -> None:
    chain_make("edge")
    first = report(**MATCH)
    report(**MATCH, subject="other")
    report("chains.nf_restarted")
    report("chains.nf_alerts_suppressed", count=7)
    client = token_client("viewer")
    page = client.get(URL, {"page_size": 1}).json()
    assert [(row["suppressed_count"], row["signature"]) for row in page["results"]] == [(7, "")]
    rest = client.get(page["next"]).json()
    where = {"id": first.pk, "at_s": first.at.timestamp(), "chain": "edge", "nf": "ips", "device": "box"}
    assert (rest["results"], rest["next"]) == (
        [{**where, **MATCH, "suppressed_count": 0, "severity": "", "rule_id": "", "subflows": []}],
        None,
    )
    assert client.get(URL, {"colour": "red"}).status_code == 400
    assert client.get(URL.replace("edge", "missing")).status_code == 404


def test_a_new_chain_does_not_inherit_the_alerts_of_a_deleted_one() -> None:
    chain_make("edge")
    event = report(**MATCH)
    chain_delete(name="edge", actor=None)
    announce_nf_alert(event.pk)
    chain_make("edge")
    assert token_client("viewer").get(URL).json()["results"] == []


def test_malformed_fields_count_as_missing() -> None:
    chain_make("edge")
    report(signature=["x"], src=None, src_port=True, is_blocked="yes", count=3)
    (row,) = token_client("viewer").get(URL).json()["results"]
    names = ("signature", "src", "src_port", "is_blocked", "suppressed_count")
    assert [row[name] for name in names] == ["", "", None, False, 0]


def test_a_chain_can_have_1000_signatures() -> None:
    signatures = [{"name": f"rule-{n}", "pattern": f"{n:064}", "proto": "tcp"} for n in range(1000)]
    body = {
        **chain_body("edge"),
        "nfs": [{"name": "ids", "type": "ids", "params": {"signatures": signatures}}],
    }
    client = token_client("operator", can_write=True)
    answer = client.post("/api/v1/chains/chains/", body, content_type="application/json")
    assert answer.status_code == 201, answer.content
