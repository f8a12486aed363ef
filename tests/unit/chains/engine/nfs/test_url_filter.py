"""The URL filter decides on whole requests, however they are split, ordered or encoded."""

import struct
from itertools import pairwise

import idna
import pytest
from hypothesis import given
from hypothesis import strategies as st

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.url_filter import UrlFilter
from apps.chains.engine.nfs.web_requests import Phase, scan
from apps.chains.engine.packets.protocols import UDP
from apps.chains.engine.packets.replies import REJECTION
from tests.unit.chains.engine.nfs.making import packet

BLOCKED = {"blocked": ["bad.example", "https://news.example/private", "bücher.example"]}
FIRST = 2**32 - 40  # sequence numbers wrap


def hello(name: bytes) -> bytes:
    """Return a TLS ClientHello with one server name (RFC 8446 section 4.1.2, RFC 6066 section 3)."""
    entry = b"\0" + struct.pack("!H", len(name)) + name
    names = struct.pack("!H", len(entry)) + entry
    extensions = struct.pack("!HH", 10, 2) + b"\0\0" + struct.pack("!HH", 0, len(names)) + names
    body = (
        b"\x03\x03"
        + bytes(32)
        + b"\x04sess"
        + b"\0\x02\x13\x01"
        + b"\x01\0"
        + struct.pack("!H", len(extensions))
        + extensions
    )
    handshake = b"\x01" + len(body).to_bytes(3, "big") + body
    return b"\x16\x03\x01" + struct.pack("!H", len(handshake)) + handshake


def in_records(record, size):
    parts = [record[at : at + size] for at in range(5, len(record), size)]
    return b"".join(record[:3] + len(part).to_bytes(2) + part for part in parts)


def get(host, path="/", more=""):
    return f"GET {path} HTTP/1.1\r\n{more}Host: {host}\r\n\r\n".encode()


def post(body, more):
    return b"POST / HTTP/1.1\r\nHost: good.example\r\n%s\r\n\r\n%s" % (more, body)


def passes(nf, offset, data, flags=0x10):
    segment = packet("10.0.0.1", "192.0.2.1", payload=data)
    segment.set(Field.TCP_SEQ, (FIRST + offset) % 2**32)
    segment.set(Field.TCP_FLAGS, flags)
    return nf.process(segment, 0)


def refuses(nf, host, path="", source="10.0.0.1"):
    return bool(nf.policy.verdict(4, packet(source, "192.0.2.1").flow_key(), host, path))


def connected():
    nf = UrlFilter(BLOCKED)
    assert passes(nf, -1, b"", 0x02)
    return nf


BODY = get("bad.example")
STREAMS = {
    "TLS": lambda host: hello(host.encode()),
    "TLS in small records": lambda host: in_records(hello(host.encode()), 7),
    "TLS after an alert": lambda host: b"\x15\3\1\0\2\1\x70" + hello(host.encode()),
    "TLS through a proxy": lambda host: b"CONNECT 192.0.2.1:443 HTTP/1.1\r\n\r\n" + hello(host.encode()),
    "long cookies": lambda host: get(host, more=f"Cookie: {'a' * 30_000}\r\n"),
    "bare newlines": lambda host: f"\nPROPFIND  / HTTP/1.0\nhOst:{host.upper()}.:80\n\n".encode(),
    "absolute form": lambda host: get("good.example", f"HTTP://user@{host}/"),
    "after a body": lambda host: post(BODY, b"Content-Length: %d" % len(BODY)) + get(host),
    "after chunks": lambda host: (
        post(b"%x;a\r\n%s\r\n0\r\nA: b\r\n\r\n" % (len(BODY), BODY), b"Transfer-Encoding: chunked")
        + get(host)
    ),
}


@pytest.mark.parametrize("stream", STREAMS.values(), ids=STREAMS)
@given(st.lists(st.integers(1, 200), max_size=6), st.randoms(use_true_random=False))
def test_a_server_gets_the_whole_request_only_if_it_is_allowed(stream, cuts, rng):
    for host in ("good.example", "www.bad.example"):
        nf, data = connected(), stream(host)
        ends = sorted({*range(0, len(data), 1400), *(max(0, len(data) - cut) for cut in cuts), len(data)})
        segments = list(pairwise(ends))
        sent = rng.sample(segments, len(segments)) + segments  # in any order, then retransmitted
        arrived = {(start, end) for start, end in sent if passes(nf, start, data[start:end])}
        assert (arrived == set(segments)) == (host == "good.example")


@pytest.mark.parametrize(
    ("host", "path", "is_passing"),
    [
        ("news.example", "/public", True),
        ("news.example", "/private/../public", True),
        ("news.example", "/%70rivate", False),
        ("news.example", "//a/.././private?x", False),
        ("xn--bcher-kva.example", "/", False),
    ],
)
def test_encodings_of_a_target(host, path, is_passing):
    assert passes(connected(), 0, get(host, path)) == is_passing


def test_blocked_hosts_and_paths() -> None:
    nf = UrlFilter({"blocked": ["*.ads.example", "news.example/private"]})
    for host, path, is_refused in (
        ("ads.example", "/", True),
        ("x.y.ads.example", "", True),
        ("bads.example", "/", False),
        ("news.example", "/private/1", True),
        ("www.news.example", "/private", True),
        ("news.example", "/public", False),
        ("news.example", "", False),
    ):
        assert refuses(nf, host, path) == is_refused, (host, path)


