"""URL filter: drops the connections that ask for blocked hosts and paths, by HTTP request or TLS server name.

It cannot hold packets. A server acts only on a complete request, so the start of one passes, and the packet that names
a blocked target is answered with a reset, like all later ones. Data beyond a gap is dropped until the client has
filled the gap.
"""

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.network_function import FlowFunction, FlowTable
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.nfs.web_policy import LIVE, WebPolicy
from apps.chains.engine.nfs.web_requests import Phase, Target, scan
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import TCP, UDP
from apps.chains.engine.packets.replies import REJECTION
from nfvportal.common.name_lists import Names, shown_name

FLOWS_MAX: Final = 16_384
UNREADABLE: Final = "a request that is too long to read"
# Incomplete requests are kept in blocks.
BLOCK_BYTES, BLOCKS_MAX, KEPT_BYTES_MAX = 2048, 2048, 16_384
# A client that repeats the data behind a gap so often has sent the gap another way, e.g. while the chain failed open.
_REPEATS_MAX: Final = 3
# Data further away belongs to another connection.
_WINDOW_MAX: Final = 1 << 26
_SYN: Final = 0x02
_QUIC_INITIAL_BYTES: Final = 1200
_QUIC_PORT, _QUIC_LONG_HEADER = 443, 0xC0
# The starts of versions 1 and 2 (RFC 9000, RFC 9369), of their drafts, and of Meta's, Microsoft's and Google's.
_QUIC_VERSIONS: Final = tuple(
    map(
        bytes.fromhex,
        ("00000001", "6b3343cf", "ff0000", "709a50c4", "faceb0", "abcd00", "513034", "513035", "543035"),
    )
)


class _Stream(NamedTuple):
    """What a client has sent. Positions are sequence numbers that do not wrap.

    Args:
        end: of the last segment.
        wanted: the next byte to read; bodies are skipped.
        gap_end, repeats: where the first segment beyond ``wanted`` began, and how often it came again.
        host, generation: the last name that it asked for, and the policy under which that passed.
    """

    phase: int
    end: int
    wanted: int
    kept_bytes: int = 0
    gap_end: int = 0
    repeats: int = 0
    host: str = ""
    generation: int = 0


class Refusal(NamedTuple):
    """A connection that has just been blocked, for the drop log."""

    key: bytes
    website: str
    reason: str


