"""A foreign network function behind its proxy, without a lab: packets in, what becomes of each out."""

import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import wraps
from pathlib import Path
from typing import Any

import pytest

from apps.chains.agent.hosts.programs.live import merge_live
from apps.chains.agent.hosts.programs.third_party import PROGRAMS, Nftables
from apps.chains.engine.fields import Field
from apps.chains.engine.packets.traffic_mix import TrafficMix, TrafficSource
from apps.chains.formats.device_spec import NfSpec
from nfvportal.datapath.linux.commands import find_program, run_command
from tests.device.in_namespace import in_namespace
from tests.support.foreign import missing_tool
from tests.support.slots import SlotBench
from tests.support.waiting import wait_until

OPEN = "table bridge t {\n chain c {\n  type filter hook forward priority 0; policy accept;\n }\n}\n"
RULESET = """
table bridge filter {
  counter refused { }
  set shut { type inet_service; elements = { 8080, 443 } }
  chain forward {
    type filter hook forward priority 0; policy accept;
    tcp dport @shut counter name refused drop
    ip saddr 10.1.0.0/17 udp dport 53 counter drop comment "names"
    counter comment "passed"
  }
}
"""
# The same rules for our own firewall.
TWIN: dict[str, object] = {
    "default": "allow",
    "is_stateful": False,
    "rules": [
        {"action": "deny", "proto": "tcp", "dst_port": [8080, 443]},
        {"action": "deny", "proto": "udp", "src": "10.1.0.0/17", "dst_port": 53},
    ],
}


def with_tool(name: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Run a test's body in a namespace, if the machine has a program."""

    def decorated(body: Callable[..., None]) -> Callable[..., None]:
        inside = in_namespace(body)

        @wraps(body)
        def run(**fixtures: object) -> None:
            if reason := missing_tool(name):
                pytest.skip(reason)
            inside(**fixtures)

        return run

    return decorated


def skip_without_rewriting() -> None:
    """Skip where the kernel lets only root's rules change packets: newer ones refuse that in a user namespace."""
    rule = "add table ip t; add chain ip t c; add rule ip t c ip ttl set 9; delete table ip t"
    done = subprocess.run([find_program("nft"), rule], capture_output=True, text=True, check=False)
    if "not permitted" in done.stderr:
        pytest.skip("this kernel lets only root's nftables rules change packets")


class Bed(SlotBench):
    """One foreign function. ``done`` holds packets and nils in the order they came back."""

    def __init__(
        self, type_: str, params: Mapping[str, Any], writes: frozenset[Field] | None = None, home: str = ""
    ) -> None:
        super().__init__(*merge_live([NfSpec(f"chain/{type_}", type_, params, 1, {1: 0}, writes, home=home)]))

    def put(self, frames: Sequence[bytes], *, is_header_only: bool = False) -> None:
        """Hand packets in."""
        self.submit(((0, frame) for frame in frames), is_header_only=is_header_only)

    def passed(self, frames: Sequence[bytes], *, is_header_only: bool = False) -> list[bytes | None]:
        """Hand packets in and return what came back of each, all in order."""
        first = self.count
        self.put(frames, is_header_only=is_header_only)
        return self.finish()[first:]

    def wait_for(self, **wanted: object) -> None:
        """Wait until counters and figures have these values."""

        def told() -> bool:
            self.work()
            known: dict[str, object] = {**self.nf.counters, **self.nf.figures}
            return all(known.get(name) == value for name, value in wanted.items())

        try:
            wait_until(told, f"{wanted}")
        except AssertionError as error:
            raise AssertionError(f"{error}, but {self.nf.counters} {self.nf.figures}") from error

    def until(self, condition: Callable[[], object], what: str) -> None:
        """Work until a condition holds."""
        wait_until(lambda: self.work() or condition(), what)

    def alerts(self, count: int) -> list[dict[str, Any]]:
        """Return the alerts once there are at least so many."""
        self.until(lambda: len(self.told("nf_alert")) >= count, f"{count} alerts")
        return self.told("nf_alert")

    def change(self, **params: object) -> None:
        """Change live parameters, as the forwarder does."""
        self.nf.spec = replace(self.nf.spec, params={**self.nf.spec.params, **params})
        self.host.hold([self.nf], [])

    def program_pid(self) -> int:
        """Return the process ID of the program, once it is ready."""
        self.until(lambda: self.host.is_ready, "the program is ready")
        return int(
            "".join(path.read_text() for path in Path(f"/proc/{self.host.pid}").glob("task/*/children"))
        )

    def close(self) -> None:
        """End it."""
        self.host.close()


class Unchecked(Nftables):
    """Rules that our check would refuse, to see what the proxy makes of what they do."""

    def __init__(self, params: Mapping[str, Any]) -> None:
        self._ruleset = str(params["ruleset"])


class Delaying(Nftables):
    """Passes packets by a queue of the kernel: later than the call that puts them in."""

    def start(self) -> None:
        """Load the rules, then slow the way out down."""
        super().start()
        run_command(
            [
                "tc",
                "qdisc",
                "add",
                "dev",
                "out",
                "root",
                "tbf",
                "rate",
                "400kbit",
                "burst",
                "4k",
                "limit",
                "9M",
            ]
        )


def use_program(type_: str, program: type[Nftables]) -> None:
    """Let a type be run by another program; to be called in the child that a test's body runs in."""
    PROGRAMS[type_] = (program, PROGRAMS[type_][1])


FRAMES = list(
    TrafficSource(TrafficMix(flow_count=100, text_ratio=0.1, texts=(b"GET /attack ",)), 5).frames(3000)
)
