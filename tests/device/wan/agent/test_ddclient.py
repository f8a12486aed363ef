"""The real ddclient, against a provider of dyndns2 on loopback."""

import os
import ssl
import threading
from base64 import b64encode
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from apps.wan.dynamic_dns.agent.ddclient import Ddclient
from apps.wan.formats.remote_spec import DYNDNS2, NSUPDATE, DynamicName
from tests.bed.network import private_namespaces
from tests.support.external_servers import certificates_write
from tests.support.foreign import missing_tool

pytestmark = pytest.mark.skipif(bool(missing_tool("ddclient")), reason="ddclient is not installed")
PASSWORD, SEEN = "a,b=$(c);`d`&e", "198.51.100.7"


class Provider(BaseHTTPRequestHandler):
    def do_GET(self):
        is_known = (
            self.headers["Authorization"] == f"Basic {b64encode(f'office:{PASSWORD}'.encode()).decode()}"
        )
        if is_known:
            self.server.updates.append(self.path)
        self.send_response(200)
        self.end_headers()
        self.wfile.write((SEEN if self.path == "/" else "good" if is_known else "badauth").encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def provider(tmp_path, monkeypatch):
    """Yield a name at it, and the updates that it has taken."""
    authority, certificate, key = certificates_write(tmp_path)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    with private_namespaces(), HTTPServer(("127.0.0.1", 0), Provider) as server:
        server.socket, server.updates = context.wrap_socket(server.socket, server_side=True), []
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        place = f"127.0.0.1:{server.server_port}"
        yield (
            DynamicName("vpn.example.com", DYNDNS2, place, "office", PASSWORD, f"https://{place}/"),
            server.updates,
        )
        server.shutdown()


def test_only_a_new_address_is_sent(provider, tmp_path):
    (name, updates), client = provider, Ddclient(tmp_path)
    assert [client.update(name, each) for each in ("192.0.2.1", "192.0.2.1", "")] == [
        "192.0.2.1",
        "192.0.2.1",
        SEEN,
    ]
    assert [each.partition("hostname=")[2] for each in updates] == [
        f"vpn.example.com&myip={each}" for each in ("192.0.2.1", SEEN)
    ]


def test_a_wrong_password_is_named(provider, tmp_path):
    with pytest.raises(OSError, match="badauth"):
        Ddclient(tmp_path).update(replace(provider[0], password="wrong"), "192.0.2.1")


def test_the_password_goes_only_to_a_certified_server(provider, tmp_path, monkeypatch):
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(OSError, match="connect"):
        Ddclient(tmp_path).update(provider[0], "192.0.2.1")
    assert provider[1] == []


def test_nsupdate_gets_the_short_ttl_whatever_perls_hash_order(tmp_path, monkeypatch):
    (tmp_path / "nsupdate").write_text(f"#!/bin/sh\ncat >> {tmp_path}/sent\n")
    (tmp_path / "nsupdate").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    name = DynamicName("vpn.example.com", NSUPDATE, "127.0.0.1:5353", "office", "c2VjcmV0")
    with private_namespaces():
        for seed in range(1, 13):
            monkeypatch.setenv("PERL_HASH_SEED", str(seed))
            Ddclient(tmp_path).update(name, f"192.0.2.{seed}")
    sent = (tmp_path / "sent").read_text()
    assert sent.count("server 127.0.0.1 5353\nzone example.com.\n") == sent.count(" 10 A 192.0.2.") == 12


def test_a_failed_address_lookup_is_named(provider, tmp_path):
    with pytest.raises(OSError, match=r"^the address lookup https://127\.0\.0\.1:9/ gives no address$"):
        Ddclient(tmp_path).update(replace(provider[0], address_url="https://127.0.0.1:9/"), "")
