"""Replies of NFs: their frames, the contract for Python NFs, and plans against the sequential chain."""

import random
import struct
from dataclasses import replace
from ipaddress import ip_address

import pytest

from apps.chains.engine.hybrid import Copy, Nf, Parallel
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packages.conformance import ConformanceCheck, packets_for
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import ICMP, ICMPV6, TCP, UDP
from apps.chains.engine.packets.replies import ORIGINAL_BYTES, REJECTION, Reply, reply_frame
from apps.chains.engine.plane.compile import compile_plan
from apps.chains.engine.profiles import Flag, StateScope
from apps.chains.engine.proof.differential import compare, run_sequential, run_table, verify_plan
from apps.chains.engine.proof.synthetic_nf import synthetic_nfs
from nfvportal.sdk import nf as sdk
from tests.device.chains.agent.rack_chains import chain_of
from tests.unit.chains.engine.random_cases import (
    SERVERS,
    case_frames,
    has_parallel,
    random_chain,
    random_root,
)


def packed(address):
    return ip_address(address).packed


V4 = FrameParts(
    packed("10.0.0.1"), packed("192.0.2.9"), UDP, b"hello", 1000, 53, seq=2**32 - 2, ack=77, tag=5
)
V6 = replace(V4, src=packed("2001:db8::1"), dst=packed("2001:db8::9"), tag=None)


def reversed_frame(parts, **changes):
    ends = {"eth_src": parts.eth_dst, "eth_dst": parts.eth_src, "tag": parts.tag, "fragment": 0x4000}
    return build_frame(replace(FrameParts(parts.dst, parts.src, parts.proto, b"", **ends), **changes))


@pytest.mark.parametrize("parts", [V4, V6], ids=["IPv4", "IPv6"])
def test_replies_come_from_the_destination(parts):
    ports = {"src_port": 53, "dst_port": 1000}
    assert reply_frame(build_frame(parts), Reply(b"no")) == reversed_frame(parts, payload=b"no", **ports)
    tcp = replace(parts, proto=TCP, payload=bytes(1000))
    for flags, reset in ((0x02, {"ack": 999, "tcp_flags": 0x14}), (0x18, {"seq": 77, "tcp_flags": 0x04})):
        original = build_frame(replace(tcp, tcp_flags=flags))[:ORIGINAL_BYTES]
        assert reply_frame(original, REJECTION) == reversed_frame(tcp, window=0, **ports, **reset)
    original = build_frame(replace(parts, payload=bytes(1000)))
    proto, icmp, l3 = (ICMP, (3, 13), 18) if parts is V4 else (ICMPV6, (1, 1), 14)
    error = reversed_frame(parts, proto=proto, icmp=icmp, payload=original[l3:ORIGINAL_BYTES])
    assert reply_frame(original, REJECTION) == error


@pytest.mark.parametrize(
    "parts",
    [
        replace(V4, proto=TCP, tcp_flags=0x14),
        replace(V4, proto=ICMP, icmp=(11, 0)),
        replace(V6, proto=ICMPV6, icmp=(2, 0)),
        replace(V6, proto=ICMPV6, icmp=(137, 0)),
        replace(V4, dst=packed("224.0.0.251")),
        replace(V6, dst=packed("ff02::fb")),
        replace(V4, dst=packed("255.255.255.255")),
        replace(V4, dst=packed("10.0.0.255"), eth_dst=b"\xff" * 6),
        replace(V4, src=packed("0.0.0.0")),
        replace(V4, src=packed("224.0.0.1")),
        replace(V6, src=packed("::1")),
        replace(V4, fragment=4),
        replace(V6, first_extension=44, options=struct.pack("!BxHI", UDP, 32, 1)),
    ],
)
def test_some_packets_never_get_a_reply(parts):
    assert [reply_frame(build_frame(parts), reply) for reply in (REJECTION, Reply(b"no"))] == [None, None]


def test_truncated_and_odd_frames_get_no_reply_or_a_short_one():
    rng = random.Random(1)
    frames = [frame[: rng.choice((rng.randrange(80), 2000))] for frame in case_frames(3)]
    lengths = {len(reply_frame(frame, REJECTION) or b"") for frame in frames}
    assert min(lengths) == 0 < max(lengths) <= ORIGINAL_BYTES + 48


