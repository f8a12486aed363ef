"""A headquarters and any number of branches over two providers; one agent is the gateways of all branches."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from apps.wan.gateway.agent.role import Gateway
from nfvportal.datapath.linux.commands import run_command
from tests.bed.network import add_machines, at
from tests.bed.offline import OfflineAgent
from tests.bed.wan_specs import ROLE
from tests.device.in_namespace import ip
from tests.support.waiting import PATIENCE_S
from tests.unit.wan.agent.specs import Context

HEADQUARTERS = 65_000
MACS = ("02:00:00:00:01:0a", "02:00:00:00:01:0b")  # of the branches, and of the headquarters


@dataclass(frozen=True, slots=True)
class ManyPairs:
    """Branch 7 has links ``b7-1`` and ``b7-2``; the second is metered where ``idle_s`` is given."""

    count: int
    interval_ms: float
    multiplier: int
    idle_s: float = 0.0

    def spec(self, side: str) -> dict[str, Any]:
        """Return the spec of the headquarters (side b), or one that makes a single machine all branches."""
        return {"pairs": [self._pair(side, number) for number in range(1, self.count + 1)]}

    def _pair(self, side: str, number: int) -> dict[str, Any]:
        ends = (number, HEADQUARTERS) if side == "a" else (HEADQUARTERS, number)
        names = [f"b{number}-{wire}" for wire in (1, 2)]
        links = [
            {"name": name, "interface": f"wan{wire}", "local": address(wire, ends[0]), "peer": address(wire, ends[1]),
                "rate_bps": 50_000_000, "idle_s": self.idle_s * (wire - 1)} for wire, name in enumerate(names, 1)
        ]  # fmt: skip
        prefixes = [f"10.{at + 2 * (number >> 8)}.{number & 255}.0/24" for at in (1, 2)]
        home = dict(zip("12", names, strict=True))
        probe = {"interval_ms": self.interval_ms, "multiplier": self.multiplier, "port": 4785}
        return {
            "number": number, "name": f"b{number}", "side": side, "links": links,
            "virtual_subnets": [{"index": at, "prefix": prefix} for at, prefix in enumerate(prefixes, 1)],
            "remote_prefixes": ["10.50.0.0/24"] if side == "a" else [], "home": home, "map": home, "epoch": 1,
            "probe": {**probe, "key": f"{number:064x}"},
        }  # fmt: skip

    @contextmanager
    def branches(self) -> Iterator[None]:
        """Wire this namespace to a machine with the branches, which work until the block ends."""
        numbers = range(1, self.count + 1)
        add_machines("branches")
        for wire in (1, 2):
            ends = f"wan{wire} address {MACS[1]} type veth peer name wan{wire} address {MACS[0]}"
            ip(f"link add {ends} netns branches")
        _add_addresses([HEADQUARTERS], numbers, MACS[0])
        with at("branches"):
            _add_addresses(numbers, [HEADQUARTERS], MACS[1])
        with TemporaryDirectory() as folder, OfflineAgent("branches", Path(folder), "branches") as agent:
            agent.want(ROLE, self.spec("a"))
            agent.start("--roles", ROLE)
            agent.wait_applied()
            yield


def address(wire: int, number: int) -> str:
    """Return the address of a branch, or of ``HEADQUARTERS``, at a provider."""
    return f"10.{100 + wire}.{number >> 8}.{number & 255}"


def states(gateway: Gateway) -> list[str]:
    """Return what a gateway says of each of its links."""
    pairs: Any = gateway.snapshot()["pairs"]
    return [link["state"] for pair in pairs for link in pair["links"]]


def failures(context: Context) -> dict[str, Any]:
    """Return link -> the newest failure that a gateway told of it."""
    return {str(data["link"]): data for event, data in list(context.events) if event == "wan.link_failed"}


def _add_addresses(own: Sequence[int], peers: Sequence[int], peer_mac: str) -> None:
    """Permanent neighbours do not count against the ARP table's limit, which all namespaces share."""
    for wire in (1, 2):
        lines = [
            *(f"address add {address(wire, number)}/16 dev wan{wire}" for number in own),
            f"link set wan{wire} up",
            *(f"neighbour add {address(wire, number)} lladdr {peer_mac} dev wan{wire}" for number in peers),
        ]
        run_command(["ip", "-batch", "-"], "\n".join(lines), timeout_s=PATIENCE_S)
