"""Prepared relays on real etcd members. The agents get one spec, and then work without a portal."""

from contextlib import ExitStack

import pytest

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.values import FindingKind
from apps.cluster.models import Cluster
from apps.cluster.services.readings import clusters_read
from apps.cluster.specs import probe_port
from nfvportal.datapath.linux.syscalls import write_sysctls
from nfvportal.portal.alarms.models import Alarm
from tests.bed.faults import dropped, foreign_rule
from tests.bed.members import address_of, cut_between, mtu_set
from tests.bed.network import HERE, at, ip, nft
from tests.device.cluster.agent.relay_states import relayed, reported_detours, states
from tests.device.cluster.monitoring import monitored
from tests.support.people import session_client
from tests.support.waiting import wait_until

pytestmark = pytest.mark.django_db
STATEFUL = "table ip host { chain in { type filter hook input priority 0; ct state invalid drop; }; }"
LARGE = "ip length > 1300"


def sysctl_set(bed, key, value):
    for name in bed.names:
        with at(name):
            write_sysctls({f"net/ipv4/{key}": value})


def test_agents_bypass_a_cut_by_themselves():
    with monitored(3) as bed:
        sysctl_set(bed, "conf/all/rp_filter", "1")
        bed.register(automatic=[RepairKind.RELAY])
        leader, follower, hub = bed.roles()
        with dropped(hub, "ip", "forward", ""):
            bed.until(lambda line: states(line) == ["failing", "working", "working"], "a detour fails")
            bed.until(
                lambda line: [one.kind for one in line.findings] == [FindingKind.NO_DETOUR], "it is named"
            )
        # What a network manager may do: the agents restore both.
        ip(hub, f"link set nfvrelayp{bed.cluster.pk} down")
        ip(leader, "rule flush priority 4905")
        wait_until(lambda: "4905:" in ip(leader, "rule"), "the rules are back", every_s=0.5)
        wait_until(lambda: "nfvrelay" in ip(hub, "link show up"), "the tunnel is back", every_s=0.5)
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")

        pair = {(leader, follower), (follower, leader)}
        # Only the follower's probes meet this fault, and only the leader's route can bypass it.
        with (
            dropped(HERE, "ip", "forward", f"iifname {leader} oifname {follower} tcp sport 2380"),
            ExitStack() as later,
        ):
            wait_until(lambda: relayed(bed) == pair, "both ends switch")
            later.enter_context(cut_between(leader, follower))
            bed.until_writable()

            bed.agents_start(leader)
            line = bed.until(
                lambda line: line.state == "degraded" and line.relays, "the portal shows the relay"
            )
            assert (line.relays, bed.cluster.relays) == ([[*sorted((leader, follower)), hub]], [])
            alarms = Alarm.objects.filter(lasts=True).values_list("kind", flat=True)
            bed.until(lambda _: [*alarms.all()] == ["cluster.link_relayed"], "it is the only alarm")
            bed.until(
                lambda line: states(line) == ["in use", "unavailable", "unavailable"],
                "the others cross the cut",
            )
            assert ">relayed<" in session_client("viewer").get("/cluster/").content.decode()
            assert relayed(bed) == pair
            bed.until_writable(size_bytes=100_000)

        Cluster.objects.update(prepares_relays=False)
        bed.specs_send()
        wait_until(
            lambda: all(len(ip(name, "rule").splitlines()) == 3 for name in bed.names),
            "no rule is left",
        )
        bed.until_writable()


def assert_stays_direct(bed, start, end, why, *rules):
    """Wait for twice the probes that a verdict takes; each round has a handshake and a padded SYN."""
    counter = f"iifname {start} oifname {end} tcp sport 61000-64999 tcp flags syn counter"
    with foreign_rule(HERE, "forward", "; ".join([counter, *rules])) as count:
        wait_until(lambda: count() > 2 * 2 * 7, "enough probes were sent", every_s=0.5)
        assert (relayed(bed), reported_detours(bed)[:1]) == (set(), []), why


@pytest.mark.long
def test_agents_bypass_the_loss_of_large_packets_and_nothing_that_resembles_it():
    with monitored(3) as bed:
        sysctl_set(bed, "conf/all/rp_filter", "1")
        for name in bed.names:
            nft(name, STATEFUL)
        bed.register(automatic=[RepairKind.RELAY])
        leader, follower, _ = bed.roles()
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work")
        udp_probes = f"udp dport {probe_port(bed.cluster)}"

        assert_stays_direct(bed, leader, follower, "the UDP probes are blocked", f"{udp_probes} drop")
        with cut_between(leader, follower, "tcp flags syn ip length != 60"):
            assert_stays_direct(bed, leader, follower, "a firewall drops every SYN with data")
        clamp = "tcp flags & syn == syn tcp option maxseg size set 1260"
        link = f"iifname {{ {leader}, {follower} }} oifname {{ {leader}, {follower} }}"
        assert_stays_direct(
            bed, leader, follower, "the MSS is clamped to a small MTU", clamp, f"{link} {LARGE} drop"
        )
        mtu_set(follower, 1300)
        assert_stays_direct(bed, leader, follower, "path MTU discovery finds a small MTU")
        assert "mtu 1300" in ip(leader, f"route get {address_of(follower)}")
        mtu_set(follower, 500)
        assert_stays_direct(bed, leader, follower, "the MTU is too small to learn, so the router fragments")
        assert "mtu lock" in ip(leader, f"route get {address_of(follower)}")
        sysctl_set(bed, "ip_no_pmtu_disc", "1")
        with dropped(HERE, "ip", "output", "ip protocol 1"):
            mtu_set(follower, 1300)
            assert_stays_direct(
                bed, leader, follower, "the hosts let the router fragment, which reports no MTU"
            )
            mtu_set(follower, 1500)
        sysctl_set(bed, "ip_no_pmtu_disc", "0")
        with dropped(HERE, "ip", "forward", LARGE):
            bed.until(lambda line: states(line) == ["failing"] * 3, "the detours drop large packets too")
            assert_stays_direct(bed, leader, follower, "no detour is better")
        bed.until(lambda line: states(line) == ["working"] * 3, "all detours work again")

        # In one direction only, and without steps of the portal.
        with dropped(HERE, "ip", "forward", udp_probes, f"iifname {leader} oifname {follower} {LARGE}"):
            pair = {(leader, follower), (follower, leader)}
            wait_until(lambda: relayed(bed) == pair, "both ends switch")
            bed.until_writable(size_bytes=100_000)
            alarms = Alarm.objects.filter(
                kind="cluster.link_relayed", lasts=True, words__contains="drops large packets"
            )
            bed.until(lambda line: line.state == "degraded" and alarms.exists(), "the alarm names the cause")
            assert bed.cluster.relays == []

            with bed.muted(leader, follower):
                clusters_read()
                assert Alarm.objects.filter(kind="cluster.link_relayed", lasts=True), (
                    "routes outlast their agents"
                )

            mtu_set(follower, 1300)
            wait_until(lambda: not relayed(bed), "both return once the router reports the MTU", every_s=0.5)
            bed.until_writable(size_bytes=100_000)
            bed.until(lambda _: not alarms.exists(), "the alarm ends")
