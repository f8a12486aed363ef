"""The authenticated exchange of fallback advertisements over one link.

Every message carries the sender's whole state, so a lost one is replaced by the next. It also carries a stamp (a random
session number and the sender's monotonic time), and echoes the receiver's latest stamp. A recent echo proves that the
message is fresh and that the link works in both directions, without synchronised clocks or counters on disk.
"""

import hmac
import math
import struct
from ipaddress import IPv4Address
from typing import Final, NamedTuple

from apps.cluster.engine.routes.fallback import Advert, Adverts

PORT: Final = 4797
FIRST_REPEAT_S: Final = 0.02  # after a change; the interval then doubles up to HELLO_S
HELLO_S: Final = 0.2
HOLD_S: Final = 3.0
TAG_BYTES: Final = 16
_HEADER: Final = struct.Struct("!QdQd")  # stamp, echo
_ENTRY: Final = struct.Struct("!IB?QB")  # destination, Advert


class Stamp(NamedTuple):
    """Identifies a message."""

    session: int
    sent_s: float


class Adjacency:
    """One end of a link. Destinations are IPv4 addresses.

    Args:
        key: the secret of this link and cluster.
        local: address of this end, and ``peer`` of the other. Tags cover the sender, so reflected messages fail.
        session: 64 random bits, different for every instance.
    """

    def __init__(self, key: bytes, local: str, peer: str, session: int) -> None:
        self._send_key, self._receive_key = (
            hmac.digest(key, f"fallback 1 from {sender}".encode(), "sha256") for sender in (local, peer)
        )
        self._session = session
        self._peer = Stamp(0, 0.0)
        self._challenge: Stamp | None = None
        self._received: Adverts = {}
        self._received_body = self._body = b""
        self._established_s = self._expires_s = self._due_s = -math.inf
        self._interval_s = FIRST_REPEAT_S

    def received(self, now_s: float) -> Adverts:
        """Return the neighbour's advertisements; empty if they have expired."""
        return self._received if now_s < self._expires_s else {}

    def advertise(self, adverts: Adverts) -> None:
        """Set what is sent from now on."""
        body = b"".join(_ENTRY.pack(int(IPv4Address(to)), *advert) for to, advert in adverts.items())
        if body != self._body:
            self._body = body
            self._send_soon()

    def messages(self, now_s: float) -> list[bytes]:
        """Return the messages that are due."""
        echoes = [self._challenge] if self._challenge else []
        self._challenge = None
        if now_s >= self._due_s:
            self._due_s, self._interval_s = now_s + self._interval_s, min(2 * self._interval_s, HELLO_S)
            echoes.append(self._peer)
        contents = (_HEADER.pack(self._session, now_s, *echo) + self._body for echo in echoes)
        return [content + _tag(self._send_key, content) for content in contents]

    def receive(self, message: bytes, now_s: float) -> None:
        """Process a datagram. One that is forged, replayed or overtaken changes no advertisement."""
        content, tag = message[:-TAG_BYTES], message[-TAG_BYTES:]
        body = content[_HEADER.size :]
        is_well_formed = len(content) >= _HEADER.size and len(body) % _ENTRY.size == 0
        if not is_well_formed or not hmac.compare_digest(tag, _tag(self._receive_key, content)):
            return
        fields = _HEADER.unpack_from(content)
        stamp, echo = Stamp(*fields[:2]), Stamp(*fields[2:])
        is_new_session = stamp.session != self._peer.session
        if not is_new_session and stamp.sent_s <= self._peer.sent_s:
            return
        is_fresh = echo.session == self._session and now_s - echo.sent_s < HOLD_S
        # An earlier session of the neighbour cannot echo anything sent after the current one was established.
        if not is_fresh or (is_new_session and echo.sent_s <= self._established_s):
            self._challenge = stamp
            return
        if is_new_session or now_s >= self._expires_s:
            self._established_s = now_s
            self._send_soon()
        self._peer, self._expires_s = stamp, max(self._expires_s, echo.sent_s + HOLD_S)
        if body != self._received_body:
            self._received_body = body
            self._received = {str(IPv4Address(to)): Advert(*rest) for to, *rest in _ENTRY.iter_unpack(body)}

    def _send_soon(self) -> None:
        self._due_s, self._interval_s = -math.inf, FIRST_REPEAT_S


def _tag(key: bytes, content: bytes) -> bytes:
    return hmac.digest(key, content, "sha256")[:TAG_BYTES]