class UrlFilter(FlowFunction):
    """See the module. ``flows`` has the blocked ones. The packets of senders that are not filtered pass unread.

    Attributes:
        refusals: the newest ones; the agent empties it.
    """

    tables = ("flows", "datagrams", "requests", "blocks")

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        flows_max = self.use_policy(params, {}).integer("flows_max", 1, 1 << 20, FLOWS_MAX)
        self.flows: FlowTable[bool] = FlowTable(flows_max)
        self.requests: FlowTable[list[Any]] = FlowTable(flows_max)
        self.blocks: FlowTable[bytes] = FlowTable(BLOCKS_MAX)
        self.refusals: deque[Refusal] = deque(maxlen=64)

    def use_policy(
        self, params: Mapping[str, object], lists: Mapping[str, Names], versions: Sequence[str] = ()
    ) -> Settings:
        """Block other websites from now on, also on open connections. See ``WebPolicy``."""
        settings = Settings(params, "params", (*sorted(LIVE), "flows_max"))
        self.policy = WebPolicy(settings, lists, versions)
        return settings

    def process(self, packet: Packet, at_us: int) -> bool:
        """Reject blocked flows from the request on."""
        key, has_ports = self.flow_of(packet)
        result = "passed"
        is_filtered = has_ports and self.policy.applies_to(packet.ip_version, key)
        if is_filtered and packet.proto == TCP:
            result = self._inspect(packet, key)
        elif is_filtered and packet.proto == UDP and self.policy.blocks_quic and _is_quic_initial(packet):
            result = "quic_blocked"
        self.counters[result] += 1
        self.reply = None if result in ("passed", "out_of_order") else REJECTION
        return result == "passed"

    def _inspect(self, packet: Packet, key: bytes) -> str:
        """Return the counter of a TCP packet."""
        sequence, flags = packet.get(Field.TCP_SEQ), packet.get(Field.TCP_FLAGS)
        if isinstance(sequence, int) and isinstance(flags, int) and flags & _SYN:
            sequence += 1
            if self.flows.get(key):
                self.flows.put(key, False)
            self.requests.put(key, list(_Stream(Phase.START.value, sequence, sequence)))
        if self.flows.touch(key):
            return "blocked"
        known = _Stream(*entry) if (entry := self.requests.touch(key)) else None
        if known and known.host and known.generation != self.policy.generation:
            known = known._replace(generation=self.policy.generation)
            self.requests.put(key, list(known))
            if self._verdict(packet, key, [(known.host, "")]) != "passed":
                return "blocked"
        if packet.payload == packet.end or (known and known.phase == Phase.ENCRYPTED):
            return "passed"
        data = bytes(packet.data[packet.payload : packet.end])
        if known and known.phase == Phase.OTHER:  # a request can still start a segment, as after STARTTLS
            return self._verdict(packet, key, scan(Phase.START, data).targets)
        if not isinstance(sequence, int):  # a later fragment
            sequence = known.end if known else 0
        stream = known or _Stream(Phase.START.value, sequence, sequence)
        start = stream.end + (sequence - stream.end + 2**31) % 2**32 - 2**31
        repeats = stream.repeats + (stream.wanted < start == stream.gap_end)
        if abs(start - stream.end) > _WINDOW_MAX or repeats >= _REPEATS_MAX:
            stream = _Stream(Phase.START.value, start, start)
        elif start > stream.wanted:
            self.requests.put(key, list(stream._replace(gap_end=stream.gap_end or start, repeats=repeats)))
            return "out_of_order"
        return self._read(packet, key, stream._replace(end=start + len(data)), data[stream.wanted - start :])

    def _read(self, packet: Packet, key: bytes, stream: _Stream, data: bytes) -> str:
        """Follow a stream with the part of a segment that is new."""
        if not data:
            self.requests.put(key, list(stream))
            return "passed"
        names = [key + bytes((number,)) for number in range(-(-stream.kept_bytes // BLOCK_BYTES))]
        kept = b"".join(self.blocks.touch(name) or b"" for name in names)
        found = scan(Phase(stream.phase), kept + data)
        if len(kept) != stream.kept_bytes or len(found.kept) > KEPT_BYTES_MAX:
            self._refuse(Refusal(key, "", UNREADABLE))
            return "unreadable"
        for number, at in enumerate(range(0, len(found.kept), BLOCK_BYTES)):
            self.blocks.touch(key + bytes((number,)))
            self.blocks.put(key + bytes((number,)), found.kept[at : at + BLOCK_BYTES])
        host = shown_name(found.targets[-1][0]) if found.targets else stream.host
        position = found.phase.value, stream.end, stream.end + found.skipped, len(found.kept)
        self.requests.put(key, list(_Stream(*position, host=host, generation=self.policy.generation)))
        return self._verdict(packet, key, found.targets)

    def _verdict(self, packet: Packet, key: bytes, targets: list[Target]) -> str:
        for host, path in targets:
            if blocked := self.policy.verdict(packet.ip_version, key, host, path):
                self._refuse(Refusal(key, shown_name(host), blocked.reason))
                return "blocked"
        return "passed"

    def _refuse(self, refusal: Refusal) -> None:
        self.flows.put(refusal.key, True)
        self.refusals.append(refusal)


def _is_quic_initial(packet: Packet) -> bool:
    """Whether a datagram can open a QUIC connection. Browsers then use TCP.

    On other ports than that of HTTPS only known versions count: the first bits alone also match other protocols.
    """
    start = bytes(packet.data[packet.payload : packet.payload + 5])
    is_long = not packet.is_later_fragment and packet.end - packet.payload >= _QUIC_INITIAL_BYTES
    if not is_long or not start[0] & 0x80:
        return False
    is_to_https = packet.get(Field.DST_PORT) == _QUIC_PORT
    return start[1:].startswith(_QUIC_VERSIONS) or (is_to_https and start[0] >= _QUIC_LONG_HEADER)