@pytest.mark.slow
def test_random_plans_reply_as_the_sequential_chain_does():
    frames, parallel_replies = list(enumerate(case_frames(1)[:40])), 0
    for seed in range(150):
        rng = random.Random(seed)
        chain = random_chain(rng, rng.randint(2, 5))
        # NFs that drop run in parallel only if they are stateless and advisory.
        dropping = {"drops": True, "state": StateScope.NONE, "shared_state": "", "writes": frozenset()}
        profiles = [
            replace(nf.profile, **dropping, drop_reads=nf.profile.reads, flags=frozenset({Flag.REPLIES}))
            if rng.random() < 0.7
            else nf.profile
            for nf in chain.nfs
        ]
        nfs = (
            replace(nf, profile=one, is_state_advisory=True)
            for nf, one in zip(chain.nfs, profiles, strict=True)
        )
        chain = replace(chain, nfs=tuple(nfs))
        root, expected = (
            random_root(rng, chain, SERVERS, SERVERS),
            run_sequential(synthetic_nfs(chain), frames),
        )
        assert verify_plan(chain, root, frames, schedule_seed=seed, expected=expected) is None, seed
        parallel_replies += has_parallel(root) * len(expected.replies)
    assert parallel_replies > 200


def test_an_earlier_drop_cancels_a_parallel_reply_and_the_comparison_notices_one_too_many():
    denying = {"default": "allow", "is_stateful": False, "rules": [{"action": "deny", "dst_port": 23}]}
    chain = chain_of(("first", "firewall", denying), ("second", "firewall", {"default": "reject"}))
    table = compile_plan(chain, Parallel((Nf(1, "a"), Nf(0, "b")), (Copy.SHARED, Copy.HEADER), "a"))
    frames = [(0, build_frame(replace(V4, dst_port=port))) for port in (23, 24)]
    found = run_table(table, [make_nf(nf.type, nf.params) for nf in chain.nfs], frames)
    assert found.replies == {2: REJECTION}
    assert compare(found, replace(found, replies={1: REJECTION, 2: REJECTION})).kind == "reply"


def check(result, **profile):
    class Replier(sdk.NetworkFunction):
        def process(self, packet):
            self.total = getattr(self, "total", 0) + 1
            return result(self, packet)

    Replier.profile = sdk.Profile(reads=["ip_proto"], **profile)
    return ConformanceCheck(Replier, {}, {}, packets_for({}, 100, 1)).run()


def to_udp(make_payload):
    return lambda nf, packet: sdk.Reply(make_payload(nf)) if packet.ip_proto == UDP else sdk.Verdict.PASS


@pytest.mark.parametrize(
    ("result", "problem"),
    [
        (lambda nf, packet: sdk.Reply(b"no"), "only a UDP packet can get a Reply"),
        (to_udp(lambda nf: bytes(1453)), "at most 1452 bytes"),
        (to_udp(lambda nf: "text"), "must be a bytes object"),
        (to_udp(lambda nf: b"%d" % nf.total), "depending on earlier packets"),
    ],
)
def test_the_check_finds_wrong_replies(result, problem):
    (found,) = check(result, replies=True).problems
    assert problem in found


@pytest.mark.parametrize("drops", [False, True])
def test_an_undeclared_reply_is_reported_and_not_sent(drops):
    report = check(lambda nf, packet: sdk.Verdict.REJECT, drops=drops)
    assert "sends replies, which its action profile does not declare" in report.problems[0]
    assert (report.totals["replied to"], report.totals["dropped"] > 0) == (0, drops)


def test_the_check_counts_replies_and_notes_if_there_were_none():
    report = check(to_udp(lambda nf: b""), replies=True)
    assert (report.problems, report.notes) == ([], [])
    assert report.totals["replied to"] == report.totals["dropped"] > 0
    assert "no packet was replied to" in check(lambda nf, packet: sdk.Verdict.DROP, replies=True).notes[0]


def test_the_severity_critical_means_high():
    nf = sdk.NetworkFunction()
    nf.alert("worm", severity="critical")
    assert nf.alerts == [("worm", "high", "")]
