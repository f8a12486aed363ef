"""Queues by class of traffic in a real kernel: packets wait where they belong, and nobody else's queue is touched."""

import asyncio
import re
import socket
from dataclasses import replace
from typing import Any

import pytest

from apps.wan.formats.gateway_spec import parse_pair_spec
from apps.wan.formats.pair_spec import PairSpec
from apps.wan.pairs.agent.links.replay_ring import ReplayRing
from apps.wan.qos.agent.queues import TABLE, ClassQueues
from apps.wan.shared.agent.learned_names import LearnedNames
from apps.wan.shared.agent.queue_layout import lanes_of, replay_queues
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.htb import HtbClass
from nfvportal.datapath.linux.netlink import Netlink
from nfvportal.datapath.linux.queue_counters import QueueStatistics
from nfvportal.datapath.linux.queues import MAJOR, HtbTrees
from tests.device.in_namespace import in_namespace, ip
from tests.device.wan.agent.host_firewall import run
from tests.device.wan.agent.reserved_load import reservation
from tests.support.waiting import PATIENCE_S, wait_until
from tests.unit.wan.agent.specs import CLASSES, GATEWAY, add_wan_wires, changed
from tests.unit.wan.engine.dns_responses import answer
from tests.unit.wan.engine.segments import segment

PROBE_PORT = GATEWAY["probe"]["port"]
UDP_SEGMENT = 103


def sorted_pair(**more: Any) -> PairSpec:
    """Return a site pair with classes of traffic."""
    return parse_pair_spec({**GATEWAY, "classes": CLASSES, **more}, 12, "b1-hq")


def send(count: int, address: str, port: int, tos: int = 0) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, tos)
        for _ in range(count):
            link.sendto(b"?" * 100, (address, port))


def htb_classes(kernel: Netlink, number: int) -> list[int]:
    return [each.handle for each in kernel.queue_classes(number) if each.kind == "htb"]


def carried(queues: ClassQueues) -> dict[tuple[str, str], int]:
    """Return (link, class) -> packets since the last call, of those that ``send`` sends."""
    before_s = queues._counted[0]
    rates = queues.rates()
    size_bits = (100 + 8 + 20 + 14) * 8
    span_s = queues._counted[0] - before_s
    return {(rate.link, rate.name): round(rate.tx_bps * span_s / size_bits) for rate in rates if rate.tx_bps}


@in_namespace
def test_each_class_waits_in_its_own_queue_of_the_link_it_takes() -> None:
    add_wan_wires()
    for wire, peer, target in (("wan1", "192.0.2.2", "10.2.0.0/24"), ("wan2", "192.0.2.6", "10.3.0.0/24")):
        ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:01 dev {wire}")
        ip(f"route add {target} via {peer}")
    queues = ClassQueues()
    queues.reconcile([sorted_pair()], {"fiber": 12.0})
    queues.rates()
    send(10, "10.2.0.10", 5005)
    send(20, "10.3.0.10", 9, tos=46 << 2)
    send(30, "10.2.0.10", 9)
    send(40, "10.2.0.7", 9)
    send(50, "192.0.2.2", PROBE_PORT, tos=0xC0)  # probes wait for nobody
    assert carried(queues) == {
        ("fiber", "voice"): 10,
        ("dsl", "voice"): 20,
        ("fiber", "other"): 30,
        ("fiber", "backup"): 40,
    }


@in_namespace
def test_a_corrected_bandwidth_leaves_no_debt_of_the_wrong_one():
    def least_tokens():
        return min(map(int, re.findall(r"ctokens: (-?\d+)", run("tc", "-s", "class", "show", "dev", "wan1"))))

    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    queues = ClassQueues()
    queues.reconcile([sorted_pair(links=[link | {"rate_bps": 100} for link in GATEWAY["links"]])], {})
    send(30, "192.0.2.2", 9)
    assert least_tokens() < 0
    queues.reconcile([sorted_pair()], {})
    assert least_tokens() > 0


