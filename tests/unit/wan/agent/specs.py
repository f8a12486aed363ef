"""Specs of both roles as the portal sends them, and the wires they need."""

import copy
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from apps.wan.gateway.agent.role import Gateway
from tests.device.in_namespace import add_wire, ip, ip_json

GATEWAY: dict[str, Any] = {
    "side": "a",
    "links": [
        {
            "name": "fiber",
            "interface": "wan1",
            "local": "192.0.2.1",
            "peer": "192.0.2.2",
            "rate_bps": 50_000_000,
        },
        {
            "name": "dsl",
            "interface": "wan2",
            "local": "192.0.2.5",
            "peer": "192.0.2.6",
            "rate_bps": 20_000_000,
        },
    ],
    "virtual_subnets": [
        {"index": 1, "prefix": "10.1.1.0/24", "default": True},
        {"index": 2, "prefix": "10.1.2.0/24", "default": False},
    ],
    "remote_prefixes": ["10.2.0.0/24"],
    "home": {"1": "fiber", "2": "dsl"},
    "map": {"1": "fiber", "2": "dsl"},
    "epoch": 1,
    "probe": {"interval_ms": 10, "multiplier": 3, "port": 4785, "key": "ab" * 32},
    "hold_down": {"clean_count": 20, "base_s": 0.2, "max_s": 1},
    "reroute": True,
}

# The same with IPv6 beside it.
DUAL: dict[str, Any] = {
    **GATEWAY,
    "links": [{**link, "peer6": f"fe80::{at}"} for at, link in enumerate(GATEWAY["links"], 1)],
    "virtual_subnets": [
        *GATEWAY["virtual_subnets"],
        {"index": 3, "prefix": "fd00:1::/64"},
        {"index": 4, "prefix": "fd00:2::/64"},
    ],
    "remote_prefixes": ["10.2.0.0/24", "::/0"],
    "home": {"1": "fiber", "2": "dsl", "3": "fiber", "4": "dsl"},
}

PROXY: dict[str, Any] = {
    "hosts": ["10.1.1.0/24", "10.1.2.0/24"],
    "peer_hosts": ["10.2.0.0/24"],
    "addresses": ["10.1.1.1", "10.1.2.1"],
    "peer": "10.2.0.1",
    "bypass_ports": [22],
    "bypass_prefixes": ["10.2.0.1/32"],
}

CLASSES: list[dict[str, Any]] = [
    {"name": "voice", "match": ["dscp:46", "udp:5060-5061", "udp:5000-5080"], "share": 0.5},
    {"name": "other", "match": [], "share": 0.3},
    {"name": "backup", "match": ["10.2.0.7/32", "tcp:873"], "share": 0.2},
]

HOST: dict[str, Any] = {
    "interface": "lan0",
    "addresses": [
        {"index": 1, "address": "10.1.1.10/24", "gateway": "10.1.1.1"},
        {"index": 2, "address": "10.1.2.10/24", "gateway": "10.1.2.1"},
    ],
    "subflow_limit": 8,
    "add_addr_accepted": 8,
}


def changed(spec: Mapping[str, Any], path: Sequence[str | int], value: object) -> dict[str, Any]:
    """Return a copy of a spec with one value replaced."""
    result: Any = copy.deepcopy(dict(spec))
    at = result
    for step in path[:-1]:
        at = at[step]
    at[path[-1]] = value
    return dict(result)


def add_wan_wires(length: int = 30) -> None:
    """Make the two links of the gateway's spec, in networks of their own."""
    add_wire("wan1", f"192.0.2.1/{length}")
    add_wire("wan2", f"192.0.2.5/{length}")


def add_lan() -> None:
    """Make the gateway's own network, with an address in each virtual subnet."""
    add_wire("lan0", "10.1.1.1/24")
    ip("address add 10.1.2.1/24 dev lan0")
    ipv4 = Path("/proc/sys/net/ipv4")
    for name in ("all", "default", "lan0"):
        (ipv4 / "conf" / name / "rp_filter").write_text("0")
    (ipv4 / "ip_forward").write_text("1")


def leaves_by(source: str, target: str = "10.2.0.10") -> str:
    """Return the interface by which the kernel would forward a packet of a virtual subnet."""
    return str(ip_json(f"route get {target} from {source} iif lan0")[0]["dev"])


@asynccontextmanager
async def own_gateway() -> AsyncIterator[Gateway]:
    """Yield a gateway with a state folder of its own, and close it."""
    with TemporaryDirectory() as folder:
        context = Context()
        context.state_dir = Path(folder)
        gateway = Gateway(context)
        try:
            yield gateway
        finally:
            await gateway.close()


class Context:
    """A role's context that remembers what it was told."""

    device, role = "device", "role"

    def __init__(self) -> None:
        self._folder = TemporaryDirectory()
        self.state_dir = Path(self._folder.name)
        self.events: list[tuple[str, Mapping[str, object]]] = []

    def emit(self, event: str, data: Mapping[str, object], at_s: float | None = None) -> None:
        """Remember an event."""
        self.events.append((event, data))

    def sample(self, columns: Mapping[str, Sequence[object]]) -> None:
        """Samples are tested in the lab."""
