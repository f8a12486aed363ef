"""Topology: two hosts with Multipath TCP, and a shaped link for each subflow.

    client -c0---s0- server (10.71.0.2 on its loopback)
           -c1---s1-
           -c2---s2-

Link N is 10.71.(N + 1).0/24. Each of the client's addresses reaches the server over its own link.
"""

from nfvportal.datapath.linux.syscalls import offloads_off, write_sysctls
from tests.bed.network import add_machines, at, attach, ip, on

SERVER = "10.71.0.2"
SYSCTLS = {
    "net/ipv4/conf/all/rp_filter": "0",
    "net/ipv4/conf/default/rp_filter": "0",
    "net/ipv6/conf/all/disable_ipv6": "1",
    "net/ipv6/conf/default/disable_ipv6": "1",
    "net/ipv4/tcp_no_metrics_save": "1",
    "net/mptcp/blackhole_timeout": "0",
}


def multipath_hosts(rates_bps, queue_ms):
    add_machines("client", "server")
    for name in ("client", "server"):
        with at(name):
            write_sysctls(SYSCTLS)
        ip(name, "mptcp limits set subflows 8 add_addr_accepted 8")
    ip("server", f"address add {SERVER}/32 dev lo")
    for number, rate_bps in enumerate(rates_bps):
        near, far = f"10.71.{number + 1}.1", f"10.71.{number + 1}.2"
        attach("client", f"c{number}", f"{near}/24", "server", f"s{number}", far, is_default=False)
        way, table = f"{SERVER}/32 via {far} dev c{number}", number + 100
        ip(
            "client",
            f"route add {way} src {near} metric {number + 10}",
            f"route add {way} table {table}",
            f"rule add from {near} to {SERVER} lookup {table} priority {table}",
        )
        shape = f"tbf rate {rate_bps}bit burst 20000 limit {rate_bps * queue_ms // 8000}"
        for name, port in (("client", f"c{number}"), ("server", f"s{number}")):
            with at(name):
                offloads_off(port)
            on(name, f"tc qdisc add dev {port} root {shape}")
        if number:
            ip("client", f"mptcp endpoint add {near} dev c{number} id {number + 1} subflow")
