"""Offloaded frames pass inline NFs whole, and lose exactly the segments that the sequential chain would drop."""

import random
from dataclasses import replace

import pytest

from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.programs.rule_text import release_rules
from tests.bed.inline import running_box
from tests.device.chains.agent.attachment.inline_chain import NAT
from tests.device.chains.agent.attachment.offloading import FLOWS, MONITOR, needs_bpf
from tests.device.chains.agent.attachment.wire import Wire
from tests.device.chains.agent.foreign_bed import Bed, with_tool
from tests.device.chains.agent.programs.program_chain import program_chain
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.in_namespace import in_namespace
from tests.support.examples import repetitions
from tests.support.waiting import wait_until
from tests.unit.chains.agent.programs.traffic import ACK, SYN, tls_flights

WORDS = {"first": b"first-signature", "second": b"another one", "watch": b"seen"}
FIRST, SECOND, WATCH = (
    (name, "ids" if name == "watch" else "ips", {"signatures": [{"name": name, "pattern": word.decode()}]})
    for name, word in WORDS.items()
)
URLS = ("urls", "url_filter", {"blocked": ["bad.example"]})
BLOCK = Parallel((Nf(0, ONE), Nf(1, ONE)), (Copy.SHARED, Copy.SHARED), ONE)


@pytest.mark.parametrize(
    ("nfs", "root"),
    [
        pytest.param((NAT, FIRST, WATCH, URLS, SECOND, MONITOR), None, id="in sequence"),
        pytest.param((FIRST, SECOND, NAT), Series((BLOCK, Nf(2, ONE))), id="in parallel"),
    ],
)
@in_namespace
@pytest.mark.long(unless=["in parallel"])
def test_signatures_anywhere_in_long_frames(tmp_path, nfs, root):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(chain := chain_of(*nfs), root=root)
        wire, rng, segments = Wire(box, chain), random.Random(5), 0
        for port in range(1, repetitions(200, long=1650)):
            stream = bytearray(rng.randbytes(rng.choice((3000, 30_000, 120_000))))
            mss, split = rng.choice((300, 536, 1400, 1440)), rng.randrange(1, min(len(stream), 60_000))
            for word in rng.sample(sorted(WORDS.values()), rng.randrange(4)):
                end = rng.choice((split, mss * rng.randrange(1, 9), rng.randrange(len(stream))))
                at = max(0, end - rng.randrange(len(word)))
                stream[at : at + len(word)] = word
            flow = replace(rng.choice(FLOWS[:4]), src_port=port)
            for at, end in ((0, split), (split, split + 60_000)):
                wire.send(replace(flow, payload=bytes(stream[at:end]), seq=at), mss=mss)
                segments += -(-len(stream[at:end]) // mss)
            wire.send(replace(flow, src_port=60_000))
            wire.check()
        counts = box.next_samples()
        blocked = sum(nf.counters["blocked"] for nf in wire.nfs)
        assert sum(counts["dropped"]) == blocked > 0
        assert sum(counts["processed"]) < segments / 1.5


class SuricataWire(Wire):
    """The reference is another Suricata, which gets every packet as on a wire."""

    def __init__(self, box, rules):
        super().__init__(box, chain_of())
        self.bed, self._sent = Bed("suricata_ips", {"rules": rules}), []

    def _expect(self, frame, side):
        self._sent.append(frame)
        self._side = side

    def check(self):
        self.expected[self._side].extend(filter(None, self.bed.passed(self._sent)))
        self._sent.clear()
        super().check()


class Talk:
    def __init__(self, wire, port):
        self._wire, self._next = wire, [1000, 9000]
        flow = replace(FLOWS[0], src_port=port)
        back = {"src": flow.dst, "dst": flow.src, "src_port": 80, "dst_port": port}
        self._flows = flow, replace(flow, eth_src=flow.eth_dst, eth_dst=flow.eth_src, **back)
        for side, flags in ((0, SYN), (1, SYN | ACK), (0, ACK)):
            self.send(b"", side, flags)

    def send(self, data, side=0, flags=ACK):
        numbers = {"seq": self._next[side], "ack": self._next[1 - side] if flags & ACK else 0}
        self._wire.send(
            replace(self._flows[side], payload=data, tcp_flags=flags, **numbers), mss=1400, side=side
        )
        self._next[side] += len(data) + bool(flags & SYN)
        self._wire.check()


RULES = """
drop tcp any any -> any any (msg:"word"; content:"first-signature"; sid:1;)
drop tcp any any -> any any (msg:"size"; dsize:77; sid:2;)
alert tls any any -> any any (msg:"name"; tls.sni; content:"watched.example"; sid:3;)
"""


def alerts(found):
    return [(one["rule_id"], one["flow"]) for one in found]


@with_tool("suricata")
@pytest.mark.long
def test_suricata_gets_the_segments_of_long_frames(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        box.deploy(program_chain(suricata_ips={"rules": RULES}))
        wire, word = SuricataWire(box, RULES), WORDS["first"]
        frames = [
            [bytes(30_000), bytes(20_000)],
            [bytes(4195) + word + bytes(20_000), bytes(5000)],
            [bytes(13_995) + word[:5], word[5:] + bytes(5000)],
            [bytes(14_077)],
        ]
        for port, payloads in enumerate(frames, 1):
            talk = Talk(wire, port)
            for payload in payloads:
                talk.send(payload)
        Talk(wire, 99)
        wait_until(lambda: len(box.agent.events("chains.nf_alert")) == 3, "three alerts")
        assert alerts(box.agent.events("chains.nf_alert")) == alerts(wire.bed.alerts(3))


@needs_bpf
@with_tool("suricata")
@pytest.mark.long
def test_released_flows_equal_a_suricata_that_bypasses_them(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        params = {"rules": RULES, "releases_flows": True, "stream_depth_kb": 200}
        box.deploy(chain := program_chain(suricata_ips=params))
        wire = SuricataWire(box, RULES + release_rules(200_000))
        tls, long, short = (Talk(wire, port) for port in (1, 2, 3))
        for is_reply, data in tls_flights("TLSv1_3", "watched.example"):
            tls.send(data, int(is_reply))

        def are_offloaded():
            for talk in (tls, long):
                talk.send(bytes(30_000), 1)
            return sum(box.samples()["offloaded_flows"]) == 2

        for port in (4, 5):
            wait_until(are_offloaded, "both downloads are in the kernel")
            for talk in (tls, long, short):
                talk.send(bytes(3000) + WORDS["first"], 1)
            Talk(wire, port)
            box.deploy(chain)  # takes them back
        assert sum(box.samples()["offloaded"]) > 0
        found = [one for one in wire.bed.told("nf_alert") if len(one["rule_id"]) == 1]
        assert alerts(box.agent.events("chains.nf_alert")) == alerts(found)
        assert [one["rule_id"] for one in found] == ["3", "1"]

        wait_until(are_offloaded, "both downloads are in the kernel")
        firewall = chain_of(
            ("firewall", "firewall", {"default": "allow", "rules": [{"action": "deny", "proto": "tcp"}]})
        )
        box.deploy(replace(chain, nfs=(*chain.nfs, *firewall.nfs)), waits_for_samples=False)
        wire._expect = lambda frame, side: None
        tls.send(bytes(30_000), 1)
        box.wait_passes()
        wire.receive()
        assert wire.found == ([], [])
