"""Paging, tokens, TLS and the errors of the NetBox client."""

import ipaddress
import socket
import ssl
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.netbox import client
from nfvportal.portal.config.netbox.client import Client, NetBoxError
from tests.unit.nfvportal.netbox.mock import V1_TOKEN, V2_TOKEN, NetBox


def site_ids(url, token=V1_TOKEN, ca_certificate=""):
    return [row["id"] for row in Client(url, token, ca_certificate).rows("dcim/sites", {})]


def with_sites(netbox, count):
    netbox.max_page_size = 3
    for number in range(count):
        netbox.site(f"s{number}")


@pytest.mark.parametrize("suffix", ["/tools/netbox", "/tools/netbox/", "/tools/netbox/api/"])
def test_small_pages_below_a_base_path_with_wrong_next_links(netbox, suffix):
    with_sites(netbox, 7)
    netbox.base_path = "/tools/netbox"
    assert site_ids(netbox.url + suffix) == [1, 2, 3, 4, 5, 6, 7]
    assert len(netbox.requests) == 3
    with pytest.raises(NetBoxError, match="BASE_PATH"):
        site_ids(netbox.url)


def test_deletion_between_pages_loses_no_other_object(netbox):
    with_sites(netbox, 7)

    def delete_once(endpoint, query):
        if len(netbox.requests) == 2:
            del netbox.tables[endpoint][0]

    netbox.answer = delete_once
    assert site_ids(netbox.url) == [2, 3, 4, 5, 6, 7]


@pytest.mark.parametrize("token", [V1_TOKEN, V2_TOKEN, f"Token {V1_TOKEN}\n", f"Bearer {V2_TOKEN}"])
def test_tokens(netbox, token):
    with_sites(netbox, 1)
    assert site_ids(netbox.url, token) == [1]


@pytest.mark.parametrize("token", ["", "nbt_onlythekey", "a\r\nX-Other: b", "é"])
def test_malformed_tokens_are_not_sent(netbox, token):
    with pytest.raises(InvalidInputError, match=r"^token: "):
        site_ids(netbox.url, token)
    assert netbox.requests == []


@pytest.mark.parametrize(
    "url",
    [
        "netbox",
        "ftp://n",
        "https://u:p@n",
        "https://n/?a=1",
        "https://n:99999",
        "https://a..b",
        "http://[::1",
    ],
)
def test_malformed_urls(url):
    with pytest.raises(InvalidInputError, match=r"^url: "):
        client.api_url(url)


def test_redirect_does_not_take_the_token_elsewhere(netbox):
    with NetBox() as other:
        netbox.answer = lambda *_: (302, {"Location": f"{other.url}/api/dcim/sites/"}, b"")
        with pytest.raises(NetBoxError, match=f"redirects to {other.url}"):
            site_ids(netbox.url)
    assert other.requests == []


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        ((403, {}, {"detail": f"{V1_TOKEN} expired\x00"}), r"dcim/sites \(HTTP 403: \(secret\) expired\)"),
        ((200, {}, b"<html>Log in</html>"), "HTML or other text instead of JSON"),
        ((502, {}, b"<html>Bad gateway</html>"), "HTTP 502"),
        ((200, {}, {"results": "none"}), "not a NetBox list"),
        ((200, {"Content-Length": 99}, b"{"), "incomplete"),
        ((200, {}, {"count": 9, "next": "more", "results": [{"id": 1}]}), "changed each time"),
        ((200, {}, {"count": 9, "next": "more", "results": []}), "changed each time"),
        ((200, {}, {"count": 10**6, "next": "more", "results": []}), "more than 200,000"),
        ((200, {}, b" " * 2000), "exceeds 1,000 bytes"),
        ((302, {"Location": "/login/"}, b" " * 2000), "exceeds 1,000 bytes"),
        ((302, {"Location": "http://["}, b""), "redirects to"),
    ],
)
def test_errors_name_their_cause(netbox, monkeypatch, response, cause):
    monkeypatch.setattr(client, "MAX_RESPONSE_BYTES", 1000)
    netbox.answer = lambda *_: response
    with pytest.raises(NetBoxError, match=cause):
        site_ids(netbox.url)


def test_closed_port_and_timeout(monkeypatch):
    monkeypatch.setattr(client, "RESPONSE_TIMEOUT_S", 0.05)
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        with pytest.raises(NetBoxError, match="is unreachable: Connection refused"):
            site_ids(url)
        listener.listen()
        with pytest.raises(NetBoxError, match="timed out"):
            site_ids(url)


def test_the_environment_neither_gets_nor_replaces_the_token(netbox, monkeypatch, tmp_path):
    with_sites(netbox, 1)
    (tmp_path / "netrc").write_text("machine 127.0.0.1 login other password other")
    with NetBox() as proxy:
        for name, value in {
            "NETRC": str(tmp_path / "netrc"),
            "http_proxy": proxy.url,
            "no_proxy": "",
        }.items():
            monkeypatch.setenv(name, value)
        assert site_ids(netbox.url) == [1]
    assert proxy.requests == []


def self_signed(address):
    key, name, now = (
        ec.generate_private_key(ec.SECP256R1()),
        x509.Name.from_rfc4514_string("CN=a"),
        datetime.now(UTC),
    )
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(1))
        .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))]), False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return certificate.public_bytes(pem).decode(), private.decode()


def tls_netbox(path, certificate, key):
    path.write_text(certificate + key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(path)
    return NetBox(tls=context)


def test_certificates_are_verified(tmp_path, monkeypatch):
    certificate, key = self_signed("127.0.0.1")
    (tmp_path / "bundle").write_text(certificate)
    monkeypatch.setattr("requests.adapters.DEFAULT_CA_BUNDLE_PATH", str(tmp_path / "bundle"))  # not trusted
    with tls_netbox(tmp_path / "pem", certificate, key) as netbox:
        with pytest.raises(NetBoxError, match=r"certificate .* was rejected"):
            site_ids(netbox.url)
        for wrong in ("text", certificate + key):
            with pytest.raises(InvalidInputError, match=r"^ca_certificate: "):
                site_ids(netbox.url, ca_certificate=wrong)
        assert netbox.requests == []
        assert site_ids(netbox.url, ca_certificate=certificate) == []
    certificate, key = self_signed("127.0.0.2")
    with (
        tls_netbox(tmp_path / "pem", certificate, key) as netbox,
        pytest.raises(NetBoxError, match="mismatch"),
    ):
        site_ids(netbox.url, ca_certificate=certificate)
