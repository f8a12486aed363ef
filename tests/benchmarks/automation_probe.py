"""The part of the suite ``automation`` that runs against the portal's database."""

import itertools
import json
import time

from nfvportal.portal.automation.models import Outcome
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.sdk import Client
from tests.support.automation import agent_reports, shipped_rule_enable
from tests.support.people import token_make
from tests.support.waiting import wait_until

PAUSE_S = 0.1  # lets the workers finish what the previous action started


def main(url, count):
    edge = Device.objects.create(name="edge", site=Site.objects.first(), roles=["mptcp.enforcer"])
    edge.interfaces.create(name="lan0", addresses=["10.77.0.254/24"])
    rule = shipped_rule_enable("block-on-high-severity-alert", max_runs_per_hour=10_000)
    client = Client(url, token_make(rule.owner, can_write=True))
    runs = rule.matches.filter(outcome=Outcome.SUCCEEDED)
    flows = (
        [{"proto": 6, "src": "10.77.0.1", "src_port": port, "dst": "192.0.2.9", "dst_port": 80}]
        for port in itertools.count(1024)
    )

    def alert(number=1):
        expected = runs.count() + number
        for subflows in itertools.islice(flows, number):
            agent_reports("edge", "chains.nf_alert", severity="high", signature="bench", subflows=subflows)
        wait_until(lambda: runs.count() == expected, "the rule has run", every_s=0.005)

    times = {"rule_ms": [], "direct_ms": []}
    for _ in range(count):
        times["rule_ms"].append(_timed_ms(alert))
        times["direct_ms"].append(
            _timed_ms(lambda: client.action("mptcp.block_connection", subflows=next(flows)))
        )
    print(json.dumps({**times, "burst_ms": _timed_ms(lambda: alert(count))}))


def _timed_ms(work):
    time.sleep(PAUSE_S)
    started_s = time.perf_counter()
    work()
    return (time.perf_counter() - started_s) * 1000
