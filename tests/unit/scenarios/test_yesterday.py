"""Incidents at two branches, and what an operator finds afterwards in timelines and reports."""

import re
import time

import pytest

pytestmark = pytest.mark.slow

TILL = ["02:00:00:00:01:07", "10.11.1.107", "till", 40_000]
RULE = "deny any to sites tcp:8631"


def findings(operator, site, since_s, until_s="", **query):
    site_id = operator.row("inventory/sites", site)["id"]
    asked = "".join(f"&{name}={value}" for name, value in query.items())
    found = operator.get(f"inventory/sites/{site_id}/timeline?since={since_s}&until={until_s}{asked}")
    assert not found["failed_apps"]
    return {each["kind"]: each["message"] for each in found["findings"]}


def report_of(operator, site):
    (row,) = (row for row in operator.get("wan/report")["sites"] if row["site"] == site)
    return row


def test_a_quiet_company_has_no_alarm_and_no_finding(bed, operator):
    bed.add_company("b1")
    bed.advance(120, step_s=30)
    began_s = time.time()
    bed.advance(900, step_s=30)
    assert operator.alarms() == []
    assert findings(operator, "b1", began_s) == {}
    assert report_of(operator, "b1")["failures"] == []


def test_the_timeline_of_a_host_names_each_cause(bed, operator):
    bed.add_company("b1", "b2")
    operator.change("inventory/links", "b1-wan2", provider="Telco")
    gateway = bed.agents["b1-gw"].gateway
    gateway.sample_hosts(time.time(), [TILL])
    bed.advance(120, step_s=30)
    began_s = time.time()

    operator.call("wan/zone-policies", name="shops", rules=[RULE])
    operator.call("wan/lan-settings", gateway="b1-gw", zone_policy="shops")
    bed.advance(10)
    gateway.sample_denial(time.time(), RULE, TILL[1], "10.20.0.10", "tcp:8631")
    gateway.links["b1-wan2"].loss_ratio = 0.08
    gateway.links["b1-wan1"].tx_bps = gateway.uploads_bps[TILL[1]] = 49_000_000
    bed.advance(300, step_s=10)

    found = findings(operator, "b1", began_s, address=TILL[1])
    assert RULE in found["wan.denied"]
    assert "A change came just before" in found["config.change"]
    assert f"Host till ({TILL[1]}) filled the upload of b1-wan1" in found["wan.link_full"]
    assert re.match(r"Provider Telco lost [78]\.\d % of the packets on b1-wan2", found["wan.loss"])
    assert findings(operator, "b2", began_s) == {}
    (host,) = operator.rows("wan/lan-hosts?q=till")
    assert f'href="/wan/lan-hosts/{host["id"]}/' in operator.page("/search/?q=till")


def test_an_outage_counts_in_full_although_the_portal_was_stopped(bed, operator):
    bed.add_company("b1", "b2")
    bed.advance(120, step_s=30)
    began_s = time.time()
    bed.stop_portal()
    with bed.cut_off("b2"):
        bed.advance(45)
        bed.start_portal()
        bed.advance(135)
    bed.advance(120, step_s=10)

    (failure,) = report_of(operator, "b2")["failures"]
    assert (failure["cause"], failure["ended_s"] - failure["began_s"]) == (
        "providers",
        pytest.approx(180, abs=1),
    )
    assert "Its providers failed" in findings(operator, "b2", began_s)["wan.outage"]
    assert report_of(operator, "b1")["failures"] == []


def test_a_failed_line_counts_against_its_provider_but_not_against_the_site(bed, operator):
    bed.add_company("b1")
    bed.advance(60, step_s=30)
    began_s = time.time()
    with bed.link_down("b1-wan1"):
        bed.advance(600, step_s=30)
        assert "has been down for 10 min" in findings(operator, "b1", began_s)["wan.link_down"]
    bed.advance(120, step_s=30)
    assert "was down for 10 min" in findings(operator, "b1", began_s)["wan.link_down"]
    links = {row["link"]: row["failures"] for row in operator.get("wan/report")["links"]}
    (failure,) = links["b1-wan1"]
    assert failure["ended_s"] - failure["began_s"] == pytest.approx(600, abs=1)
    assert links["b1-wan2"] == report_of(operator, "b1")["failures"] == []
