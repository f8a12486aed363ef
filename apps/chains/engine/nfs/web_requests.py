"""Finds the hosts and paths that a client asks for in its TCP stream: in HTTP/1 requests, or in a TLS ClientHello.

Source: RFC 9112, 2 to 7; RFC 3986, 5.2.4 and 6.2.2; RFC 8446, 4.1.2 and 5.1; RFC 6066, 3.
"""

import re
from enum import IntEnum
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes

Target = tuple[str, str]
_REQUEST_LINE: Final = re.compile(rb"([A-Za-z_-]{1,32})[ \t]+(\S+)[ \t]+HTTP/\d\.\d[ \t]*\r?")
_REQUEST_START: Final = re.compile(
    rb"[A-Za-z_-]{1,32}(?:[ \t]++(?:(?:(?:/|(?i:https?:))[^\s\0]*+|[^\s\0]{1,300}+)(?:[ \t][HTP/.\d \t\r]*+)?)?)?"
)
_ABSOLUTE: Final = re.compile(rb"https?://(?:[^/?#]*@)?([^/?#]*)(.*)", re.IGNORECASE)
_HEAD_END: Final = re.compile(rb"\n\r?\n")
_CHUNK_SIZE: Final = re.compile(rb"[0-9A-Fa-f]{1,15}")
_WANTED: Final = (b"host", b"content-length", b"transfer-encoding")
_NAME_BYTES: Final = 20
_CHANGE_CIPHER, _ALERT, _HANDSHAKE, _CLIENT_HELLO = 20, 21, 22, 1


class Phase(IntEnum):
    """What a stream continues with. From ``OTHER`` on, it is no longer followed."""

    START = 0
    CHUNK = 1
    TRAILERS = 2
    OTHER = 3
    ENCRYPTED = 4


class Scanned(NamedTuple):
    """``kept`` must precede the next data; ``skipped`` bytes of that belong to a body."""

    phase: Phase
    kept: bytes
    skipped: int
    targets: list[Target]


_UNKNOWN: Final = Scanned(Phase.OTHER, b"", 0, [])


def scan(phase: Phase, data: bytes) -> Scanned:
    r"""Read as much of a stream as there is.

    >>> scan(Phase.START, b"PUT /a HTTP/1.1\r\nHost: b\r\nContent-Length: 9\r\n\r\nbody")[2:]
    (5, [('b', '/a')])
    """
    targets: list[Target] = []
    while phase < Phase.OTHER and (data := data.lstrip(b"\r\n") if phase is Phase.START else data):
        if phase is not Phase.START:
            step = _chunked_step(phase, data)
        elif data[0] in (_CHANGE_CIPHER, _ALERT, _HANDSHAKE):
            step = _tls_step(data)
        else:
            step = _http_step(data)
        targets += step.targets
        if not step.skipped and step.phase < Phase.OTHER:
            return step._replace(targets=targets)
        if step.skipped > len(data):
            return Scanned(step.phase, b"", step.skipped - len(data), targets)
        phase, data = step.phase, data[step.skipped :]
    return Scanned(phase, b"", 0, targets)


def _http_step(data: bytes) -> Scanned:
    """Like the other steps, return in ``skipped`` the size of a complete part, or else what to keep."""
    end = _HEAD_END.search(data)
    first, *lines = (data[: end.start() + 1] if end else data).split(b"\n")
    if not lines:
        return Scanned(Phase.START, data, 0, []) if _REQUEST_START.fullmatch(first) else _UNKNOWN
    if not (request := _REQUEST_LINE.fullmatch(first)):
        return _UNKNOWN
    *lines, partial = lines
    lines = [line for line in lines if _name_of(line) in _WANTED]
    hosts, lengths, codings = (
        [line.partition(b":")[2].strip() for line in lines if _name_of(line) == name] for name in _WANTED
    )
    targets = _targets(request[1], request[2], hosts)
    if not end:  # cookies can be long, and are not needed
        partial = partial if _name_of(partial) in _WANTED else partial[:_NAME_BYTES]
        return Scanned(Phase.START, b"\n".join([first, *lines, partial]), 0, targets)
    if any(b"chunked" in coding.lower() for coding in codings):
        return Scanned(Phase.CHUNK, b"", end.end(), targets)
    length = lengths[0].lstrip(b"0") if lengths else b""
    return Scanned(Phase.START, b"", end.end() + (int(length[:18]) if length.isdigit() else 0), targets)


