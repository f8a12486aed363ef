"""What packets cost on this server, measured before any chain runs: ``python -m apps.chains.agent.server.self_test``.

In a network namespace of its own a real classifier and a real forwarder carry one chain per type, of one function
each. Packets come in bursts, which shows service times at full load, then one by one, which shows latencies.
It prints one JSON object, all in microseconds:

    hop_us, local_hop_us    as in ``CostConstants``; the hop is one over a bridge, without network cards and cables
    kernel_hop_us           into a program and out again, on the kernel's path; missing where that does not work
    TYPE.service_us_p50     the median for a packet in a burst
    TYPE.local_hop_us       what a lone packet takes beyond that and its two hops
"""

import asyncio
import fcntl
import json
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from itertools import cycle
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

from apps.chains.agent.fast.functions import COMPILED
from apps.chains.agent.server.kernel_trial import kernel_hop_us
from apps.chains.agent.shared.forwarder_role import PlaneRole
from apps.chains.engine.catalogue import CATALOGUE
from apps.chains.engine.chain import Chain, NfInstance
from apps.chains.engine.hybrid import Nf
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import TCP
from apps.chains.engine.plane.compile import CLASSIFIER, compile_plan
from apps.chains.engine.plane.operators import operator_table_to_json
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, die_with_parent, unshare
from nfvportal.datapath.plane.packet_socket import PacketSocket

_SIGNATURES: Final = {"signatures": [{"name": "passwd", "pattern": "/etc/passwd"}]}
# TABLE: types that are tried, with usual settings.
TRIED: Final[Mapping[str, Mapping[str, object]]] = {
    "monitor": {},
    "firewall": {"default": "allow"},
    "header_enrichment": {"default": 10},
    "load_balancer": {"vip": "192.168.0.1", "backends": [{"address": "192.168.100.1"}]},
    "nat": {"inside": "10.0.0.0/8", "public": "192.0.2.1"},
    "rate_limiter": {"rate_bps": 10**12, "burst_bytes": 1 << 30},
    "url_filter": {"blocked": ["example.com"]},
    "vpn": {"key": "a key that guards nothing"},
    **dict.fromkeys(("ids", "ips", "dpi"), _SIGNATURES),
}
# Each chain has its turn within a second: one burst, or so many lone frames.
BURST_FRAMES, BURST_EVERY_S = 200, 0.05
LONE_FRAMES, LONE_EVERY_S = 12, 0.005
FRAME_BYTES: Final = 724  # the mean of data centres, and what a chain has unless it says otherwise
WITHIN_S: Final = 100.0
_PATHS: Final = dict(enumerate(TRIED, 1))
_SERVER: Final = "server"
_MACS: Final = {CLASSIFIER: "02:00:00:00:01:00", _SERVER: "02:00:00:00:01:01"}
_LINKS: Final = f"""\
link add switch up type bridge
link add sender up type veth peer name ingress
link add sink up type veth peer name egress
link add port0 up mtu 1600 master switch type veth peer name fabric0 address {_MACS[CLASSIFIER]}
link add port1 up mtu 1600 master switch type veth peer name fabric1 address {_MACS[_SERVER]}
""" + "".join(f"link set {name} up\n" for name in ("ingress", "egress", "fabric0", "fabric1"))


class _Listener:
    """Stands in for the agent of a forwarder. ``seconds``: its samples of seconds in which all chains had packets."""

    device, role = "", ""

    def __init__(self, state_dir: Path) -> None:
        self.state_dir = state_dir
        self.seconds: list[Mapping[str, Sequence[Any]]] = []

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        """Tell nobody."""

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        """Keep a second."""
        if None not in columns["latency_us_p50"]:
            self.seconds.append(columns)

    def medians(self, column: str) -> dict[str, float]:
        """Return a figure by type, without the first second: that began before the traffic did."""
        rows = [dict(zip(second["path"], second[column], strict=True)) for second in self.seconds[1:]]
        return {slug: median(row[path] for row in rows) for path, slug in _PATHS.items()}


