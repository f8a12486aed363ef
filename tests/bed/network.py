"""Machines out of network namespaces, and their cables.

Inside ``private_namespaces``, names and addresses belong to one bed, and no route leads out of it.
``HERE`` is the bed's own namespace, wherever a function takes a machine's name.
"""

import contextlib
import ctypes
import functools
import os
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Final, NamedTuple

from nfvportal.datapath.linux.syscalls import (
    CLONE_NEWNS,
    inside_network,
    make_mounts_private,
    new_network,
    set_interface_up,
    unshare,
    write_sysctls,
)
from nfvportal.lab.isolation import probe_isolation
from nfvportal.lab.launch import LabForbidden
from tests.bed.processes import run

CLONE_FS: Final = 0x200
# For a test's own namespace: some kernels start with Multipath TCP off.
MPTCP_ON: Final = "sysctl -eqw net.mptcp.enabled=1"
HERE: Final = ""
MACHINES: Final = Path("/run/netns")
MANAGEMENT: Final = "management"  # a bridge with the portal's address
PORTAL_ADDRESS: Final = "10.255.7.1"
NAME_SERVER: Final = "192.0.2.53"  # a documentation address, instead of this machine's resolver
SITES: Final = ("hq", "b1", "b2")
LANS: Final = {
    "hq": ("10.20.0.1/24",),
    "b1": ("10.11.1.1/24", "10.11.2.1/24"),
    "b2": ("10.12.1.1/24", "10.12.2.1/24"),
}
# wireguard-go refuses a tunnel whose name has a socket here, and gateways use the same names.
SOCKETS: Final = "/run/wireguard"
WITH_OWN_SOCKETS: Final = f'mkdir -p "$0" && mount --bind "$0" {SOCKETS} && exec "$@"'
# Its input ends with the bed, also if the test run is killed. Daemons outlive their agents on purpose.
JANITOR: Final = f"read _; for name in $(ls {MACHINES}); do ip netns pids $name | xargs -r kill -KILL; done"

# The probe forks the test process and creates namespaces; its result does not change.
isolation_problem = functools.cache(probe_isolation)


@contextlib.contextmanager
def private_namespaces() -> Iterator[None]:
    """Move this thread, and all that it starts, to a new network with an empty ``/run``.

    Raises:
        LabForbidden: this machine does not allow it.
    """
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("nft")) or isolation_problem():
        raise LabForbidden("the test bed needs root, namespaces, iproute2 and nftables")
    with contextlib.ExitStack() as stack:
        network = new_network()
        stack.callback(os.close, network)
        stack.enter_context(inside_network(network))
        stack.enter_context(_private_mounts())
        _replace_run_and_resolver()
        stack.enter_context(
            subprocess.Popen(["sh", "-c", JANITOR], stdin=subprocess.PIPE, start_new_session=True)
        )
        _prepare_network()
        yield


def _prepare_network() -> None:
    set_interface_up("lo", True)
    mptcp_on()


def mptcp_on() -> None:
    """Some kernels start a namespace with Multipath TCP off, and keep it off in a user namespace."""
    with contextlib.suppress(OSError):
        write_sysctls({"net/mptcp/enabled": "1"})


def add_management() -> None:
    """Create the bridge on which a portal listens."""
    ip(HERE, f"link add {MANAGEMENT} address 02:00:00:00:07:01 type bridge")
    ip(HERE, f"address add {PORTAL_ADDRESS}/24 dev {MANAGEMENT}")
    _set_up_quietly(MANAGEMENT)


@contextlib.contextmanager
def _private_mounts() -> Iterator[None]:
    directory = Path.cwd()
    with Path("/proc/thread-self/ns/mnt").open() as before:
        unshare(CLONE_NEWNS)
        try:
            make_mounts_private()
            yield
        finally:
            unshare(CLONE_FS)  # a thread cannot leave while it shares its directories with newer threads
            assert ctypes.CDLL(None).setns(before.fileno(), CLONE_NEWNS) == 0
            os.chdir(directory)


def _replace_run_and_resolver() -> None:
    resolver = Path("/etc/resolv.conf").resolve()
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    ours = resolver if resolver.is_relative_to("/run") else Path("/run/resolv.conf")
    for folder in (MACHINES, Path("/run/lock"), Path(SOCKETS), ours.parent):
        folder.mkdir(parents=True, exist_ok=True)
    ours.write_text(f"nameserver {NAME_SERVER}\n")
    run("mount", "--bind", ours, resolver)


