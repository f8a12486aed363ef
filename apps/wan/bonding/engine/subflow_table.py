"""The MPTCP connections that cross a gateway, associated by the tokens in their handshakes."""

from collections import OrderedDict
from dataclasses import dataclass, field
from typing import Final

from apps.wan.bonding.engine.subflow_packets import Flow, SubflowPacket

MAX_SUBFLOWS: Final = 8192
MAX_SIBLINGS: Final = 16
IDLE_S: Final = 3600.0
# A closing subflow keeps its route for its last packets.
CLOSING_S: Final = 10.0


@dataclass(slots=True, eq=False)
class Connection:
    """The subflows of one connection over one site pair, in the order in which they opened."""

    pair: int
    tokens: tuple[bytes, ...]
    subflows: list["Subflow"] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class Subflow:
    """A subflow in the direction in which the gateway sends it.

    Args:
        subnet: index of the virtual subnet of its address at the branch.
        detour: index of the virtual subnet whose route it takes instead.
    """

    flow: Flow
    connection: Connection
    subnet: int
    dscp: int
    is_backup: bool
    seen_s: float
    is_closing: bool = False
    detour: int | None = None


class SubflowTable:
    """Holds up to ``MAX_SUBFLOWS``, and evicts the least recently seen.

    ``rerouted`` collects the flows whose detour began, changed or ended, until the caller clears it.
    """

    def __init__(self) -> None:
        self.subflows: OrderedDict[Flow, Subflow] = OrderedDict()
        self.rerouted: set[Flow] = set()
        self._by_token: dict[tuple[int, bytes], Connection] = {}

    def take(
        self, packet: SubflowPacket, pair: int, subnet: int, now_s: float, *, is_outgoing: bool
    ) -> Connection | None:
        """Take a packet; return its connection if the routes of its subflows need planning."""
        flow = packet.flow if is_outgoing else packet.flow.reversed()
        known = self.subflows.get(flow)
        if known and packet.tokens and (known.is_closing or packet.tokens[0] not in known.connection.tokens):
            self.remove(known)  # its ports are being reused
            known = None
        if known is None:
            return self._add(packet, flow, pair, subnet, now_s) if packet.tokens else None
        known.seen_s = now_s
        self.subflows.move_to_end(flow)
        if packet.is_closing:
            known.is_closing = True
            if known.detour is None:
                self.remove(known)
        elif is_outgoing and packet.dscp != known.dscp and not known.is_closing:
            known.dscp = packet.dscp
            return known.connection
        return None

    def _add(
        self, packet: SubflowPacket, flow: Flow, pair: int, subnet: int, now_s: float
    ) -> Connection | None:
        connection = self._by_token.get((pair, packet.tokens[-1])) or Connection(pair, packet.tokens)
        if len(connection.subflows) >= MAX_SIBLINGS:
            return None
        self._by_token.update({(pair, token): connection for token in connection.tokens})
        self.subflows[flow] = Subflow(flow, connection, subnet, packet.dscp, packet.is_backup, now_s)
        connection.subflows.append(self.subflows[flow])
        if len(self.subflows) > MAX_SUBFLOWS:
            self.remove(next(iter(self.subflows.values())))
        return connection if len(connection.subflows) > 1 else None

    def reroute(self, subflow: Subflow, detour: int | None) -> None:
        """Set the detour of a subflow."""
        if subflow.detour != detour:
            subflow.detour = detour
            self.rerouted.add(subflow.flow)

    def remove(self, subflow: Subflow) -> None:
        """Forget a subflow, and its connection if it was the last."""
        self.reroute(subflow, None)
        del self.subflows[subflow.flow]
        connection = subflow.connection
        connection.subflows.remove(subflow)
        if not connection.subflows:
            for token in connection.tokens:
                self._by_token.pop((connection.pair, token), None)

    def expire(self, now_s: float) -> None:
        """Forget closed and idle subflows. Complexity: O(subflows)."""
        for subflow in list(self.subflows.values()):
            if now_s - subflow.seen_s > (CLOSING_S if subflow.is_closing else IDLE_S):
                self.remove(subflow)