def _specs() -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the specs of classifier and server: packets from 10.N.0.0/16 take path N."""
    paths, nfs, rules = [], [], []
    for path, slug in _PATHS.items():
        nf = NfInstance(slug, slug, CATALOGUE[slug].profile, CATALOGUE[slug].service)
        table = operator_table_to_json(compile_plan(Chain(slug, (nf,), 1.0), Nf(0, _SERVER)))
        paths.append({"path": path, "epoch": 1, "chain": slug, "peers": _MACS, **table})
        nfs.append({"instance": slug, "type": slug, "params": TRIED[slug], "path": path, "indexes": {"1": 0}})
        rules.append({"path": path, "match": {"src": f"10.{path}.0.0/16"}})
    ends = {"fabric": "fabric0", "ingress": "ingress", "egress": "egress"}
    classifier = {**ends, "paths": paths, "rules": rules, "active": dict.fromkeys(_PATHS, 1)}
    return classifier, {"fabric": "fabric1", "paths": paths, "nfs": nfs}


def _frame(path: int) -> bytes:
    payload = os.urandom(FRAME_BYTES - 54)
    return build_frame(FrameParts(bytes((10, path, 0, 1)), bytes((192, 168, 0, 1)), TCP, payload, 1024, 80))


async def _send(
    listeners: Sequence[_Listener], seconds: int, bursts: list[list[bytes]], every_s: float
) -> None:
    """Send bursts in turn until all listeners have so many whole seconds."""
    turns = cycle(bursts)
    sender = PacketSocket("sender", 0)
    for listener in listeners:
        listener.seconds.clear()
    while any(len(listener.seconds) <= seconds for listener in listeners):
        for frame in next(turns):
            sender.send(frame)
        await asyncio.sleep(every_s)
    sender.close()


async def _measure(whole: _Listener, inside: _Listener) -> dict[str, float]:
    roles = (
        PlaneRole("classifier", CLASSIFIER, whole, is_trial=True),
        PlaneRole("server", _SERVER, inside, is_trial=True),
    )
    bursts = [[_frame(path)] * BURST_FRAMES for path in _PATHS]
    lone = [[_frame(path)] for path in _PATHS for _ in range(LONE_FRAMES)]
    try:
        async with asyncio.timeout(WITHIN_S):
            await asyncio.gather(*(role.apply(spec) for role, spec in zip(roles, _specs(), strict=True)))
            await _send((inside,), 1, bursts, BURST_EVERY_S)
            service_us = inside.medians("service_us_p50")
            await _send((whole, inside), 3, lone, LONE_EVERY_S)
    finally:
        await asyncio.gather(*(role.close() for role in roles))
    whole_us, inside_us = whole.medians("latency_us_p50"), inside.medians("latency_us_p50")
    # Compiled functions need no other process, so what they leave of the whole is the two hops.
    hops_us = median(whole_us[slug] - inside_us[slug] for slug in TRIED if slug in COMPILED)
    figures = {"hop_us": hops_us / 2}
    for slug in TRIED:
        lone_us = inside_us[slug] if slug in COMPILED else whole_us[slug] - hops_us
        figures[f"{slug}.service_us_p50"] = service_us[slug]
        figures[f"{slug}.local_hop_us"] = max(0.0, lone_us - service_us[slug])
    # Types that are not tried have a process of their own, as the rate limiter has, which does next to nothing there.
    return figures | {"local_hop_us": figures["rate_limiter.local_hop_us"]}


def main() -> None:
    """Measure and print."""
    die_with_parent(signal.SIGKILL)
    unshare(CLONE_NEWNET)
    run_command(["ip", "-batch", "-"], _LINKS)
    # Servers that share a machine, as those of the lab do, take turns: they would measure each other.
    with Path(sys.executable).open("rb") as shared:
        fcntl.flock(shared, fcntl.LOCK_EX)
        steered_us = kernel_hop_us(_frame(1), LONE_EVERY_S)
        with TemporaryDirectory(prefix="nfv-trial-") as one, TemporaryDirectory(prefix="nfv-trial-") as other:
            figures = asyncio.run(_measure(_Listener(Path(one)), _Listener(Path(other))))
    figures |= {} if steered_us is None else {"kernel_hop_us": steered_us}
    print(json.dumps({name: round(time_us, 2) for name, time_us in figures.items()}))


if __name__ == "__main__":
    main()
