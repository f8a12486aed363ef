"""Unmodified Linux bridges and routers in namespaces of their own, cabled to a ``Box``, and a web server behind it."""

import contextlib
import hashlib
import http.server
import random
import socket
import subprocess
import threading
from dataclasses import replace

from apps.chains.engine.appliances import BARRIER, BRIDGE, as_planned
from apps.chains.engine.chain import NfInstance, ServiceTime
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import inside_network, new_network, write_sysctls
from tests.device.chains.agent.attachment.box import DENIED_PORT, ROUTER, UPLINK
from tests.device.chains.agent.rack_chains import chain_of
from tests.device.in_namespace import ip
from tests.support.journal import journal_of
from tests.support.waiting import wait_until

FILE = random.Random(1).randbytes(3_000_000)
FILE_DIGEST = hashlib.sha256(FILE).hexdigest()
FIREWALL, MONITOR = ("firewall", "firewall", {"default": "allow"}), ("monitor", "monitor", {})
# Only the LAN side may open connections.
STATEFUL = f"""
table bridge side {{ chain entry {{ type filter hook prerouting priority -300; iifname lan meta mark set 1; }}; }}
table inet wall {{
  chain forward {{
    type filter hook forward priority 0; policy drop;
    ct state established,related accept; icmpv6 type {{ nd-neighbor-solicit, nd-neighbor-advert }} accept;
    th dport {DENIED_PORT} drop; meta mark 1 accept; iifname lan accept;
  }}
}}"""
MASQUERADE = (
    "\ntable ip nat { chain out { type nat hook postrouting priority 100; oifname wan masquerade; }; }"
)


class Machine:
    """An appliance with the ports ``lan`` and ``wan``, which lead to ``NAME-lan`` and ``NAME-wan``."""

    def __init__(self, name, kind="bridge", rules=STATEFUL):
        self.name, self.kind, self.space = name, kind, new_network()
        self.spec = {"name": name, "lan_interface": f"{name}-lan", "wan_interface": f"{name}-wan"}
        with inside_network(self.space):
            write_sysctls({f"net/bridge/bridge-nf-call-{each}": "1" for each in ("iptables", "ip6tables")})
            write_sysctls({"net/ipv4/ip_forward": "1", "net/ipv6/conf/default/disable_ipv6": "1"})
            ip("link add br0 up type bridge mcast_snooping 0")
        self.plug()
        self.load(rules + MASQUERADE * (kind == "router"))

    def plug(self):
        for number, (side, address) in enumerate({"lan": ROUTER, "wan": UPLINK}.items()):
            peer = f"peer {side} address 02:00:00:00:aa:0{number} netns /proc/self/fd/{self.space}"
            run_command(f"ip link add {self.name}-{side} type veth {peer}".split(), pass_fds=[self.space])
            with inside_network(self.space):
                ip(f"link set {side} up" + " master br0" * (self.kind == "bridge"))
                if self.kind == "router":
                    ip(f"address add {address}/24 dev {side}")

    def unplug(self):
        for side in ("lan", "wan"):
            ip(f"link delete {self.name}-{side}")

    def load(self, rules):
        with inside_network(self.space):
            run_command(["nft", "-f", "-"], rules)

    def hang(self):
        """Keep the carrier, and pass nothing."""
        self.load(
            "table netdev hung { chain lan { type filter hook ingress device lan priority 0; policy drop; }; }"
        )

    def resume(self):
        self.load("delete table netdev hung")

    @contextlib.contextmanager
    def cabled_directly(self):
        """Join its ports to the box's own, without an agent."""
        write_sysctls({f"net/bridge/bridge-nf-call-{each}": "0" for each in ("iptables", "ip6tables")})
        for side in ("lan", "wan"):
            ip(f"link add to-{side} up type bridge mcast_snooping 0")
            for name in (f"{side}0", f"{self.name}-{side}"):
                ip(f"link set {name} master to-{side} up")
        yield
        for side in ("lan", "wan"):
            ip(f"link delete to-{side}")


def appliance(implementation=BRIDGE, declared=BARRIER, name="box", **params):
    profile, attachment = as_planned(implementation, declared)
    return NfInstance(name, implementation, profile, ServiceTime(5), params, attachment=attachment)


def between(*nfs, first=FIREWALL, last=MONITOR):
    chain = chain_of(first, last)
    return replace(chain, nfs=(chain.nfs[0], *nfs, chain.nfs[1]))


def health(directory, name="box"):
    """Return what the server last reported of an appliance."""
    reports = [
        line["data"] for line in journal_of(directory) if line.get("event") == "chains.nf_health.state"
    ]
    return reports[-1]["nfs"].get(f"tested/{name}", {}).get("appliance", {}) if reports else {}


def wait_for_health(directory, name="box", **wanted):
    wait_until(lambda: wanted.items() <= health(directory, name).items(), f"the appliance has {wanted}")


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append((self.client_address[0].removeprefix("::ffff:"), self.path))
        self._answer(FILE, "no-store" if self.path == "/private" else "max-age=600")

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self._answer(hashlib.sha256(body).hexdigest().encode(), "no-store")

    def _answer(self, body, caching):
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Cache-Control", caching)
        self.end_headers()
        with contextlib.suppress(ConnectionError):
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class _Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6


def serve(host, *ports):
    """Serve ``FILE`` in a namespace until this process ends; return the list of clients and paths so far."""
    requests = []
    for port in ports:
        with inside_network(host):
            server = _Server(("::", port), _Handler, bind_and_activate=False)
        server.requests = requests
        server.socket.bind(("::", port))  # its own method would look up a name
        server.server_activate()
        threading.Thread(target=server.serve_forever, daemon=True).start()
    return requests


def curl(host, url, *options, timeout_s=60, body=None):
    """Return the exit code, the digest of the body, and the header X-Cache-Status."""
    words = ["curl", "-sg", "--noproxy", "*", "-m", str(timeout_s), "-w", "%{stderr}%header{x-cache-status}"]
    with inside_network(host):
        done = subprocess.run([*words, *options, url], input=body, capture_output=True, check=False)
    digest = done.stdout.decode() if body else hashlib.sha256(done.stdout).hexdigest()
    return done.returncode, digest if not done.returncode else "", done.stderr.decode()


def program(manifest, **params):
    made = manifest.nf_type
    return NfInstance("program", made.slug, made.profile, made.service, params, attachment=made.attachment)