@in_namespace
def test_queues_stay_while_nothing_changes_and_go_without_a_trace() -> None:
    add_wan_wires()
    kernel, queues = Netlink(), ClassQueues()
    number = socket.if_nametoindex("wan1")
    before = run("tc", "qdisc", "show")

    def made() -> str:
        """Return the queues without their count of packets: the kernel sends some of its own at any time."""
        return re.sub(r"direct_packets_stat \d+", "", run("tc", "qdisc", "show", "dev", "wan1"))

    queues.reconcile([sorted_pair()], {})
    first = made()
    assert len(htb_classes(kernel, number)) == 2 + len(CLASSES)
    queues.reconcile([sorted_pair()], {"fiber": 29.0})
    assert made() == first, "a little more delay is no reason to lose what waits"
    run("tc", "qdisc", "delete", "dev", "wan1", "root")
    run("nft", "flush", "ruleset")
    queues.reconcile([sorted_pair()], {})
    assert len(htb_classes(kernel, number)) == 2 + len(CLASSES)
    assert TABLE in run("nft", "list", "tables")
    ClassQueues().reconcile([], {})  # of an agent that was killed
    assert run("tc", "qdisc", "show") == before
    assert TABLE not in run("nft", "list", "tables")


@in_namespace
def test_queues_of_somebody_else_stay_and_are_named() -> None:
    add_wan_wires()
    run("tc", "qdisc", "add", "dev", "wan1", "root", "handle", "1:", "htb")
    queues = ClassQueues()
    with pytest.raises(InvalidInputError, match="tc qdisc delete dev wan1 root"):
        queues.reconcile([sorted_pair()], {})
    assert "htb 1: root" in run("tc", "qdisc", "show", "dev", "wan1")
    assert "htb 4e46: root" in run("tc", "qdisc", "show", "dev", "wan2"), "the other link has its queues"


@in_namespace
def test_many_branches_share_one_interface() -> None:
    add_wan_wires(length=16)
    pairs = []
    for number in range(1, 51):
        links = [
            {
                **link,
                "interface": "wan1",
                "name": f"b{number}-{link['name']}",
                "peer": f"192.0.{at + 4}.{number}",
            }
            for at, link in enumerate(GATEWAY["links"])
        ]
        homes = {"1": links[0]["name"], "2": links[1]["name"]}
        spec = {**changed(GATEWAY, ("links",), links), "home": homes, "map": homes, "classes": CLASSES}
        pairs.append(parse_pair_spec(spec, number, f"b{number}"))
    queues = ClassQueues()
    queues.reconcile(pairs, {})
    queues.reconcile(pairs, {})
    queues.rates()
    assert len(queues.rates()) == 50 * 2 * len(CLASSES)


@in_namespace
def test_each_side_shapes_to_what_probes_leave_of_its_own_direction() -> None:
    add_wan_wires()
    links = changed(GATEWAY, ("links", 0, "upload_bps"), 1_000_000)["links"]
    for side, ceiling in (("a", "913808bit"), ("b", "49668Kbit")):
        ClassQueues().reconcile([sorted_pair(side=side, links=links)], {})
        assert f"ceil {ceiling}" in run("tc", "class", "show", "dev", "wan1")


