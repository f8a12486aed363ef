"""The gateways of ``tests/scripted`` send nothing that a real gateway would not send."""

import json
import time
from collections import defaultdict

from nfvportal.agent.outbox import Outbox
from nfvportal.agent.role_host import HostedContext
from tests.bed.faults import black_hole, dropped
from tests.scripted.agent import ScriptedAgent
from tests.scripted.gateway import ROLE, SteppedGateway
from tests.support.waiting import wait_until

EVENTS = {"wan.gateway.state", "wan.link_failed", "wan.link_restored", "wan.all_silent", "wan.hearing_again"}


def fields_of(value, path=""):
    """Yield the path and type of each value. The keys of a map are no fields."""
    if isinstance(value, dict):
        for key, each in value.items():
            yield from fields_of(each, f"{path}.{'N' if key.isdigit() else key}")
    elif isinstance(value, list):
        for each in value:
            yield from fields_of(each, f"{path}[]")
    elif value is not None:
        yield path, "float" if type(value) is int else type(value).__name__


def shapes_in(journal):
    """Return the fields of each event, and those of the links' samples."""
    shapes = defaultdict(set)
    for line in map(json.loads, journal.read_text().split("\n")[:-1]):
        if "event" in line:
            shapes[line["event"]].update(fields_of(line["data"]))
        elif "loss_ratio" in line["samples"]:
            shapes["samples"].update(fields_of(line["samples"]))
    return shapes


def script(spec, folder):
    with (folder / "journal.jsonl").open("w") as journal:
        gateway = SteppedGateway(HostedContext("b1-gw", ROLE, folder, Outbox("boot"), journal))
        gateway.configure(spec)
        gateway.sample_links(time.time(), 1)
        for is_up in (False, True):
            gateway.set_link("b1-wan1", is_up)
        for is_heard in (False, True):
            gateway.set_hearing("b1", is_heard)
    return shapes_in(folder / "journal.jsonl")


def test_scripted_messages_have_the_fields_and_types_of_real_ones(bed, operator, tmp_path):
    def wait_for(event):
        wait_until(lambda: journal.exists() and event in shapes_in(journal), event, every_s=0.2)

    state_dir = bed.agent_folder("b1-gw") / "state"
    journal = state_dir / "journal.jsonl"
    operator.change_pair("b1", has_fast_samples=True)
    bed.stop_agent("b1-gw")("--journal")
    wait_for("samples")
    operator.wait_applied("b1-gw")
    operator.wait_up()
    with black_hole("isp2"):
        wait_for("wan.link_failed")
    wait_for("wan.link_restored")
    with dropped("hq-gw", "inet", "output", "udp dport 3784"):
        wait_for("wan.all_silent")
    wait_for("wan.hearing_again")

    spec = json.loads((state_dir / "desired.json").read_text())[ROLE]["spec"]
    real, scripted = shapes_in(journal), script(spec, tmp_path)
    # A real link may return before its subnets do. Moves have one form in both events.
    real["wan.link_restored"] |= {each for each in real["wan.link_failed"] if each[0].startswith(".moves")}
    assert scripted.keys() == {*EVENTS, "samples"}
    assert {kind: fields - real[kind] for kind, fields in scripted.items() if fields - real[kind]} == {}
    assert {kind: real[kind] for kind in ("samples", "wan.link_failed")}.items() <= scripted.items()

    hello = ScriptedAgent("b1-gw", "", tmp_path).hello()
    ((capabilities,),) = bed.portal.ask("SELECT capabilities FROM inventory_device WHERE name = 'b1-gw'")
    capabilities = json.loads(capabilities) if isinstance(capabilities, str) else capabilities
    assert set(fields_of(hello["capabilities"])) <= set(fields_of(capabilities))
