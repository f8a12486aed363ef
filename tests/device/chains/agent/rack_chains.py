"""Chains for the lab's rack, their traffic, and the expected output."""

from collections.abc import Sequence

from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import Copy, Nf, Parallel, Series
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.engine.proof.differential import run_sequential
from tests.support.chain_specs import SERVERS

ONE, TWO, THREE = SERVERS
PATIENT_US = 10_000_000
RATE_PPS = 3000
FIREWALL = {"default": "allow", "rules": [{"action": "deny", "proto": "tcp", "dst_port": 8080}]}
BALANCER = {"vip": "192.168.0.1", "backends": [{"address": "192.168.100.11"}, {"address": "192.168.100.12"}]}


def chain_of(*nfs: tuple[str, str, dict[str, object]], name: str = "tested") -> Chain:
    """Return a chain of (name, type, params)."""
    return Chain(
        name,
        tuple(
            NfInstance(nf, type_, CATALOGUE[type_].profile, CATALOGUE[type_].service, params)
            for nf, type_, params in nfs
        ),
        rate_pps=RATE_PPS,
    )


def frames_of(count: int, seed: int) -> list[bytes]:
    """Return frames that an interface of 1600 bytes takes."""
    source = TrafficSource(TrafficMix(flow_count=200), seed)
    return [frame for frame in source.frames(count) if 14 <= len(frame) <= 1600]


def expected(chain: Chain, frames: Sequence[bytes]) -> list[bytes]:
    """Return what the sequential chain makes of frames."""
    nfs = [make_nf(nf.type, nf.params) for nf in chain.nfs]
    outcome = run_sequential(nfs, list(enumerate(frames)))
    return [data for _, data in outcome.outputs if data is not None]


NORTH_SOUTH = chain_of(
    ("monitor", "monitor", {}), ("firewall", "firewall", FIREWALL), ("balancer", "load_balancer", BALANCER)
)
HYBRID = Series(
    (
        Parallel((Nf(0, ONE), Nf(1, TWO)), (Copy.SHARED, Copy.FULL), ONE),
        Nf(2, THREE),
    )
)
