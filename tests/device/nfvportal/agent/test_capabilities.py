"""What the kernel is found to support, against what really works in it."""

import os
import subprocess
from pathlib import Path

from nfvportal.datapath.linux import commands
from nfvportal.datapath.linux.capabilities import CAPABILITIES, kernel_capabilities
from tests import CHECKOUT
from tests.device.in_namespace import in_namespace


def tried() -> dict[str, bool]:
    kernel_capabilities.cache_clear()
    return kernel_capabilities().result()


def succeeds(command: str) -> bool:
    return subprocess.run(command.split(), capture_output=True, check=False).returncode == 0


@in_namespace
def test_all_are_tried_without_a_trace_and_agree_with_the_kernel() -> None:
    def state() -> list[object]:
        shown = ("nft list ruleset", "tc qdisc show", "ip link show", "ip nexthop show")
        return [
            *(subprocess.check_output(command.split()) for command in shown),
            Path("/proc/self/ns/net").readlink(),
            sorted(Path("/proc/self/fd").iterdir()),
        ]

    before, found = state(), tried()
    assert state() == before
    assert found.keys() == CAPABILITIES.keys()
    assert all(found[name] for name in ("nexthops", "veth", "nftables", "tproxy", "ingress_hook", "htb"))
    assert found["wireguard"] == succeeds("ip link add wg0 type wireguard")
    assert found["fq_codel"] == succeeds("tc qdisc add dev lo root fq_codel")


@in_namespace
def test_a_disabled_feature_is_missing_and_one_that_cannot_be_tried_is_unknown() -> None:
    Path("/proc/sys/net/mptcp/enabled").write_text("0")
    os.environ["PATH"], commands.SYSTEM_DIRECTORIES = "", ()  # type: ignore[misc,assignment]  # in our own process
    found = tried()
    assert (found["mptcp"], found["packet_sockets"]) == (False, True)
    assert not found.keys() & {"nftables", "htb", "wireguard"}


def test_the_manual_lists_every_capability() -> None:
    page = (CHECKOUT / "docs/reference/kernel-capabilities.md").read_text()
    assert [name for name in CAPABILITIES if f"| `{name}` |" not in page] == []
