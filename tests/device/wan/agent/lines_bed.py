"""The Internet bed with an emulated line to each provider, IPv6, and twenty hosts.

    host -- a =(fiber, lte)= line == net -- b

IPv6 reaches ``net`` through the headquarters, or directly over ``fiber``. Senders use CUBIC.
"""

import contextlib
import json
import os
import signal
import socket
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from apps.wan.engine.traffic_classes import CLASSES, OTHER, VOICE
from nfvportal.datapath.linux.syscalls import inside_network, offloads_off
from nfvportal.datapath.plane.jit.kernels import kernel_of
from nfvportal.lab.bring_up import LinkPorts
from nfvportal.lab.faults import Fault
from nfvportal.lab.relay import ORDER_MAX_BYTES, start_relay
from nfvportal.lab.relay_loop import move_frames
from nfvportal.lab.topology import LinkShape
from tests.device.wan.agent.internet_bed import FIBER, HOST, LTE, SERVER, SETUP, WIRES, InternetBed
from tests.support.waiting import wait_until

LINES = {"fiber": ("eth1", FIBER), "lte": ("eth2", LTE)}
HOSTS = [f"10.1.1.{number}" for number in range(10, 30)]
SERVER_6, HOST_6, LAN_6 = "2001:db8:80::6", "2001:db8:11::10", "2001:db8:11::/64"
BULK_PORT, ENDLESS = 8100, 10**12
QOS = [
    {"name": each.name, "match": list(each.match), "share": each.share}
    for each in CLASSES
    if each.name in (VOICE, OTHER)
]
_NO_DAD = "sysctl -qw net.ipv6.conf.all.accept_dad=0 net.ipv6.conf.default.accept_dad=0"
_FORWARD_6 = "sysctl -qw net.ipv6.conf.all.forwarding=1"


def line(mbps, rtt_ms, queue_ms=100, loss=0.0):
    return LinkShape(int(mbps * 1e6), rtt_ms / 2, loss, int(mbps * 125 * queue_ms))


