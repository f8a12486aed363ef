"""A hypothetical packet, and what a kernel does with it. Agent and portal exchange these records as JSON."""

from dataclasses import dataclass
from typing import Annotated, Final

from nfvportal.common.checks import flag_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address, choice, items, or_empty, record, whole

PROTOCOLS: Final = ("tcp", "udp", "icmp")
EVENT_KINDS: Final = (
    "accept", "drop", "depends", "mark", "priority", "dnat", "snat", "tproxy", "copy", "route",
)  # fmt: skip
MAX_EVENTS: Final = 200
_U32, _PORT = whole(0, 2**32 - 1), whole(0, 65_535)


def _text(path: str, value: object) -> str:
    return text_of(path, value, 500)


@dataclass(frozen=True, slots=True)
class Packet:
    """The first packet of a connection: a SYN without options, a UDP datagram or an echo request, which has no ports.

    Args:
        interface: where it arrives; empty: derived from the routes.
        sender: the host that has sent it, if a chain has translated its source since.
    """

    source: Annotated[str, address(4, 6)]
    destination: Annotated[str, address(4, 6)]
    protocol: Annotated[str, choice(*PROTOCOLS)]
    source_port: Annotated[int, _PORT] = 0
    destination_port: Annotated[int, _PORT] = 0
    dscp: Annotated[int, whole(0, 63)] = 0
    interface: Annotated[str, _text] = ""
    sender: Annotated[str, or_empty(address(4, 6))] = ""

    def check(self) -> None:
        """Check what the fields say about each other."""
        if (":" in self.source) != (":" in self.destination):
            raise InvalidInputError("destination", "must have the same IP version as the source")

    def reply(self, interface: str = "") -> "Packet":
        """Return the packet with its ends exchanged."""
        ports = self.destination_port, self.source_port
        return Packet(self.destination, self.source, self.protocol, *ports, self.dscp, interface)

    @property
    def version(self) -> int:
        """The IP version."""
        return 6 if ":" in self.source else 4

    @property
    def protocol_number(self) -> int:
        """The number of its transport protocol."""
        return {"tcp": 6, "udp": 17, "icmp": 58 if self.version == 6 else 1}[self.protocol]


@dataclass(frozen=True, slots=True)
class TraceEvent:
    """One thing that happens to a packet.

    Args:
        hook: the netfilter hook, or ``routing``.
        table, chain, handle: the nftables rule; the handle of a chain's policy is 0.
        reason: the rule's comment, or the cause if no rule is involved.
        value: the new mark, priority or address; for ``depends``, what could not be evaluated.
    """

    kind: Annotated[str, choice(*EVENT_KINDS)]
    hook: Annotated[str, _text]
    table: Annotated[str, _text] = ""
    chain: Annotated[str, _text] = ""
    handle: Annotated[int, whole(0, 2**53)] = 0
    reason: Annotated[str, _text] = ""
    value: Annotated[str, _text] = ""


@dataclass(frozen=True, slots=True)
class Trace:
    """A packet's path through the kernel. After a ``depends`` event it follows one of the possible paths.

    Args:
        packet: as it arrives; ``leaving``: after address translation.
        verdict: ``unknown`` comes with ``error``.
        interface, next_hop, route_table: the result of the route lookup, also if the packet is dropped later.
        mark: at the route lookup; ``ct_mark`` and ``priority``: at the end.
        is_to_device: whether it arrives with a destination that is not forwarded, such as the device's own address.
        is_from_device: whether it leaves with one of the device's addresses as its source.
    """

    packet: Annotated[Packet, record(Packet)]
    leaving: Annotated[Packet, record(Packet)]
    verdict: Annotated[str, choice("forwarded", "proxied", "local", "dropped", "unknown")]
    events: Annotated[tuple[TraceEvent, ...], items(record(TraceEvent), 0, MAX_EVENTS)] = ()
    interface: Annotated[str, _text] = ""
    next_hop: Annotated[str, or_empty(address(4, 6))] = ""
    route_table: Annotated[int, _U32] = 0
    mark: Annotated[int, _U32] = 0
    ct_mark: Annotated[int, _U32] = 0
    priority: Annotated[int, _U32] = 0
    is_to_device: Annotated[bool, flag_of] = False
    is_from_device: Annotated[bool, flag_of] = False
    error: Annotated[str, _text] = ""

    def last(self, kind: str) -> TraceEvent | None:
        """Return the last event of a kind."""
        return next((event for event in reversed(self.events) if event.kind == kind), None)