def _name_of(line: bytes) -> bytes:
    return line[:_NAME_BYTES].partition(b":")[0].lower()


def _chunked_step(phase: Phase, data: bytes) -> Scanned:
    line, found, _ = data.partition(b"\n")
    if not found:
        return Scanned(phase, data[:256], 0, [])
    if phase is Phase.TRAILERS:
        return Scanned(phase if line.strip() else Phase.START, b"", len(line) + 1, [])
    if not line.strip():  # it ends the chunk before
        return Scanned(phase, b"", len(line) + 1, [])
    size = int(digits[0], 16) if (digits := _CHUNK_SIZE.match(line.lstrip(b"0"))) else 0
    return Scanned(phase if size else Phase.TRAILERS, b"", len(line) + 1 + size, [])


def _targets(method: bytes, target: bytes, hosts: list[bytes]) -> list[Target]:
    if absolute := _ABSOLUTE.fullmatch(target):
        hosts, target = [absolute[1]], absolute[2]
    elif method == b"CONNECT":
        hosts, target = [target], b"/"
    return [(host_name(host), normal_path(target)) for host in hosts if host]


def host_name(host: bytes) -> str:
    """Return a host without its port and final dot, in lower case."""
    name = unquote_to_bytes(host).lower().decode("latin-1")
    return (name.partition("]")[0] + "]" if name.startswith("[") else name.partition(":")[0]).rstrip(".")


def normal_path(target: bytes) -> str:
    """Return a path as a server would look it up, followed by its query.

    >>> normal_path(b"//a/./b/%2e%2E/%70rivate/?q=%41")
    '/a/private/?q=A'
    """
    path, mark, query = target.partition(b"?")
    names = unquote_to_bytes(path).replace(b"\\", b"/").split(b"/")
    kept: list[bytes] = []
    for name in names:
        if name == b"..":
            del kept[-1:]
        elif name not in (b"", b"."):
            kept.append(name)
    last = [b""] if names[-1] in (b"", b".", b"..") else []
    return (b"/".join([b"", *kept, *last]) + mark + unquote_to_bytes(query)).decode("latin-1")


def _tls_step(data: bytes) -> Scanned:
    hello, at = b"", 0
    while at < len(data):  # a hello may span records, and servers ignore some others before it
        if data[at] not in (_CHANGE_CIPHER, _ALERT, _HANDSHAKE) or data[at + 1 : at + 2] not in (b"", b"\3"):
            break
        end = at + 5 + int.from_bytes(data[at + 3 : at + 5])
        hello += data[at + 5 : end] if data[at] == _HANDSHAKE else b""
        at = end
    if hello and hello[0] != _CLIENT_HELLO:
        return _UNKNOWN
    if name := _server_name(hello):
        return Scanned(Phase.ENCRYPTED, b"", 0, [(name, "")])
    if len(hello) >= 4 + int.from_bytes(hello[1:4]):
        return Scanned(Phase.ENCRYPTED, b"", 0, [])
    return _UNKNOWN if at < len(data) else Scanned(Phase.START, data, 0, [])


def _server_name(hello: bytes) -> str:
    """Return the server name in a ClientHello, or in its start; empty if there is none."""
    at = 38
    for width in (1, 2, 1):  # session, cipher suites, compression methods
        at += width + int.from_bytes(hello[at : at + width])
    end = min(at + 2 + int.from_bytes(hello[at : at + 2]), len(hello))
    at += 2
    while at + 4 <= end:
        kind, size = int.from_bytes(hello[at : at + 2]), int.from_bytes(hello[at + 2 : at + 4])
        at += 4
        if kind == 0 and size >= 5 and at + size <= end and hello[at + 2] == 0:
            return host_name(hello[at + 5 : min(at + 5 + int.from_bytes(hello[at + 3 : at + 5]), at + size)])
        at += size
    return ""
