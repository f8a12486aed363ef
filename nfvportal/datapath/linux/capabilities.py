"""Finds out what this kernel can do by trying it: versions say little about modules, backports and containers.

The attempts run in a network namespace that ends with them. Only the kernel modules that they load remain.
"""

import contextlib
import functools
import os
import socket
import threading
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Final, NamedTuple, TypeVar

from nfvportal.datapath.linux import bpf
from nfvportal.datapath.linux.commands import CommandTimeoutError, ProgramMissingError, run_command
from nfvportal.datapath.linux.confinement import confinement_gaps
from nfvportal.datapath.linux.mptcp import require_mptcp
from nfvportal.datapath.linux.syscalls import CLONE_NEWNET, set_interface_up, unshare

T = TypeVar("T")
# Loading modules is slow on a busy machine, and nothing waits for the result.
TIMEOUT_S: Final = 120.0
_SHAPERS: Final = (
    "qdisc replace dev lo root tbf rate 1mbit burst 2k limit 2k\nqdisc replace dev lo root htb\n"
)
_LOOPBACK_INDEX: Final = 1
_RETURN_ZERO: Final = ((0xB7, 0, 0, 0, 0), (0x95, 0, 0, 0, 0))


class Capability(NamedTuple):
    """Something that a kernel may lack.

    Args:
        title: for people; it must read well after "lacks".
        modules: what the kernel needs for it.
        attempt: raises ``OSError`` if the kernel refuses.
    """

    title: str
    modules: str
    attempt: Callable[[], object]


def _command(line: str, text: str = "") -> Callable[[], object]:
    return lambda: run_command(line.split(), text, timeout_s=TIMEOUT_S)


def _nft(family: str, hook: str, *rules: str, kind: str = "filter") -> Callable[[], object]:
    """Have the kernel validate a chain, and discard it."""
    chain = "\n".join((f"type {kind} hook {hook} priority 0", *rules))
    return _command("nft --check -f -", f"table {family} attempt {{\nchain attempt {{\n{chain}\n}}\n}}\n")


def _add_ifb() -> None:
    # Loading the module may create ifb0 and ifb1 in the machine's own namespace, so finding it must do.
    if not Path("/sys/module/ifb").exists():
        with contextlib.suppress(OSError):
            _command("modprobe --dry-run ifb")()
            return
    _command("ip link add attempt-ifb type ifb")()


def _attach_bpf() -> None:
    """Attach a program by tcx, or else see that classic tc has the classifier for it."""
    program = bpf.load_program(bpf.TYPE_CLASSIFIER, "nfv_attempt", _RETURN_ZERO)
    try:
        os.close(bpf.attach_to_ingress(_LOOPBACK_INDEX, program))
    except OSError:
        lines = "qdisc add dev lo clsact\nfilter add dev lo ingress bpf bytecode '1,6 0 0 0,'\n"
        _command("tc -batch -", lines)()
    finally:
        os.close(program)


def _confine() -> None:
    if gaps := confinement_gaps():
        raise OSError(*gaps)