def test_a_blocked_connection_stays_blocked_until_its_ports_are_used_again():
    nf = connected()
    assert [passes(nf, 0, data) for data in (hello(b"bad.example"), hello(b"good.example"), b"")] == [
        False
    ] * 3
    assert passes(nf, 999, b"", 0x02)
    assert passes(nf, 1000, hello(b"good.example"))


@pytest.mark.parametrize(
    "start", [b"SSH-2.0-x\r\n", b"EHLO a\r\n", b"SET " + b"a" * 400, b"\0\0\0\x08", hello(b"good.example")]
)
def test_other_protocols_may_have_gaps(start):
    nf = connected()
    assert [passes(nf, 0, start), passes(nf, 5000, b"later")] == [True, True]


def test_a_request_line_that_is_too_long_to_check_is_dropped():
    nf, data = connected(), get("good.example", "/" + "a" * 17_000)
    assert [passes(nf, at, data[at : at + 8500]) for at in (0, 8500)] == [True, False]
    assert nf.counters["unreadable"] == 1


def test_a_gap_that_went_another_way_stalls_no_connection():
    nf = connected()
    assert [passes(nf, 100, get("good.example")) for _ in range(4)] == [False, False, False, True]


@given(st.sampled_from(Phase), st.binary(max_size=120), st.integers(0, 120))
def test_no_bytes_raise(phase, noise, at):
    for start in (b"", hello(b"a.example")[:at], post(b"", b"Content-Length: 1")[:at]):
        assert len(scan(phase, start + noise).kept) <= len(start + noise)


@pytest.mark.parametrize(
    ("source", "is_passing"),
    [("10.0.0.1", False), ("10.0.1.1", True), ("2001:db8::1", False), ("2001:db8:1::1", True)],
)
def test_only_the_sources_are_filtered(source, is_passing):
    nf = UrlFilter(BLOCKED | {"blocks_quic": True, "sources": ["10.0.0.0/24", "2001:db8::/64"]})
    server = "2001:db8:9::1" if ":" in source else "192.0.2.1"
    assert nf.process(packet(source, server, 5, 443, hello(b"bad.example")), 0) == is_passing
    assert nf.process(packet(source, server, 5, 443, b"\xc3\0\0\0\1".ljust(1200), UDP), 0) == is_passing


@pytest.mark.parametrize("blocks_quic", [False, True])
def test_quic_is_blocked_on_request(blocks_quic):
    nf = UrlFilter({"blocks_quic": blocks_quic})
    payloads = b"\xc3\0\0\0\1".ljust(1200), b"\x80\x60\0\1".ljust(1200), b"\xc3\0\0\0\1"
    results = [nf.process(packet("10.0.0.1", "192.0.2.1", 5, 8443, one, UDP), 0) for one in payloads]
    assert results == [not blocks_quic, True, True]


@pytest.mark.parametrize(
    ("start", "port", "is_passing"),
    [
        ("c0faceb002", 8443, False),
        ("c051303436", 8443, False),
        ("c012345678", 443, False),
        ("c012345678", 8443, True),
        ("8060000100", 443, True),  # RTP
        ("4000049c00", 443, True),  # TURN
    ],
)
def test_quic_of_other_versions(start, port, is_passing):
    datagram = packet("10.0.0.1", "192.0.2.1", 5, port, bytes.fromhex(start).ljust(1200), UDP)
    assert UrlFilter({"blocks_quic": True}).process(datagram, 0) == is_passing


@pytest.mark.parametrize("name", ["straße.example", "STRAẞE.example", "βόλος.example", "Bücher\u3002example"])
def test_international_names_are_spelled_as_clients_do(name):
    nf = UrlFilter({"blocked": [name]})
    assert refuses(nf, idna.encode(name, uts46=True).decode(), "/")
    assert not refuses(nf, "strasse.example", "/")


def test_a_blocked_request_gets_a_reset_and_names_its_entry():
    nf = connected()
    assert not passes(nf, 0, hello(b"www.bad.example"))
    assert nf.reply is REJECTION
    assert [each[1:] for each in nf.refusals] == [("www.bad.example", "bad.example in the blocked websites")]


@pytest.mark.parametrize("opening", [hello(b"video.example"), get("video.example")])
def test_a_new_list_ends_an_open_download(opening):
    nf = connected()
    assert passes(nf, 0, opening)
    nf.use_policy({"lists": ["ads"]}, {"ads": {"other.example": True}}, ["1"])
    assert passes(nf, len(opening), b"")
    nf.use_policy({"lists": ["ads"]}, {"ads": {"video.example": True}}, ["2"])
    assert not passes(nf, len(opening), b"")
    assert nf.refusals.pop().reason == "video.example in the list ads"


def test_exceptions_win_by_name_and_by_network():
    nf, allowed = UrlFilter({}), ["help.bad.example", "ads.example in 10.0.1.0/24", "* in 10.0.2.0/24"]
    params = {"blocked": ["bad.example", "x.help.bad.example"], "lists": ["ads"], "allowed": allowed}
    nf.use_policy(params, {"ads": {"ads.example": True}})
    names = ("bad.example", "x.help.bad.example", "ads.example")
    assert [refuses(nf, name) for name in names] == [True, False, True]
    assert [refuses(nf, name, source="10.0.1.5") for name in names] == [True, False, False]
    assert nf.process(packet("10.0.2.5", "192.0.2.1", payload=get("bad.example")), 0)
