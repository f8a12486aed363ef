"""The network namespace of a two-sided program.

    lan-port --- lan | program | wan --- wan-port

A program that intercepts a port uses ordinary sockets. Every address is local to it, so it accepts connections to any
server, and may open its own from the client's address. Its replies leave by ``lan``, and all else by ``wan``.
"""

import os
from pathlib import Path
from typing import Final

from apps.chains.agent.hosts.appliances.intercept import INNER_MAC
from apps.chains.agent.hosts.programs.namespace import enter_new_network
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import offloads_off, write_sysctls
from nfvportal.datapath.plane.frame_ring import PACKET_MAX, RingSocket

_SIDES: Final = ("lan", "wan")
_PROXY_SYSCTLS: Final = {
    "net/ipv4/conf/all/accept_local": "1",
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "0",
    # Below the ports of clients, whose addresses it uses.
    "net/ipv4/ip_local_port_range": "4096 32767",
    "net/ipv4/ip_unprivileged_port_start": "0",
    "net/ipv4/tcp_mtu_probing": "1",  # for paths that send no ICMP errors
    "net/ipv6/ip_nonlocal_bind": "1",
}


class TwoSidedSpace:
    """A new namespace, into which this process moves. Raises ``OSError`` if the kernel forbids it."""

    def __init__(self, intercept_port: int) -> None:
        self.cpus = os.sched_getaffinity(0)
        enter_new_network()
        if intercept_port:
            write_sysctls(_PROXY_SYSCTLS)
        mtu, options = (1500, f"address {INNER_MAC.hex(':')} arp off") if intercept_port else (PACKET_MAX, "")
        links = ["link set lo up"]
        for side in _SIDES:
            links += [
                f"link add {side}-port mtu {PACKET_MAX} up type veth peer name {side} mtu {mtu}",
                f"link set {side} {options} up",
            ]
        run_command(["ip", "-batch", "-"], "\n".join(links))
        if intercept_port:
            _route(intercept_port)
        else:
            for name in (*_SIDES, *(f"{side}-port" for side in _SIDES)):
                offloads_off(name)
        self.rings = [RingSocket(f"{side}-port", is_promiscuous=True) for side in _SIDES]


def _route(port: int) -> None:
    versions = {"-4": "127.0.0.0/8"}
    if Path("/proc/sys/net/ipv6").exists():
        versions["-6"] = "::1"
        write_sysctls({f"net/ipv6/conf/{name}/disable_ipv6": "0" for name in ("lo", *_SIDES)})
    for version, loopback in versions.items():
        commands = f"""\
route add local default dev lo table local
route add default dev lan table 1
route add default dev wan table 2
rule add priority 1 to {loopback} lookup local
rule add priority 2 iif lo ipproto tcp sport {port} lookup 1
rule add priority 3 iif lo lookup 2
rule add priority 4 lookup local
rule delete priority 0
"""
        run_command(["ip", version, "-batch", "-"], commands)


def is_listening(port: int) -> bool:
    """Whether a program in this thread's namespace accepts TCP connections on a port."""
    tables = filter(Path.exists, (Path("/proc/thread-self/net", name) for name in ("tcp", "tcp6")))
    rows = (line.split() for table in tables for line in table.read_text().splitlines()[1:])
    return any(row[1].endswith(f":{port:04X}") and row[3] == "0A" for row in rows)
