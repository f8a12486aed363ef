"""The inspection stage of "Explain a packet"."""

from dataclasses import replace

import pytest

from apps.chains.formats.definition import definition_parse
from apps.chains.services.chains import chain_create
from apps.chains.specs import classifier_spec
from nfvportal.datapath.linux.trace_records import Packet, Trace, TraceEvent
from nfvportal.portal.inventory.models import Interface
from tests.support.chains import PARAMS, chain_body, deployed
from tests.support.explained import answer_of, answering, explained, subjects

pytestmark = pytest.mark.slow

WEB = Packet("10.1.1.10", "198.51.100.80", "tcp", 40_000, 80)
INBOUND = Packet(WEB.destination, WEB.source, "tcp", 40_000, 23, interface="wan0")
FIREWALL = {"default": "allow", "rules": [{"action": "deny", "dst_port": [23]}]}


@pytest.fixture
def classifier(fabric):
    return fabric["dc-classifier"]


def deploy(name, types, **fields):
    body = chain_body(name, types, **fields)
    for nf in body["nfs"]:
        nf["params"] = (PARAMS | {"firewall": FIREWALL}).get(nf["type"], {})
    return deployed(chain_create(definition=definition_parse(body), actor=None))


def explain(device, packet, **changes):
    """Return the entry of a router between lan0 and wan0, and the packets that it was asked about."""
    spec, asked = classifier_spec(device), []
    facts = {"is_routed": True, "lan": "lan0", "wan": "wan0", "is_running": True}
    facts |= {key: spec[key] for key in ("rules", "return_rules", "active")} | changes

    def answer(packet):
        asked.append(packet := replace(packet, interface=packet.interface or "lan0"))
        out, is_local = "lan0" if packet.interface == "wan0" else "wan0", packet.destination == "10.1.1.1"
        trace = Trace(packet, packet, "forwarded", (TraceEvent("route", "routing"),), out, packet.destination)
        trace = replace(trace, verdict="local", interface="", is_to_device=True) if is_local else trace
        return answer_of(trace, {"chains.classifier": facts})

    with answering(answer):
        return explained(device, packet), asked


def test_header_only_functions_give_a_certain_verdict(classifier):
    deploy("edge", ("firewall", "ids", "nat"))
    entry, asked = explain(classifier, WEB)
    assert (entry["verdict"], entry["interface"]) == ("forwarded", "wan0")
    assert subjects(entry, "chain", "nat", "route") == [
        ("chain", "edge"),
        ("nat", "203.0.113.5"),
        ("route", "wan0"),
    ]
    assert [packet.source for packet in asked] == [WEB.source, "203.0.113.5"]
    assert explain(classifier, replace(WEB, protocol="icmp"))[1][-1].source == "203.0.113.5"
    for packet in (replace(WEB, destination_port=23), INBOUND):
        entry, _ = explain(classifier, packet)
        assert (entry["verdict"], entry["interface"]) == ("dropped", "")
        assert "rule 1: action deny" in entry["steps"][-1]["message"]
    assert [kind for kind, _ in subjects(entry, "chain", "route")] == ["route", "chain"]
    assert (
        explain(classifier, replace(WEB, destination="10.1.1.1", destination_port=23))[0]["verdict"]
        == "local"
    )


def test_an_ips_depends_on_content_unless_a_later_function_drops_anyway(classifier):
    deploy("edge", ("ips", "firewall"))
    entry, _ = explain(classifier, WEB)
    assert (entry["verdict"], entry["interface"]) == ("depends", "wan0")
    assert "depends on content" in entry["steps"][2]["message"]
    assert explain(classifier, replace(WEB, destination_port=23))[0]["verdict"] == "dropped"


def test_the_classifier_s_real_state_counts(classifier):
    deploy("edge", ("firewall",))
    telnet = replace(WEB, destination_port=23)
    assert explain(classifier, telnet, active={})[0]["verdict"] == "forwarded"
    assert explain(classifier, telnet, is_running=False, is_bypassing=True)[0]["verdict"] == "forwarded"
    assert explain(classifier, WEB, is_running=False)[0]["verdict"] == "dropped"
    entry, _ = explain(classifier, WEB, is_routed=False)
    assert (entry["interface"], subjects(entry, "chain", "route")) == ("wan0", [("chain", "edge")])


def test_a_packet_passes_each_chain_with_the_nat_last_and_in_reverse_from_outside(classifier):
    deploy("edge", ("firewall", "nat"), priority=9)
    deploy("web", ("firewall",), match={"proto": "tcp"})
    entry, _ = explain(classifier, WEB)
    assert subjects(entry, "chain", "nat") == [("chain", "web"), ("chain", "edge"), ("nat", "203.0.113.5")]
    entry, _ = explain(classifier, replace(INBOUND, destination_port=80))
    assert subjects(entry, "chain") == [("chain", "edge"), ("chain", "web")]


def test_a_chain_without_a_return_path_skips_another_only_from_the_lan(classifier):
    deploy("edge", ("firewall",))
    deploy("count", ("monitor",), skips=["edge"], is_one_way=True)
    entry, _ = explain(classifier, replace(WEB, destination_port=23))
    assert (entry["verdict"], subjects(entry, "chain")) == ("forwarded", [("chain", "count")])
    assert "Skips chain edge, because it also matches count" in str(entry["steps"])
    assert explain(classifier, INBOUND)[0]["verdict"] == "dropped"


def test_a_transparent_classifier_infers_the_direction_from_the_site_s_networks(classifier):
    deploy("edge", ("firewall",))
    Interface.objects.create(device=classifier, name="lan9", addresses=["10.1.1.1/24"])
    inbound = replace(INBOUND, destination_port=80, interface="")
    assert [explain(classifier, each, is_routed=False)[0]["interface"] for each in (WEB, inbound)] == [
        "wan0",
        "lan0",
    ]


def test_a_site_restricted_user_sees_neither_rules_nor_links(classifier, monkeypatch):
    deploy("edge", ("firewall",))
    monkeypatch.setattr(
        "nfvportal.portal.overview.explain.queries.sites_of", lambda user: frozenset({classifier.site_id})
    )
    entry, _ = explain(classifier, replace(WEB, destination_port=23))
    assert entry["steps"][-1]["message"].endswith(" drops it.")
    assert {step["url"] for step in entry["steps"]} == {""}