@in_namespace
@pytest.mark.parametrize(("family", "resolver"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_a_class_takes_the_addresses_that_dns_tells_for_its_name(family: int, resolver: str) -> None:
    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    ip("route add 10.2.0.0/24 via 192.0.2.2")
    pair = sorted_pair(classes=[{"name": "voice", "match": ["name:example.com"], "share": 0.5}, CLASSES[1]])

    async def learn() -> list[PairSpec]:
        names = LearnedNames()
        with socket.socket(family, socket.SOCK_DGRAM) as server:
            server.bind((resolver, 53))
            async with asyncio.timeout(PATIENCE_S):
                while (classes := tuple(map(names.watch(pair.classes).get, pair.classes))) == pair.classes:
                    server.sendto(answer("meet.example.com", "10.2.0.9"), (resolver, 9))
                    await asyncio.sleep(0.02)
        return [replace(pair, classes=classes)]

    queues = ClassQueues()
    queues.reconcile([pair], {})
    queues.reconcile(asyncio.run(learn()), {})
    queues.rates()
    send(10, "10.2.0.9", 9)
    send(20, "10.2.0.10", 9)
    assert carried(queues) == {("fiber", "voice"): 10, ("fiber", "other"): 20}


@in_namespace
def test_what_is_sent_again_waits_in_a_queue_that_has_room_for_it() -> None:
    add_wan_wires()
    ClassQueues().reconcile([sorted_pair()], {"fiber": 10.0})
    ring, class_id = ReplayRing("wan1", 50_000_000), replay_queues([sorted_pair()])["wan1", "192.0.2.2"]
    ring.use_queue(class_id)
    for number in range(120):  # three times what other queues hold
        ring.send(segment(4, 1, 2, number, 1448), b"\2" * 6)
    kernel = QueueStatistics()
    wait_until(
        lambda: kernel.class_counters(ring.interface_index)[class_id].sent_bytes == 120 * 1514,
        "all have left",
    )


@in_namespace
def test_classes_use_fq_codel_where_the_kernel_has_it_and_busy_queues_are_left_alone() -> None:
    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    ip("route add 10.2.0.0/24 via 192.0.2.2")
    run("tc", "qdisc", "add", "dev", "lo", "root", "fq_codel")
    expected_count = len(CLASSES) * ("fq_codel" in run("tc", "qdisc", "show", "dev", "lo"))
    slow = sorted_pair(links=changed(GATEWAY, ("links", 0, "upload_bps"), 100_000)["links"])
    queues, number = ClassQueues(), socket.if_nametoindex("wan1")
    queues.reconcile([slow], {})
    assert run("tc", "qdisc", "show", "dev", "wan1").count("fq_codel") == expected_count
    leaves = {(each.handle, each.kind) for each in Netlink().qdiscs() if each.oif == number}
    for port in range(9, 29):  # fq_codel lists each waiting flow as a class
        send(50, "10.2.0.10", port)
    queues.reconcile([slow], {})
    assert {(each.handle, each.kind) for each in Netlink().qdiscs() if each.oif == number} == leaves
    queues.reconcile([sorted_pair()], {"fiber": 200.0})
    assert run("tc", "qdisc", "show", "dev", "wan1").count("fq_codel") == expected_count


@in_namespace
def test_every_leaf_counts_an_offloaded_buffer_as_its_packets():
    """At this rate, only a burst leaves. HTB would let a whole buffer pass as one packet, with one overhead."""
    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    slow = changed(GATEWAY, ("links", 0, "upload_bps"), 100)["links"]
    pair = sorted_pair(links=slow, reservations=[reservation(1, 2, ["fiber"])])
    lane = lanes_of([pair])[0]
    leaves = [
        *(MAJOR + lane.class_number(at) for at in range(len(CLASSES))),
        MAJOR + lane.reserved(pair.reservations[0].slot),
        replay_queues([pair])["wan1", "192.0.2.2"],
    ]
    for leaf in leaves:
        ClassQueues().reconcile([pair], {})
        run("nft", "flush", "ruleset")  # the socket selects the leaf
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, leaf)
            sender.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, 1300)
            sender.sendto(bytes(4 * 1300), ("192.0.2.2", 9))
        sent_bytes = QueueStatistics().class_counters(socket.if_nametoindex("wan1"))[leaf].sent_bytes
        assert sent_bytes in (1342, 2 * 1342), f"class {leaf:x}"


@in_namespace
def test_segments_that_do_not_fit_are_reported_as_dropped():
    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    trees = HtbTrees()
    splitting = HtbClass(0, 8, 8, 1, qdisc="tbf rate 100tbit burst 1518 limit 1518")
    tree = {1: splitting._replace(inner_qdisc="pfifo limit 5")}
    trees.ensure({"wan1": tree})
    inner = re.search(r"qdisc pfifo \S+ parent (\S+)", run("tc", "qdisc", "show", "dev", "wan1"))[1]
    run("tc", "qdisc", "replace", "dev", "wan1", "parent", inner, "pfifo", "limit", "99")
    trees.ensure({"wan1": tree})  # repairs that
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, MAJOR + 1)
        sender.setsockopt(socket.IPPROTO_UDP, UDP_SEGMENT, 1300)
        sender.sendto(bytes(40 * 1300), ("192.0.2.2", 9))
    assert trees.counters(["wan1"])["wan1", 1].dropped_count == 35


@in_namespace
def test_jumbo_frames_pass_the_queues():
    add_wan_wires()
    ip("neighbour replace 192.0.2.2 lladdr 02:00:00:00:00:01 dev wan1")
    queues = ClassQueues()
    queues.reconcile([sorted_pair()], {})
    ip("link set wan1 mtu 9000")
    queues.reconcile([sorted_pair()], {})
    queues.rates()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(bytes(9000 - 28), ("192.0.2.2", 9))
    assert sum(each.sent_bytes for each in queues.rates()) == 9014
