"""Without tcx, a classic filter runs first, ends with its process, and leaves the operator's filters alone."""

import contextlib
import os
import re
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager

import pytest

from nfvportal.datapath.linux import bpf_ingress
from nfvportal.datapath.linux.bpf_code import Code
from nfvportal.datapath.linux.commands import run_command
from tests.device.in_namespace import in_namespace, ip
from tests.support.old_kernel import refuse_new_features
from tests.support.waiting import wait_until

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="BPF needs root")
ACCEPT_ALL = "u32 match u32 0 0 classid 1:1"


def dropping(interface: str = "lo") -> AbstractContextManager[Callable[[], bool]]:
    code = Code()
    code.leave(2)
    return bpf_ingress.attached(socket.if_nametoindex(interface), "drop", code.instructions())


def passes() -> bool:
    with socket.socket(type=socket.SOCK_DGRAM) as own, contextlib.suppress(TimeoutError):
        own.bind(("127.0.0.1", 0))
        own.settimeout(0.1)
        own.sendto(b"x", own.getsockname())
        return own.recv(1) == b"x"
    return False


def tc(commands: str) -> str:
    return run_command(["tc", "-batch", "-"], f"{commands}\n")


def configuration() -> str:
    shown = tc("qdisc show dev lo\nfilter show dev lo ingress\nfilter show dev lo egress")
    return re.sub(r"direct_packets_stat \d+", "", shown)


@pytest.mark.parametrize(
    "own",
    [
        pytest.param("", id="nothing"),
        pytest.param("qdisc add dev lo root handle 4e46: htb", id="QoS"),
        pytest.param("qdisc add dev lo clsact", id="empty clsact"),
        pytest.param(f"qdisc add dev lo clsact\nfilter add dev lo ingress {ACCEPT_ALL}", id="clsact"),
        pytest.param(
            f"qdisc add dev lo ingress\nfilter add dev lo ingress prio 2 {ACCEPT_ALL}", id="ingress"
        ),
        pytest.param(
            "qdisc add dev lo clsact\nfilter add dev lo ingress prio 1 bpf bytecode '1,6 0 0 1' classid 1:1",
            id="BPF with our priority",
        ),
    ],
)
@in_namespace
def test_a_filter_runs_first_and_ends_with_its_process(own: str) -> None:
    refuse_new_features()
    tc(own)
    before = configuration()
    with dropping() as is_attached, dropping():
        assert is_attached()
        assert not passes()
    assert configuration() == before

    if not (pid := os.fork()):
        with contextlib.suppress(OSError), dropping():
            os._exit(0)
        os._exit(1)
    os.waitpid(pid, 0)
    assert "nfvportal" in configuration()
    wait_until(passes, "the filter that is left does nothing")
    bpf_ingress.remove_filters()
    assert configuration() == before


@pytest.mark.parametrize("direction", ["ingress", "egress"])
@in_namespace
def test_our_qdisc_stays_once_the_operator_uses_it(direction: str) -> None:
    refuse_new_features()
    with dropping():
        tc(f"filter add dev lo {direction} {ACCEPT_ALL}")
    assert "u32" in configuration()
    assert "nfvportal" not in configuration()


@pytest.mark.parametrize(
    ("own", "error"),
    [
        (
            f"qdisc add dev lo ingress\nfilter add dev lo ingress prio 1 {ACCEPT_ALL}",
            "of lo a priority above 1",
        ),
        ("qdisc add dev lo ingress_block 7 clsact", "refused a tc filter on lo"),
    ],
    ids=["first priority", "shared block"],
)
@in_namespace
def test_what_is_in_the_way_is_named_and_kept(own: str, error: str) -> None:
    refuse_new_features()
    tc(own)
    before = configuration()
    with pytest.raises(OSError, match=error), dropping():
        pass
    assert configuration() == before


@pytest.mark.parametrize(
    "removal", ["tc filter del dev lan0 ingress", "tc qdisc del dev lan0 clsact", "ip link del lan0"]
)
@in_namespace
def test_a_removed_filter_is_noticed(removal: str) -> None:
    refuse_new_features()
    ip("link add lan0 type veth peer far0")
    with dropping("lan0") as is_attached:
        assert is_attached()
        run_command(removal.split())
        assert not is_attached()
