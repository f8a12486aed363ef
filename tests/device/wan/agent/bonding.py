"""Bonding on the offline WAN with emulated lines: its settings, more hosts, and bulk transfers.

IPv6 reaches ``net`` through the headquarters, or directly over ``fiber``. Senders use CUBIC.
"""

import contextlib
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from apps.wan.qos.engine.traffic_classes import CLASSES, OTHER, VOICE
from tests.bed.network import Host, ip, on
from tests.bed.offline_wan import FIBER, HOST, LTE, offline_wan
from tests.bed.traffic import open_socket
from tests.bed.wan_specs import SERVER

LINES = {"fiber": FIBER, "lte": LTE}
HOSTS = [f"10.1.1.{number}" for number in range(10, 30)]
SERVER_6, HOST_6, LAN_6 = "2001:db8:80::6", "2001:db8:11::10", "2001:db8:11::/64"
BULK_PORT, ENDLESS = 8100, 10**12
QOS = [
    {"name": each.name, "match": list(each.match), "share": each.share}
    for each in CLASSES
    if each.name in (VOICE, OTHER)
]


@contextlib.contextmanager
def wan_on_lines(timers=None, **shapes):
    """Yield the offline WAN on these lines, with twenty hosts, IPv6, and a bulk server."""
    with offline_wan(lines=shapes, timers=timers) as wan, serving():
        ip("host", *(f"address add {each}/24 dev eth0" for each in HOSTS if each != HOST))
        ip("a-gw", f"rule add from {LTE} lookup 102")
        for gateway in ("a-gw", "b-gw"):
            on(gateway, "sysctl -qw net.ipv6.conf.all.accept_dad=0 net.ipv6.conf.default.accept_dad=0")
        for machine, port, number, router, router_port, network in (
            ("host", "eth0", 10, "a-gw", "lan0", "2001:db8:11"),
            ("a-gw", "eth1", 2, "net", "fiber", "2001:db8:1"),
            ("b-gw", "eth0", 2, "net", "hq", "2001:db8:20"),
        ):
            ip(router, f"address add {network}::1/64 dev {router_port} nodad")
            ip(machine, f"address add {network}::{number}/64 dev {port} nodad")
            ip(machine, f"route add default via {network}::1")
        on("net", "sysctl -qw net.ipv6.conf.all.forwarding=1")
        ip("net", f"address add {SERVER_6} dev lo", f"route add {LAN_6} via 2001:db8:20::2")
        yield wan


def bond(wan, mode, rates_bps=None, *, has_qos=False, **policy):
    """Apply what the form for a new branch preselects. ``rates_bps`` has download and upload by line."""

    def edit(spec):
        spec = _with_ipv6(wan, spec, rates_bps, is_backhauled=mode == "headquarters")
        if "proxy" in spec:
            sites = [[LAN_6], ["::/0"]][:: 1 if spec["side"] == "a" else -1]
            bypass = ["::/0"] * (spec["side"] == "b")
            spec["proxy"] = spec["proxy"] | {
                "hosts6": sites[0],
                "peer_hosts6": sites[1],
                "bypass_prefixes6": bypass,
            }
        return spec | {"measures_rates": True, "spreads_flows": True, "classes": QOS * has_qos} | more

    more, is_backhauled = policy.pop("more", {}), mode == "headquarters"
    wan.configure(mode, edit=edit, **{"balances": True, "has_proxy": is_backhauled} | policy)


def alone(wan, mode, name, rates_bps=None):
    """Use one line, and none of the bonding features."""

    def edit(spec):
        spec = _with_ipv6(wan, spec, rates_bps, is_backhauled=True)
        home = dict.fromkeys(spec["home"], name)
        return spec | {
            "links": [each for each in spec["links"] if each["name"] == name],
            "home": home,
            "map": home,
        }

    wan.configure(mode, edit=edit)


def _with_ipv6(wan, spec, rates_bps, *, is_backhauled):
    rates_bps = rates_bps or {name: (each.rate_bps, each.rate_bps) for name, each in wan.lines.shapes.items()}
    links = [
        link
        | dict(zip(("rate_bps", "upload_bps"), rates_bps[link["name"]], strict=True))
        | {"peer6": f"fe80::{link['peer']}"}
        for link in spec["links"]
    ]
    subnets = [
        {"index": 1, "prefix": "10.1.1.0/24"},
        {"index": 2, "prefix": "10.1.2.0/24", "default": False},
        {"index": 3, "prefix": LAN_6},
        {"index": 4, "prefix": "100::4e46:1/128", "default": False},
    ]
    home = {"1": "fiber", "2": "lte", "3": "fiber", "4": "lte"}
    remote = [*spec["remote_prefixes"], *["::/0"] * (spec["side"] == "a" and is_backhauled)]
    return spec | {
        "links": links,
        "virtual_subnets": subnets,
        "home": home,
        "map": home,
        "remote_prefixes": remote,
    }


@contextlib.contextmanager
def serving(port=BULK_PORT, protocol=socket.IPPROTO_TCP):
    """Send each client as many bytes as it asks for."""

    def answer(client):
        with client, contextlib.suppress(OSError, ValueError):
            while left := int(client.recv(20) or 0):
                while left:
                    left -= client.send(memoryview(block)[:left])

    def accept():
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=answer, args=(listener.accept()[0],), daemon=True).start()

    block = bytes(1 << 16)
    with Host("net").socket(socket.SOCK_STREAM, socket.AF_INET6, protocol) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
        listener.bind(("::", port))
        listener.listen(128)
        threading.Thread(target=accept, daemon=True).start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def fetch_s(size_bytes, source=HOST):
    """Return how long a new connection takes for a download."""
    with open_socket("host", "tcp", source) as client, client.makefile("rb") as stream:
        began_s = time.monotonic()
        client.connect((SERVER_6 if ":" in source else SERVER, BULK_PORT))
        client.sendall(b"%d" % size_bytes)
        assert len(stream.read(size_bytes)) == size_bytes
        return time.monotonic() - began_s


@contextlib.contextmanager
def downloading(clients, server=(SERVER, BULK_PORT)):
    """Yield a function that returns how many bytes some sockets have received of endless downloads."""
    counts, done = [0] * len(clients), threading.Event()

    def read(at):
        with clients[at] as client:
            client.connect(server)
            client.sendall(b"%d" % ENDLESS)
            client.settimeout(0.2)
            while not done.is_set():
                with contextlib.suppress(TimeoutError):
                    counts[at] += len(client.recv(1 << 16))

    with ThreadPoolExecutor(len(clients)) as pool:
        readers = [pool.submit(read, at) for at in range(len(clients))]
        try:
            yield lambda: sum(counts)
        finally:
            done.set()
            for each in readers:  # a broken download is the cause of what failed in the block
                each.result()
