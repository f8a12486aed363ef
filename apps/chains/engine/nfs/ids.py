"""Signature detection, passive (IDS) and active (IPS): literal patterns in payloads, also across two packets of a flow.

Parameters: ``signatures``: list of ``{name, pattern | pattern_hex, proto, dst_port, severity}``; ``flows_max``.
Per flow and direction the end of the previous payload is kept, as long as the longest pattern less one byte, so a
pattern that is split between packets in order is found. The IPS drops the packet that completes a pattern and all
later ones of the flow in that direction. Each signature that a packet completes raises one alert.
``matchers`` does the search.

Deviation: no reassembly by sequence numbers; a retransmission between the halves hides a split pattern.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from apps.chains.engine.nfs.flow_match import ports_of
from apps.chains.engine.nfs.matchers import Matcher, matcher_for
from apps.chains.engine.nfs.network_function import FlowFunction, FlowTable
from apps.chains.engine.nfs.settings import PortSet, Settings
from apps.chains.engine.nfs.severities import parse_severity
from apps.chains.engine.packets.packet import Packet

SIGNATURES_MAX = 1024
PATTERN_BYTES_MAX = 128
FLOWS_MAX = 16_384


@dataclass(frozen=True, slots=True)
class Signature:
    """One pattern and where it counts."""

    name: str
    pattern: bytes
    proto: int | None
    dst_port: PortSet
    severity: str = "medium"


def read_signatures(params: Settings) -> tuple[Signature, ...]:
    """Return the signatures of the parameters; names are unique."""
    known = ("name", "pattern", "pattern_hex", "proto", "dst_port", "severity")
    found: dict[str, Signature] = {}
    for item in params.objects("signatures", SIGNATURES_MAX, known):
        name = item.text("name", 64)
        if name in found:
            item.refuse("name", "must be unique")
        found[name] = Signature(
            name,
            _read_pattern(item),
            item.protocol("proto"),
            item.ports("dst_port"),
            parse_severity(f"{item.path}.severity", item.values.get("severity", "medium")),
        )
    return tuple(found.values())


def _read_pattern(item: Settings) -> bytes:
    if ("pattern" in item.values) == ("pattern_hex" in item.values):
        item.refuse("pattern", "must be given, or pattern_hex, but not both")
    if "pattern" in item.values:
        pattern = item.text("pattern", PATTERN_BYTES_MAX).encode()
    else:
        try:
            pattern = bytes.fromhex(item.text("pattern_hex", 2 * PATTERN_BYTES_MAX))
        except ValueError:
            item.refuse("pattern_hex", "must be hexadecimal digits, two per byte")
    if not 1 <= len(pattern) <= PATTERN_BYTES_MAX:
        item.refuse("pattern", f"must be 1 to {PATTERN_BYTES_MAX} bytes")
    return pattern


class SignatureDetector(FlowFunction):
    """See the module.

    Args:
        is_blocking: whether it is an IPS.

    Attributes:
        counters: ``packets, alerts, blocked``; also per signature ``alert:<name>``.
    """

    def __init__(self, params: Mapping[str, object], *, is_blocking: bool = False) -> None:
        settings = Settings(params, "params", ("signatures", "flows_max"))
        self.signatures = read_signatures(settings)
        self.is_blocking = is_blocking
        super().__init__()
        self.counters.update({"alert:" + signature.name: 0 for signature in self.signatures})
        # Per flow and direction: whether it is blocked, then the end of its payload so far.
        self.flows: FlowTable[bytes] = FlowTable(settings.integer("flows_max", 1, 1 << 20, FLOWS_MAX))
        self._tail_bytes = max((len(signature.pattern) for signature in self.signatures), default=1) - 1

    @cached_property
    def _matcher(self) -> Matcher:
        """Built on first use: the portal and the forwarder create instances only to validate their parameters."""
        return matcher_for([signature.pattern for signature in self.signatures])

    def prepare(self) -> dict[str, object]:
        """Build the matcher, and return its name."""
        return {"matcher": self._matcher.name}

    def process(self, packet: Packet, at_us: int) -> bool:
        """Search the payload; an IPS drops what it recognises."""
        key, has_ports = self.flow_of(packet)
        if not key:
            return True
        self.counters["packets"] += 1
        known = self.flows.touch(key) or b"\0"
        if known[0]:
            self.counters["blocked"] += 1
            return False
        text = known[1:] + packet.data[packet.payload : packet.end]
        found = self._search(text, len(known) - 1, key, has_ports)
        for index in found:
            self.counters["alerts"] += 1
            self.counters["alert:" + self.signatures[index].name] += 1
            self.alert(self.signatures[index].name, key, has_ports, self.signatures[index].severity)
        is_blocked = self.is_blocking and bool(found)
        self.flows.put(key, bytes((is_blocked,)) + text[len(text) - min(self._tail_bytes, len(text)) :])
        self.counters["blocked"] += is_blocked
        return not is_blocked

    def _search(self, text: bytes, old: int, key: bytes, has_ports: bool) -> list[int]:
        """Return the signatures whose pattern ends behind the first ``old`` bytes."""
        found = self._matcher.find(text, old)
        if not found:
            return found
        port = ports_of(key)[1] if has_ports else None
        return [
            index
            for index in found
            if self.signatures[index].proto in (None, key[-1]) and self.signatures[index].dst_port.has(port)
        ]
