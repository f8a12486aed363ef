"""Prepared relays on real etcd members. The agents get one spec, and then work without a portal."""

import re

import pytest
from django.utils import timezone

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind
from apps.cluster.mapping import FRESH_FOR
from apps.cluster.models import Cluster
from apps.cluster.services.readings import clusters_read
from apps.cluster.specs import probe_port
from nfvportal.portal.alarms.models import Alarm
from tests.device.cluster.agent.relay_states import relayed, reported_detours, states
from tests.device.cluster.etcd_bed import etcd_bed
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = pytest.mark.django_db
NO_FORWARDING = (
    "add table ip host; add chain ip host forward { type filter hook forward priority 0; policy drop; }"
)
STATEFUL = "table ip host { chain in { type filter hook input priority 0; ct state invalid drop; }; }"
NO_ICMP_ERRORS = "table ip silent { chain out { type filter hook output priority 0; ip protocol 1 drop; }; }"
LARGE = "ip length > 1300"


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

        # Only the follower's probes meet this fault, and only the leader's route can bypass it.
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
        Cluster.objects.update(prepares_relays=False)
        bed.specs_send()
        wait_until(
            lambda: all(len(bed.run(name, "ip", "rule").splitlines()) == 3 for name in bed.hosts),
            "no rule is left",
        )
        bed.until_writable()


def assert_stays_direct(bed, start, end, why):
    """Wait for twice the probes that a verdict takes; each round has a handshake and a padded SYN."""
    bed.run(
        "router",
        "nft",
        f"insert rule ip bed forward iifname {start} oifname {end} tcp sport 61000-64999 tcp flags syn counter",
    )

    def count():
        return int(re.search(r"packets (\d+)", bed.run("router", "nft", "list chain ip bed forward"))[1])

    wait_until(lambda: count() > 2 * 2 * 7, "enough probes were sent", every_s=0.5)
    assert (relayed(bed), reported_detours(bed)[:1]) == (set(), []), why
    bed.heal()


def discovery_set(bed, is_on):
    for name in bed.hosts:
        bed.run(name, "sh", "-c", f"echo {int(not is_on)} >/proc/sys/net/ipv4/ip_no_pmtu_disc")


@pytest.mark.long
def test_agents_bypass_the_loss_of_large_packets_and_nothing_that_resembles_it():
    with etcd_bed(3) as bed:
        for name in bed.hosts:
            bed.run(name, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/conf/all/rp_filter")
            bed.run(name, "nft", STATEFUL)
        bed.register(automatic=[RepairKind.RELAY])
        leader, follower, _ = bed.roles()
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        no_udp_probes = f"udp dport {probe_port(bed.cluster)} drop"

        bed.rule(no_udp_probes)
        assert_stays_direct(bed, leader, follower, "the UDP probes are blocked")
        bed.drop(leader, follower, "tcp flags syn ip length != 60")
        assert_stays_direct(bed, leader, follower, "a firewall drops every SYN with data")
        bed.rule("tcp flags & syn == syn tcp option maxseg size set 1260")
        bed.drop(leader, follower, LARGE)
        assert_stays_direct(bed, leader, follower, "the MSS is clamped to a small MTU")
        bed.mtu_set(follower, 1300)
        assert_stays_direct(bed, leader, follower, "path MTU discovery finds a small MTU")
        assert "mtu 1300" in bed.run(leader, "ip", "route", "get", bed.hosts[follower].address)
        bed.mtu_set(follower, 500)
        assert_stays_direct(bed, leader, follower, "the MTU is too small to learn, so the router fragments")
        assert "mtu lock" in bed.run(leader, "ip", "route", "get", bed.hosts[follower].address)
        discovery_set(bed, is_on=False)
        bed.run("router", "nft", NO_ICMP_ERRORS)
        bed.mtu_set(follower, 1300)
        assert_stays_direct(bed, leader, follower, "the hosts let the router fragment, which reports no MTU")
        bed.mtu_set(follower, 1500)
        bed.run("router", "nft", "delete table ip silent")
        discovery_set(bed, is_on=True)
        bed.rule(f"{LARGE} drop")
        bed.until(lambda line: states(line) == ["failing"] * 3, "the detours drop large packets too")
        assert_stays_direct(bed, leader, follower, "no detour is better")
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work again")

        # In one direction only, and without steps of the portal.
        bed.rule(no_udp_probes, f"iifname {leader} oifname {follower} {LARGE} drop")
        pair = {(leader, follower), (follower, leader)}
        wait_until(lambda: relayed(bed) == pair, "both ends switch")
        wait_until(lambda: bed.writable(100_000, timeout_s=10) == {*bed.hosts}, "large writes succeed")
        alarms = Alarm.objects.filter(
            kind="cluster.link_relayed", lasts=True, words__contains="drops large packets"
        )
        bed.until(lambda line: line.state == "degraded" and alarms.exists(), "the alarm names the cause")
        assert bed.cluster.relays == []

        bed.muted = {leader, follower}
        bed.cluster.reports.filter(device__name__in=bed.muted).update(at=timezone.now() - FRESH_FOR)
        clusters_read()
        assert Alarm.objects.filter(kind="cluster.link_relayed", lasts=True), "routes outlast their agents"
        bed.muted = set()

        bed.mtu_set(follower, 1300)
        wait_until(lambda: not relayed(bed), "both return once the router reports the MTU", every_s=0.5)
        wait_until(lambda: bed.writable(100_000, timeout_s=10) == {*bed.hosts}, "large writes still succeed")
        bed.until(lambda _: not alarms.exists(), "the alarm ends")
