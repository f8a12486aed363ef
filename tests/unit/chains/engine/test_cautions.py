"""What is said before a plan is applied: who misses replies, and how large packets may be."""

from dataclasses import replace

import pytest

from apps.chains.agent.forwarder import FABRIC_MTU as AGENTS_MTU
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.packet import parse
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.plane.shim import Shim, shim_encode
from apps.chains.engine.planning.cautions import ADDED_BYTES, FABRIC_MTU, FABRIC_ROOM, cautions_of
from tests.unit.chains.engine.analysed_chains import chain_of
from tests.unit.chains.engine.nf_cases import PARAMS


def test_figures_are_those_of_the_data_plane() -> None:
    packet = parse(build_frame(FrameParts(bytes(4), bytes(4), UDP, bytes(FABRIC_ROOM - 28))))
    assert len(shim_encode(bytes(6), bytes(6), Shim(1, 1, 1, 1, 1), bytes(packet.data))) == FABRIC_MTU + 14
    assert FABRIC_MTU == AGENTS_MTU
    before = packet.ip_bytes
    make_nf("vpn", PARAMS["vpn"]).process(packet, 0)
    assert packet.ip_bytes == before + ADDED_BYTES


@pytest.mark.parametrize(
    ("types", "packet_bytes", "words"),
    [
        (("monitor", "ids", "rate_limiter"), 724, []),
        (
            ("monitor", "nat", "firewall"),
            724,
            ["bypasses the chain: nat does not translate it, firewall does not filter it"],
        ),
        (("vpn",) * 6, 724, ["may send at most 1356"]),
        (("monitor",), 9000, ["at most 1562"]),
    ],
)
def test_what_an_operator_should_know(types: tuple[str, ...], packet_bytes: float, words: list[str]) -> None:
    found = cautions_of(replace(chain_of(*types), packet_bytes=packet_bytes, is_one_way=True))
    assert len(found) == len(words)
    assert all(part in said for part, said in zip(words, found, strict=True))


def test_who_misses_replies_of_a_chain_that_goes_both_ways() -> None:
    assert cautions_of(chain_of("nat", "firewall")) == []
    (said,) = cautions_of(chain_of("nat", "nftables"))
    assert said == "Return traffic bypasses some NFs: nftables does not filter it."
