"""An MPTCP-aware Suricata on an enrolled machine, with the portal and cut off from it."""

import random

import pytest

from tests.bed.boxes import cable_box, enrol_box
from tests.bed.faults import without_management
from tests.bed.network import on
from tests.support.examples import repetitions
from tests.support.split_marker import PARAMS, Hosts, needs_suricata

NAME, COUNT = "shop30", repetitions(4, long=50)


@needs_suricata
@pytest.mark.long
def test_split_markers_are_blocked_with_and_without_the_portal(bed, operator):
    cable_box(NAME)
    on(f"{NAME}-client", "ip address add 10.1.0.11/24 dev eth0")
    enrol_box(bed, NAME)
    device = operator.wait_attached(NAME)
    nf = {
        "name": "suricata",
        "type": "suricata_ips",
        "params": PARAMS["suricata_ips"],
        "is_mptcp_aware": True,
    }
    operator.post("chains/chains/", {"name": "ips", "attachment": NAME, "rate_pps": 500, "nfs": [nf]})
    operator.apply("ips")

    sources = ("10.1.0.10", "10.1.0.11")
    with Hosts(f"{NAME}-client", f"{NAME}-web", sources, "10.1.0.20", random.Random(1)) as hosts:
        hosts.check_blocking(COUNT)
        with without_management(NAME):
            hosts.check_blocking(COUNT)

    blocks = "SELECT count(*) FROM events_event WHERE type = 'chains.connection_blocked'"
    operator.wait(lambda: bed.portal.ask(blocks) == [(2 * COUNT,)], "the portal has every block")
    alarms = "SELECT words FROM alarms_alarm WHERE kind = 'chains.signature_matched'"
    ((message,),) = operator.wait(lambda: bed.portal.ask(alarms), "the alarm opens")
    assert all(part in message for part in ("9000001", "10.1.0.10:", "10.1.0.11:"))
    operator.wait_attached(NAME)
    operator.run_job("chains/chains/ips/remove")
    operator.detach(device)
