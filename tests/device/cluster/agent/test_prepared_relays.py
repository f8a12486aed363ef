"""Prepared relays on real etcd members. The agents get one spec, and then work without a portal."""

import time

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind
from apps.cluster.models import Cluster
from nfvportal.portal.alarms.models import Alarm
from tests.device.cluster.agent.relay_states import relayed, states
from tests.device.cluster.etcd_bed import etcd_bed
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = pytest.mark.django_db
NO_FORWARDING = (
    "add table ip host; add chain ip host forward { type filter hook forward priority 0; policy drop; }"
)


def test_agents_bypass_a_cut_by_themselves():
    with etcd_bed(3) as bed:
        for name in bed.hosts:
            bed.run(name, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
        bed.register(automatic=[RepairKind.RELAY])
        leader, follower, hub = bed.roles()
        bed.run(hub, "nft", NO_FORWARDING)
        bed.until(lambda line: states(line) == ["failing", "working", "working"], "a detour fails")
        bed.until(lambda line: [one.kind for one in line.findings] == [FindingKind.NO_DETOUR], "it is named")
        bed.run(hub, "nft", "delete table ip host")
        # What a network manager may do: the agents restore both.
        bed.run(hub, "ip", "link", "set", f"nfvrelayp{bed.cluster.pk}", "down")
        bed.run(leader, "ip", "rule", "flush", "priority", "4905")
        wait_until(lambda: "4905:" in bed.run(leader, "ip", "rule"), "the rules are back", every_s=0.5)
        wait_until(
            lambda: "nfvrelay" in bed.run(hub, "ip", "link", "show", "up"), "the tunnel is back", every_s=0.5
        )
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")

        bed.rule(f"udp dport {4800 + bed.cluster.pk % 200} drop")
        time.sleep(3)
        assert relayed(bed) == set(), "lost UDP probes start no relay"

        # Only the follower's probes meet this fault, and only the leader's route can bypass it.
        bed.heal()
        bed.rule(f"iifname {leader} oifname {follower} tcp sport 2380 drop")
        pair = {(leader, follower), (follower, leader)}
        wait_until(lambda: relayed(bed) == pair, "both ends switch")
        bed.drop(leader, follower)
        bed.until_writable()

        bed.agent_start(leader)
        line = bed.until(lambda line: line.state == "degraded" and line.relays, "the portal shows the relay")
        assert (line.relays, bed.cluster.relays) == ([[*sorted((leader, follower)), hub]], [])
        alarms = Alarm.objects.filter(lasts=True).values_list("kind", flat=True)
        bed.until(lambda _: [*alarms.all()] == ["cluster.link_relayed"], "it is the only alarm")
        bed.until(
            lambda line: states(line) == ["in use", "unavailable", "unavailable"], "the others cross the cut"
        )
        assert ">relayed<" in session_client("viewer").get("/cluster/").content.decode()
        assert relayed(bed) == pair
        assert bed.writable(size_bytes=100_000, timeout_s=10) == {*bed.hosts}

        bed.heal()
        wait_until(lambda: not relayed(bed), "both ends return", every_s=0.5)
        bed.until_writable()
        Cluster.objects.update(prepares_relays=False)
        bed.specs_send()
        wait_until(
            lambda: all(len(bed.run(name, "ip", "rule").splitlines()) == 3 for name in bed.hosts),
            "no rule is left",
        )
