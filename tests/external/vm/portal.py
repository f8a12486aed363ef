"""A portal behind HTTPS in the test network, and the administrator who uses it from there."""

import contextlib
import hashlib
import http.client
import os
import shlex
import socket
import ssl
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.server.check import Browser
from tests.bed.client import Operator
from tests.bed.portal import whole_portal
from tests.external.vm.images import run
from tests.external.vm.namespaces import Namespace
from tests.external.vm.network import PORTAL_NAME, Network
from tests.external.vm.waiting import PATIENCE_S, wait_for

NGINX = """
daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr;
events {{}}
http {{
    access_log off;
    map $http_upgrade $connection_header {{ default upgrade; "" ""; }}
    server {{
        listen 443 ssl;
        ssl_certificate {folder}/portal.crt;
        ssl_certificate_key {folder}/portal.key;
        proxy_http_version 1.1;
        proxy_set_header Host $http_host;
        proxy_set_header X-Forwarded-Proto https;
        proxy_set_header Upgrade $http_upgrade;
        proxy_set_header Connection $connection_header;
        proxy_read_timeout 300s;
        location / {{ proxy_pass {url}; }}
    }}
}}
"""
NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-noenc")


class RemoteBrowser(Browser):
    """Reaches the portal from ``network.internet``, and trusts one certificate."""

    def __init__(self, network: Network, authority: Path) -> None:
        super().__init__(f"https://{PORTAL_NAME}")
        context = ssl.create_default_context(cafile=authority)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT

        class Connection(http.client.HTTPConnection):
            def connect(self) -> None:
                with network.internet.entered():
                    link = socket.create_connection((network.portal_address, 443), self.timeout)
                self.sock = context.wrap_socket(link, server_hostname=PORTAL_NAME)

        class Handler(urllib.request.HTTPSHandler):
            handler_order = 0

            def https_open(self, request: urllib.request.Request) -> http.client.HTTPResponse:
                return self.do_open(Connection, request)

        self._opener.add_handler(Handler())


class Administrator(Operator):
    """Logs in as ``admin``. ``authority`` is the certificate that devices must trust."""

    WITHIN_S = PATIENCE_S

    def __init__(self, network: Network, authority: Path, password: str) -> None:
        super().__init__(f"https://{PORTAL_NAME}", password, RemoteBrowser(network, authority))
        self.authority = authority

    def delete_device(self, name: str) -> None:
        self.change("inventory/devices", {"name": name}, roles=[])
        self.delete(f"inventory/devices/{self.row('inventory/devices', name)['id']}")

    def enrolment_command(self, device: str) -> str:
        return self.call(f"inventory/devices/{self.row('inventory/devices', device)['id']}/join")["command"]

    def update_agent(self, device: str) -> None:
        """Choose **Update agents**, and check that the device then runs the portal's agent."""
        assert self.run_job("inventory/devices/update-agents", {"pause_s": 0}) == {"updated": 1}, self.row(
            "inventory/devices", device
        )
        current = hashlib.sha256(self.browser.request("GET", "/join/agent.zip")[2]).hexdigest()
        assert self.row("inventory/devices", device)["capabilities"]["archive"] == current

    def enrol_natively(self, space: Namespace, command: str, folder: Path) -> None:
        """Paste an enrolment command in a namespace, where the agent runs without systemd."""
        command = command.replace("$(command -v sudo) sh", "sh -s -- --foreground")
        # For our environment's Python and etcd.
        path = shlex.quote(f"{Path(sys.executable).parent}:{os.environ['PATH']}")
        trust = f"SSL_CERT_FILE={self.authority} CURL_CA_BUNDLE={self.authority}"
        folders = f"NFV_AGENT_FOLDER={folder} NFV_CACHE_DIR={cache_directory()}"
        # In the checkout, Python would import that instead of the archive.
        agent = space.start(f"env -C / PATH={path} {trust} {folders} sh -c {shlex.quote(command)}", "agent")
        log = space.log_path("agent")
        wait_for(lambda: "is enrolled" in log.read_text() or agent.poll() is not None, f"{space.name} enrols")
        assert agent.poll() is None, log.read_text()


def make_certificates(folder: Path, *, has_key_usage: bool) -> Path:
    """Write ``portal.crt`` and ``portal.key``, and return the certificate of the private CA that signed it.

    Args:
        has_key_usage: a plain ``openssl req -x509`` leaves that extension out, and Python 3.13 demands it by default.
    """
    usage = ("-addext", "keyUsage=critical,keyCertSign") if has_key_usage else ()
    request = ("openssl", "req", "-x509", "-days", "3650", *NEW_KEY)  # saved machines keep theirs
    run(*request, "-subj", "/CN=Private CA", "-keyout", "ca.key", "-out", "ca.crt", *usage, cwd=folder)
    run(
        *request, "-subj", f"/CN={PORTAL_NAME}", "-keyout", "portal.key", "-out", "portal.crt",
        "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName=DNS:{PORTAL_NAME}",
        "-addext", "basicConstraints=CA:FALSE", cwd=folder,
    )  # fmt: skip
    return folder / "ca.crt"


@contextlib.contextmanager
def native_portal(network: Network, *, has_key_usage: bool = False) -> Iterator[Administrator]:
    """Run this checkout's portal in ``network.internet``, as ``https://portal.example.net``."""
    authority = make_certificates(network.folder, has_key_usage=has_key_usage)
    with contextlib.ExitStack() as stack:
        with network.internet.entered():
            portal = stack.enter_context(
                whole_portal("--no-lab", "--no-demo", ALLOWED_HOSTS=f"{PORTAL_NAME},localhost,127.0.0.1")
            )
        site = network.folder / "nginx.conf"
        site.write_text(
            NGINX.format(folder=network.folder, url=portal.url.rstrip("/").replace("localhost", "127.0.0.1"))
        )
        stack.enter_context(network.internet.running(f"nginx -e stderr -c {site}", "nginx"))
        wait_for(lambda: network.internet.run("ss -Hltn sport 443"), "nginx listens")
        yield Administrator(network, authority, portal.password)