CAPABILITIES: Final = {
    "nexthops": Capability("nexthop objects", "Linux 5.3", _command("ip nexthop add id 1 blackhole")),
    "mptcp": Capability("Multipath TCP", "CONFIG_MPTCP, net.mptcp.enabled=1", require_mptcp),
    "wireguard": Capability("WireGuard", "wireguard", _command("ip link add attempt-wg type wireguard")),
    "vxlan": Capability("VXLAN", "vxlan", _command("ip link add attempt-vx type vxlan id 1 dstport 4789")),
    "vlan": Capability(
        "VLAN interfaces",
        "8021q",
        _command("ip -batch -", "link add attempt-lan type veth\nlink add link attempt-lan type vlan id 1\n"),
    ),
    "veth": Capability("virtual Ethernet", "veth", _command("ip link add attempt-veth type veth")),
    "packet_sockets": Capability(
        "packet capture", "af_packet", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW).close()
    ),
    "nftables": Capability("nftables", "nf_tables", _nft("inet", "forward", "tcp dport 1 drop")),
    "nat": Capability(
        "NAT",
        "nft_masq, nft_ct, nft_fib",
        _nft("inet", "postrouting", "ct state new fib saddr type unicast masquerade", kind="nat"),
    ),
    "tproxy": Capability(
        "transparent proxying",
        "nft_tproxy, nft_socket, nft_fib",
        _nft("ip", "prerouting", "socket transparent 1 fib daddr type unicast tcp dport 1 tproxy to :1"),
    ),
    "duplication": Capability(
        "packet duplication",
        "nft_dup_ipv4, nft_numgen",
        _nft("ip", "forward", "ip id set numgen inc mod 2", "dup to 127.0.0.1"),
    ),
    "packet_log": Capability(
        "packet logging", "nft_log, nft_limit", _nft("ip", "forward", "limit rate 1/second log group 1")
    ),
    "ingress_hook": Capability(
        "the nftables ingress hook", "nft_fwd_netdev", _nft("netdev", "ingress device lo", "fwd to lo")
    ),
    "egress_hook": Capability(
        "the nftables egress hook",
        "CONFIG_NETFILTER_EGRESS",
        _nft("netdev", "egress device lo", "fwd to lo"),
    ),
    "htb": Capability("HTB shaping", "sch_htb and sch_tbf", _command("tc -batch -", _SHAPERS)),
    "fq_codel": Capability("fq_codel", "sch_fq_codel", _command("tc qdisc replace dev lo root fq_codel")),
    "ifb": Capability("IFB devices", "ifb", _add_ifb),
    "tc_bpf": Capability("BPF on interfaces", "tcx, or cls_bpf and sch_ingress", _attach_bpf),
    "confinement": Capability(
        "full confinement", "Landlock, seccomp, a memory control group, an agent that runs as root", _confine
    ),
}


@functools.cache
def kernel_capabilities() -> "Future[dict[str, bool]]":
    """Start trying all ``CAPABILITIES`` in the background, once in a process.

    The result leaves out what could not be tried, for lack of a program or of the right to create a namespace.
    """
    return _in_thread(_try_all)


def retry_mptcp() -> bool:
    """Update ``kernel_capabilities`` for Multipath TCP, which a sysctl switches; return whether it has changed."""
    if not (tried := kernel_capabilities()).done():
        return False
    found = tried.result()
    before, found["mptcp"] = found["mptcp"], bool(_works(CAPABILITIES["mptcp"]))
    return found["mptcp"] != before


@functools.cache
def adds_send_buffers() -> bool:
    """Whether an MPTCP connection holds ``tcp_wmem``'s first number on top of its subflows' buffers; yes in doubt."""
    try:
        return _in_thread(_try_send_buffer).result()
    except OSError:
        return True


def _in_thread(work: Callable[[], T]) -> "Future[T]":
    """Run in a thread that may leave our network namespace, and that does not hold up the end of the process."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, name="kernel-capabilities", daemon=True).start()
    return future


def _leave_network() -> None:
    unshare(CLONE_NEWNET)
    set_interface_up("lo", True)


def _try_all() -> dict[str, bool]:
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    # Multipath TCP is switched on or off for each namespace, so it is tried in ours.
    found = {"mptcp": _works(CAPABILITIES["mptcp"])}
    with contextlib.suppress(OSError):
        _leave_network()
        found |= {name: _works(each) for name, each in CAPABILITIES.items() if name not in found}
    return {name: works for name, works in found.items() if works is not None}


def _works(capability: Capability) -> bool | None:
    try:
        capability.attempt()
    except (ProgramMissingError, CommandTimeoutError):
        return None
    except OSError:
        return False
    return True


def _try_send_buffer() -> bool:
    size_bytes, kind = 1 << 26, (socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_MPTCP)
    _leave_network()
    Path("/proc/sys/net/ipv4/tcp_wmem").write_text(str(size_bytes))
    with socket.socket(*kind) as server, socket.socket(*kind) as client:
        client.settimeout(1)
        server.bind(("127.0.0.1", 0))
        server.listen()
        client.connect(server.getsockname())
        return client.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= size_bytes
