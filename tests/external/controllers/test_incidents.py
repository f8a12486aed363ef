"""Cut links between real controllers. The delays that these tests print are those of ``docs/performance.md``."""

import os
import time
from itertools import cycle

import pytest

from apps.cluster.agent.drivers.opendaylight import SHARDS
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind
from apps.cluster.models import Cluster
from nfvportal.portal.alarms.models import Alarm
from tests.bed.faults import dropped
from tests.bed.members import cut_between
from tests.bed.network import HERE
from tests.device.cluster.agent.relay_states import relayed, states
from tests.device.cluster.monitoring import monitored
from tests.external.controllers.beds import AtomixBed, OpenDaylightBed, needs_controllers, record
from tests.support.waiting import wait_until

pytestmark = [needs_controllers, pytest.mark.django_db, pytest.mark.timeout(3600)]
CUT_S = 20
ONE_WAY = "iifname {0} oifname {1}"
FAULTS = {
    "both ways": [ONE_WAY, "iifname {1} oifname {0}"],
    "one way": [ONE_WAY],
    "peer port": [f"{ONE_WAY} tcp dport 2550", "iifname {1} oifname {0} tcp dport 2550"],
    "the other way": ["iifname {1} oifname {0}"],
}
PAIRS = [("m1", "m2"), ("m2", "m3"), ("m3", "m1")]
CUTS = [*zip(range(10), cycle(PAIRS), cycle(FAULTS), strict=False)]
NO_LARGE_PACKETS = [f"{rule} ip length > 400" for rule in FAULTS["both ways"]]


def cut(bed, pair, rules, *, has_portal=True):
    """Keep a fault for ``CUT_S``, and return when it began."""
    with dropped(HERE, "inet", "forward", *(rule.format(*pair) for rule in rules)):
        started_s = time.monotonic()
        while time.monotonic() - started_s < CUT_S:
            if has_portal:
                bed.step()
            time.sleep(0.5)
    return started_s


def leadership(bed):
    beans = bed.responses(SHARDS)["m1"][SHARDS]["value"].values()
    return {bean["ShardName"]: (bean["Leader"], bean["CurrentTerm"]) for bean in beans}


def test_opendaylight_does_not_notice_ten_cuts():
    with monitored(3, kind=OpenDaylightBed) as bed:
        bed.register(kind="opendaylight", automatic=[RepairKind.RELAY])
        line = bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        assert len([leader for _, leader in line.shards if leader]) == 6
        before = leadership(bed)
        for number, pair, fault in CUTS:
            started_s = cut(bed, pair, FAULTS[fault], has_portal=number % 2 == 0)
            assert relayed(bed) == {pair, pair[::-1]}
            wait_until(lambda: not relayed(bed), "both ends return", every_s=0.5)
            print(f"{pair}, {fault}: longest pause {bed.longest_pause_s(started_s):.1f} s")
            assert (bed.restarts, leadership(bed), bed.cluster.relays) == ([], before, [])


def test_opendaylight_does_not_notice_the_loss_of_large_packets_on_any_link():
    with monitored(3, kind=OpenDaylightBed) as bed:
        bed.register(kind="opendaylight", automatic=[RepairKind.RELAY])
        before, alarms = leadership(bed), Alarm.objects.filter(lasts=True)
        for pair in PAIRS:
            bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
            started_s = cut(bed, pair, NO_LARGE_PACKETS)
            assert relayed(bed) == {pair, pair[::-1]}
            assert [(one.kind, "drops large packets" in one.words) for one in alarms.all()] == [
                ("cluster.link_relayed", True)
            ]
            wait_until(lambda: not relayed(bed), "both ends return", every_s=0.5)
            print(f"{pair}: longest pause {bed.longest_pause_s(started_s):.1f} s")
            assert (bed.restarts, leadership(bed), bed.cluster.relays) == ([], before, [])


def test_without_a_repair_each_cut_of_opendaylight_is_one_incident():
    with monitored(3, kind=OpenDaylightBed) as bed:
        bed.register(kind="opendaylight")
        for _, pair, fault in CUTS:
            bed.until(lambda line: line.state == "up", "it is healthy")
            bed.restarts.clear()
            started_s = cut(bed, pair, FAULTS[fault])
            line, alarms = bed.seen[-1], [*Alarm.objects.filter(lasts=True).values_list("kind", flat=True)]
            restarts = [*bed.restarts]
            pause = f"{bed.longest_pause_s(started_s):.1f} s" if bed.recovers(70) else "over 90 s"
            print(f"{pair}, {fault}: longest pause {pause}, restarted {restarts}")
            assert alarms == ["cluster.partial_partition"]
            assert line.findings[0].members == tuple(sorted(f"member-{name[1]}" for name in pair))


def test_opendaylight_is_down_without_its_followers():
    with monitored(3, kind=OpenDaylightBed) as bed:
        bed.register(kind="opendaylight")
        bed.until(
            lambda line: len([leader for _, leader in line.shards if leader]) == 6, "all shards have leaders"
        )
        healthy = bed.responses(SHARDS)
        survivor = f"m{bed.cluster.leader[-1]}"
        for name in {*bed.names} - {survivor}:
            bed.servers[name].kill()
        line = bed.until(
            lambda line: line.responding_count == 1 and line.state == "down", "the quorum is lost"
        )
        assert line.findings[0].kind is FindingKind.NO_QUORUM
        record("opendaylight", {"healthy": healthy})


@pytest.mark.skipif("ATOMIX" not in os.environ, reason="ATOMIX does not name an atomix-agent")
def test_atomix_is_diagnosed_and_then_relayed():
    with monitored(3, kind=AtomixBed) as bed:
        bed.register(kind="atomix")
        with cut_between("m1", "m2"):
            line = bed.until(lambda line: line.state == "down", "the cut is found")
            assert (line.findings[0].kind, line.findings[0].members) == (
                FindingKind.PARTIAL_PARTITION,
                ("m1", "m2"),
            )
            record("atomix", {"cut": bed.responses("/v1/cluster/node", "/v1/cluster/nodes")})
        bed.until_writable()
        bed.until(lambda line: line.state == "up", "it has recovered")
        Cluster.objects.update(automatic=[RepairKind.RELAY])
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        started_s = cut(bed, ("m2", "m3"), FAULTS["both ways"])
        assert relayed(bed) == {("m2", "m3"), ("m3", "m2")}
        print(f"longest pause {bed.longest_pause_s(started_s):.1f} s")