def _set_up_quietly(port: str) -> None:
    """The port gets no link-local address: Chromium aborts its requests whenever an address changes."""
    run("ip", "link", "set", "dev", port, "addrgenmode", "none", may_fail=True)  # IPv6 may be off
    run("ip", "link", "set", "dev", port, "up")


def machines() -> set[str]:
    return {path.name for path in MACHINES.iterdir()}


def add_machines(*names: str) -> None:
    for name in names:
        run("ip", "netns", "add", name)
        with at(name):
            _prepare_network()


@contextlib.contextmanager
def at(name: str) -> Iterator[None]:
    """Move this thread into a machine's network. Sockets and processes that it creates stay there."""
    if name == HERE:
        yield
        return
    with (MACHINES / name).open() as network, inside_network(network.fileno()):
        yield


def remove_machine(name: str) -> None:
    kill_all(name)
    # The kernel removes a namespace's cables only later, and the next test may need their names.
    for line in ip(name, "-brief link show type veth").splitlines():
        run("ip", "-n", name, "link", "delete", "dev", line.partition("@")[0], may_fail=True)
    run("ip", "netns", "delete", name)


def pids_of(name: str) -> list[int]:
    return [int(pid) for pid in run("ip", "netns", "pids", name).split()]


def kill_all(name: str) -> None:
    """Kill the processes of a machine, as a power cut does."""
    for pid in pids_of(name):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def inside(name: str, *command: str) -> tuple[str, ...]:
    """Return the command that runs another one on a machine."""
    if name == HERE:
        return command
    apart = ("sh", "-c", WITH_OWN_SOCKETS, f"{SOCKETS}/{name}") if "-gw" in name or name in SITES else ()
    return ("ip", "netns", "exec", name, *apart, *command)


def on(name: str, *commands: str) -> str:
    """Run commands on a machine, and return what they printed. Spaces separate their arguments."""
    return "".join(run(*inside(name, *command.split())) for command in commands)


def ip(name: str, *commands: str) -> str:
    """Run commands of ``ip`` on a machine, and return what they printed."""
    with at(name):
        return "".join(run("ip", *command.split()) for command in commands)


def nft(name: str, commands: str) -> str:
    return run(*inside(name, "nft", commands))


def wire(near: str, port: str, far: str, other: str) -> None:
    """Cable two ports, and bring them up. Only the near machine can be ``HERE``."""
    ip(near, f"link add {port} up type veth peer name {other} netns {far}")
    ip(far, f"link set {other} up")


def attach(name, interface, address, router, port, router_address, *, is_default=True):
    """Cable a machine to a router. ``address`` has the prefix length of their network."""
    wire(router, port, name, interface)
    ip(name, f"address add {address} dev {interface}")
    ip(router, f"address add {router_address}/{address.partition('/')[2]} dev {port}")
    if is_default:
        ip(name, f"route add default via {router_address}")


def connect_management(name: str, interface: str = "mgmt") -> str:
    """Cable a machine to the portal; return its address. The portal's end has the machine's name."""
    run(*f"ip link add name {name} master {MANAGEMENT} type veth peer name {interface} netns {name}".split())
    _set_up_quietly(name)
    address = str(ip_address(PORTAL_ADDRESS) + socket.if_nametoindex(name))
    ip(name, f"address add {address}/24 dev {interface}")
    ip(name, f"link set {interface} up")
    return address


class Host(NamedTuple):
    """A machine, as the traffic functions take it. Virtual machines offer the same two methods."""

    name: str

    def socket(self, kind: int, family: int = socket.AF_INET, protocol: int = 0) -> socket.socket:
        with at(self.name):
            opened = socket.socket(family, kind, protocol)
        opened.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        return opened

    def run(self, command: str) -> str:
        return on(self.name, command)


def socket_of(name: str, protocol: str, address: str = "", port: int | None = 0) -> socket.socket:
    """Return a machine's ``tcp`` or ``udp`` socket, of the address's family. Without a port, it is not bound."""
    kind = {"tcp": socket.SOCK_STREAM, "udp": socket.SOCK_DGRAM}[protocol]
    opened = Host(name).socket(kind, socket.AF_INET6 if ":" in address else socket.AF_INET)
    if port is not None:
        opened.bind((address, port))
    return opened
