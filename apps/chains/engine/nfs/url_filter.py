"""URL filter: drops the connections that ask for blocked hosts and paths, by HTTP request or TLS server name.

It cannot hold packets. A server acts only on a complete request, so the start of one passes, and the packet that names
a blocked target is dropped with all later ones. Data beyond a gap is dropped until the client has filled the gap.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from apps.chains.engine.fields import Field
from apps.chains.engine.nfs.flow_match import read_match
from apps.chains.engine.nfs.network_function import FlowFunction, FlowTable
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.nfs.web_requests import Phase, Target, host_name, normal_path, scan
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.protocols import TCP, UDP
from nfvportal.common.inputs.domain_names import ascii_name

BLOCKED_MAX: Final = 65_536
FLOWS_MAX: Final = 16_384
SOURCES_MAX: Final = 256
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
    """

    phase: int
    end: int
    wanted: int
    kept_bytes: int = 0
    gap_end: int = 0
    repeats: int = 0


class UrlFilter(FlowFunction):
    """See the module. ``flows`` has the blocked ones. With ``sources``, the packets of other senders pass unread."""

    tables = ("flows", "datagrams", "streams", "blocks")

    def __init__(self, params: Mapping[str, object]) -> None:
        super().__init__()
        settings = Settings(params, "params", ("blocked", "blocks_quic", "flows_max", "sources"))
        self._hosts: set[str] = set()
        self._paths: dict[str, list[str]] = {}
        for item in settings.items("blocked", BLOCKED_MAX):
            if not isinstance(item, str) or not 1 <= len(item) <= 512 or item.startswith("/"):
                settings.refuse("blocked", "must hold hosts such as example.com, or example.com/path")
            self._block(item)
        self._blocks_quic = settings.flag("blocks_quic", False)
        self._sources = [
            read_match(Settings({"src": each}, "params.sources", ("src",)))
            for each in settings.items("sources", SOURCES_MAX)
        ]
        self.flows: FlowTable[bool] = FlowTable(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))
        self.streams: FlowTable[list[int]] = FlowTable(self.flows.size_max)
        self.blocks: FlowTable[bytes] = FlowTable(BLOCKS_MAX)

    def _block(self, item: str) -> None:
        scheme, _, rest = item.strip().partition("://")
        host, _, path = (rest if scheme.lower() in ("http", "https") else item.strip()).partition("/")
        host = host.removeprefix("*").removeprefix(".")
        try:
            name = host_name(ascii_name(host))
        except UnicodeError:  # it matches no valid name either
            name = host.lower()
        if path:
            self._paths.setdefault(name, []).append(normal_path(path.encode(errors="replace")))
        else:
            self._hosts.add(name)

    def process(self, packet: Packet, at_us: int) -> bool:
        """Drop blocked flows from the request on."""
        key, has_ports = self.flow_of(packet)
        result = "passed"
        is_filtered = has_ports and (
            not self._sources or any(each.has_ends(packet.ip_version, key) for each in self._sources)
        )
        if is_filtered and packet.proto == TCP:
            result = self._inspect(packet, key)
        elif is_filtered and packet.proto == UDP and self._blocks_quic and _is_quic_initial(packet):
            result = "quic_blocked"
        self.counters[result] += 1
        return result == "passed"

    def _inspect(self, packet: Packet, key: bytes) -> str:
        """Return the counter of a TCP packet."""
        sequence, flags = packet.get(Field.TCP_SEQ), packet.get(Field.TCP_FLAGS)
        if isinstance(sequence, int) and isinstance(flags, int) and flags & _SYN:
            sequence += 1
            if self.flows.get(key):
                self.flows.put(key, False)
            self.streams.put(key, list(_Stream(Phase.START.value, sequence, sequence)))
        if self.flows.touch(key):
            return "blocked"
        known = self.streams.touch(key)
        if packet.payload == packet.end or (known and known[0] == Phase.ENCRYPTED):
            return "passed"
        data = bytes(packet.data[packet.payload : packet.end])
        if known and known[0] == Phase.OTHER:  # a request can still start a segment, as after STARTTLS
            return self._verdict(key, scan(Phase.START, data).targets)
        if not isinstance(sequence, int):  # a later fragment
            sequence = _Stream(*known).end if known else 0
        stream = _Stream(*known) if known else _Stream(Phase.START.value, sequence, sequence)
        start = stream.end + (sequence - stream.end + 2**31) % 2**32 - 2**31
        repeats = stream.repeats + (stream.wanted < start == stream.gap_end)
        if abs(start - stream.end) > _WINDOW_MAX or repeats >= _REPEATS_MAX:
            stream = _Stream(Phase.START.value, start, start)
        elif start > stream.wanted:
            self.streams.put(key, list(stream._replace(gap_end=stream.gap_end or start, repeats=repeats)))
            return "out_of_order"
        return self._read(key, stream._replace(end=start + len(data)), data[stream.wanted - start :])

    def _read(self, key: bytes, stream: _Stream, data: bytes) -> str:
        """Follow a stream with the part of a segment that is new."""
        if not data:
            self.streams.put(key, list(stream))
            return "passed"
        names = [key + bytes((number,)) for number in range(-(-stream.kept_bytes // BLOCK_BYTES))]
        kept = b"".join(self.blocks.touch(name) or b"" for name in names)
        found = scan(Phase(stream.phase), kept + data)
        if len(kept) != stream.kept_bytes or len(found.kept) > KEPT_BYTES_MAX:
            self.flows.put(key, True)
            return "unreadable"
        for number, at in enumerate(range(0, len(found.kept), BLOCK_BYTES)):
            self.blocks.touch(key + bytes((number,)))
            self.blocks.put(key + bytes((number,)), found.kept[at : at + BLOCK_BYTES])
        after = _Stream(found.phase.value, stream.end, stream.end + found.skipped, len(found.kept))
        self.streams.put(key, list(after))
        return self._verdict(key, found.targets)

    def _verdict(self, key: bytes, targets: list[Target]) -> str:
        if not any(self.is_refused(*target) for target in targets):
            return "passed"
        self.flows.put(key, True)
        return "blocked"

    def is_refused(self, host: str, path: str) -> bool:
        """Whether a host, one above it, or a path on either is blocked."""
        name = host
        while name:
            if name in self._hosts or any(path.startswith(start) for start in self._paths.get(name, ())):
                return True
            name = name.partition(".")[2]
        return False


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