class LinesBed(InternetBed):
    wires = (
        *(each for each in WIRES if each[0][0] != "a"),
        *(
            wire
            for name, (port, address) in LINES.items()
            for wire in (
                (("a", port, address), ("line", f"{name}-0", "")),
                (("line", f"{name}-1", ""), ("line", f"{name}-a", "")),
                (("line", f"{name}-b", ""), ("net", name, f"{address[:-1]}1")),
            )
        ),
    )
    setup = {
        "line": [
            "sysctl -qw net.ipv6.conf.all.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1",
            # A packet socket on the next interface misses what has passed an IFB device, so a bridge comes first.
            *(f"ip link add {name} up type bridge mcast_snooping 0" for name in LINES),
            *(f"ip link set {name}-{at} master {name}" for name in LINES for at in (0, 1)),
        ],
        "guest": [],
        "host": [
            *SETUP["host"],
            *(f"ip address add {each}/24 dev eth0" for each in HOSTS if each != HOST),
            f"ip address add {HOST_6}/64 dev eth0 nodad",
            "ip route add default via 2001:db8:11::1",
        ],
        "a": [
            *SETUP["a"],
            _NO_DAD,
            "ip address add 2001:db8:11::1/64 dev lan0 nodad",
            "ip address add 2001:db8:1::2/64 dev eth1 nodad",
            "ip route add default via 2001:db8:1::1",
            f"ip rule add from {LTE} lookup 102",
        ],
        "b": [
            *SETUP["b"],
            _NO_DAD,
            "ip address add 2001:db8:20::2/64 dev eth0 nodad",
            "ip route add default via 2001:db8:20::1",
        ],
        "net": [
            *SETUP["net"],
            _FORWARD_6,
            f"ip address add {SERVER_6} dev lo",
            "ip address add 2001:db8:1::1/64 dev fiber nodad",
            "ip address add 2001:db8:20::1/64 dev hq nodad",
            f"ip route add {LAN_6} via 2001:db8:20::2",
        ],
    }

    def __init__(self, folder):
        super().__init__(folder)
        self.shapes, self._relays = {}, {}

    @contextlib.contextmanager
    def inside(self, node):
        with Path("/run/netns", self.namespace(node)).open() as space, inside_network(space.fileno()):
            yield

    def start(self):
        super().start()
        for name, (port, _) in LINES.items():
            for node, interface in (("a", port), ("line", f"{name}-a"), ("line", f"{name}-b"), ("net", name)):
                with self.inside(node):
                    offloads_off(interface)

    def lay(self, **shapes):
        """Replace lines. A recording starts again."""
        for name, shape in shapes.items():
            if name in self._relays:
                pid, orders = self._relays.pop(name)
                os.kill(pid, signal.SIGKILL)
                os.waitpid(pid, 0)
                orders.close()
            if shape:
                loop = kernel_of(move_frames).entry
                with self.inside("line"):
                    self._relays[name] = start_relay(name, shape, LinkPorts(f"{name}-a", f"{name}-b"), loop)
                self._relays[name][1].recv(ORDER_MAX_BYTES)
                self.shapes[name] = shape

    def impair(self, name, kind=None, value=None):
        """Give a line one of the lab's faults, or none."""
        orders = self._relays[name][1]
        orders.send(json.dumps({"op": "set", "fault": kind and Fault(name, kind, value).as_json()}).encode())
        orders.recv(ORDER_MAX_BYTES)

    def bond(self, mode, rates_bps=None, *, has_qos=False, **policy):
        """Apply what the form for a new branch preselects. ``rates_bps`` has download and upload by line."""

        def edit(spec):
            spec = self._with_ipv6(spec, rates_bps, is_backhauled=mode == "headquarters")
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
        self.configure(
            mode,
            has_proxy=is_backhauled,
            adds_default_route=is_backhauled,
            edit=edit,
            **{"balances": True} | policy,
        )
        self.wait_applied()

    def alone(self, mode, name, rates_bps=None):
        """Use one line, and none of the bonding features."""

        def edit(spec):
            spec = self._with_ipv6(spec, rates_bps, is_backhauled=True)
            home = dict.fromkeys(spec["home"], name)
            return spec | {
                "links": [each for each in spec["links"] if each["name"] == name],
                "home": home,
                "map": home,
            }

        self.configure(mode, adds_default_route=mode == "headquarters", edit=edit)
        self.wait_applied()

    def _with_ipv6(self, spec, rates_bps, *, is_backhauled):
        rates_bps = rates_bps or {name: (each.rate_bps, each.rate_bps) for name, each in self.shapes.items()}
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

    def wait_links(self):
        wait_until(lambda: set(self.link_states().values()) <= {"up", "pausing", "lossy"}, "the links work")

    @contextlib.contextmanager
    def serving(self, port=BULK_PORT, protocol=socket.IPPROTO_TCP):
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
        with self.new_socket("net", socket.AF_INET6, socket.SOCK_STREAM, protocol) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"cubic")
            listener.bind(("::", port))
            listener.listen(128)
            threading.Thread(target=accept, daemon=True).start()
            try:
                yield
            finally:
                listener.shutdown(socket.SHUT_RDWR)

    def client(self, source=HOST):
        family = socket.AF_INET6 if ":" in source else socket.AF_INET
        return self.open("host", socket.SOCK_STREAM, family=family, address=source)

    def fetch_s(self, size_bytes, source=HOST):
        """Return how long a new connection takes for a download."""
        with self.client(source) as client, client.makefile("rb") as stream:
            began_s = time.monotonic()
            client.connect((SERVER_6 if ":" in source else SERVER, BULK_PORT))
            client.sendall(b"%d" % size_bytes)
            assert len(stream.read(size_bytes)) == size_bytes
            return time.monotonic() - began_s

    @contextlib.contextmanager
    def downloading(self, clients, server=(SERVER, BULK_PORT)):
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
        for each in readers:
            each.result()

    def line_bytes(self):
        """Return what each line has brought to the branch."""
        return dict(zip(LINES, self.received_bytes(), strict=True))


@contextlib.contextmanager
def lines_bed(**shapes):
    """Yield the network with these lines, and its bulk server. The caller configures the gateways. Needs root."""
    with tempfile.TemporaryDirectory(prefix="nfvline-") as folder:
        bed = LinesBed(Path(folder))
        try:
            bed.start()
            bed.lay(**shapes)
            with bed.serving():
                yield bed
        finally:
            bed.lay(**dict.fromkeys(LINES))
            bed.stop()
