"""TLS clients accept a private CA without a key usage extension, also with the defaults of Python 3.13."""

import asyncio
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest
from websockets.asyncio.server import serve

from nfvportal.agent import join
from nfvportal.agent.portal import Portal
from nfvportal.agent.portal_routes import NetworkPath
from nfvportal.portal.config.netbox.client import Client as NetBoxClient
from nfvportal.sdk import Client
from tests import CHECKOUT


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.send_response(200)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def do_POST(self):
        self.do_GET()


@pytest.fixture
def server_tls(tmp_path, monkeypatch):
    """Return the context of a server whose CA the system trusts."""
    create = ssl.create_default_context

    def strict(*arguments, **options):
        context = create(*arguments, **options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    monkeypatch.setattr(ssl, "create_default_context", strict)
    monkeypatch.setattr(ssl, "_create_default_https_context", strict)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca"))
    monkeypatch.setenv("no_proxy", "*")
    for options in (
        "-subj /CN=ca -keyout ca.key -out ca",
        "-subj /CN=server -keyout key -out cert -CA ca -CAkey ca.key -addext subjectAltName=IP:127.0.0.1",
    ):
        subprocess.run(
            f"openssl req -x509 -newkey ed25519 -nodes {options}".split(), cwd=tmp_path, check=True
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    return context


@pytest.fixture
def url(server_tls):
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = server_tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield f"https://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_https_clients_accept_the_ca(url, tmp_path):
    assert join.enrol(url, "code") == {}
    assert Client(url, "token").interfaces() == {}
    assert Client(url, "token", ca_file=tmp_path / "ca").interfaces() == {}
    assert NetBoxClient(url, "token", (tmp_path / "ca").read_text()).get("status", {}) == {}
    portal = Portal(url.replace("https", "wss"))
    assert asyncio.run(portal.download(NetworkPath("127.0.0.1"), "/file", 10)) == b"{}"


def test_the_agents_websocket_accepts_the_ca(server_tls):
    async def greeting():
        async with serve(lambda client: client.send("hello"), "127.0.0.1", 0, ssl=server_tls) as server:
            portal = Portal(f"wss://127.0.0.1:{server.sockets[0].getsockname()[1]}")
            async with (await portal.connect_by("token", [NetworkPath("127.0.0.1")])).socket as opened:
                return await opened.recv()

    assert asyncio.run(greeting()) == "hello"


def test_enrolment_names_an_untrusted_certificate(url, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(SystemExit, match=r"certificate of .* was rejected: unable to get local issuer"):
        join.enrol(url, "code")


def test_one_module_makes_all_client_contexts():
    assert [
        path.relative_to(CHECKOUT).as_posix()
        for package in ("nfvportal", "apps")
        for path in (CHECKOUT / package).rglob("*.py")
        for line in path.read_text().splitlines()
        if ("create_default_context(" in line or "SSLContext(" in line) and "CLIENT_AUTH" not in line
    ] == ["nfvportal/sdk/tls.py"]
