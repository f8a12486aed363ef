"""Chains with appliances, their health, and a web server and client for them."""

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
from tests.bed.network import at
from tests.device.chains.agent.rack_chains import chain_of
from tests.support.waiting import wait_until

FILE = random.Random(1).randbytes(3_000_000)
FILE_DIGEST = hashlib.sha256(FILE).hexdigest()
FIREWALL, MONITOR = ("firewall", "firewall", {"default": "allow"}), ("monitor", "monitor", {})


def appliance(implementation=BRIDGE, declared=BARRIER, name="box", **params):
    profile, attachment = as_planned(implementation, declared)
    return NfInstance(name, implementation, profile, ServiceTime(5), params, attachment=attachment)


def between(*nfs, first=FIREWALL, last=MONITOR):
    chain = chain_of(first, last)
    return replace(chain, nfs=(chain.nfs[0], *nfs, chain.nfs[1]))


def wait_for_health(box, name="box", **wanted):
    """Wait until the server reports these values of an appliance."""

    def health():
        nfs = box.agent.state("chains.nf_health").get("nfs", {})
        return nfs.get(f"tested/{name}", {}).get("appliance", {})

    wait_until(lambda: wanted.items() <= health().items(), f"the appliance has {wanted}")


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
    """Serve ``FILE`` on a machine until this process ends; return the list of clients and paths so far."""
    requests = []
    for port in ports:
        with at(host):
            server = _Server(("::", port), _Handler, bind_and_activate=False)
        server.requests = requests
        server.socket.bind(("::", port))  # its own method would look up a name
        server.server_activate()
        threading.Thread(target=server.serve_forever, daemon=True).start()
    return requests


def curl(host, url, *options, timeout_s=60, body=None):
    """Return the exit code, the digest of the body, and the header X-Cache-Status."""
    words = ["curl", "-sg", "--noproxy", "*", "-m", str(timeout_s), "-w", "%{stderr}%header{x-cache-status}"]
    with at(host):
        done = subprocess.run([*words, *options, url], input=body, capture_output=True, check=False)
    digest = done.stdout.decode() if body else hashlib.sha256(done.stdout).hexdigest()
    return done.returncode, digest if not done.returncode else "", done.stderr.decode()


def program(manifest, **params):
    made = manifest.nf_type
    return NfInstance("program", made.slug, made.profile, made.service, params, attachment=made.attachment)
