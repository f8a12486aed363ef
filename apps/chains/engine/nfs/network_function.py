"""What every network function of our own is: a deterministic machine over packets."""

import hashlib
import json
from collections import Counter, OrderedDict, deque
from collections.abc import Mapping
from typing import Any, ClassVar, Final, Protocol, TypeVar

from apps.chains.engine.nfs.alerts import Alert
from apps.chains.engine.packets.packet import Packet
from apps.chains.engine.packets.replies import Reply

State = dict[str, Any]
Entry = TypeVar("Entry")

FLOWS_MAX: Final = 65_536
DATAGRAMS_MAX: Final = 1024
ALERTS_MAX: Final = 1024


class NetworkFunction(Protocol):
    """A network function.

    Output and state depend on the parameters, the packets in their order, and each packet's ``at_us`` alone, and of the
    packets only on what the profile in the catalogue declares to read (structure is free to read).

    Attributes:
        counters: for people; not part of the state.
        wait_us: how long whoever runs it waits per packet; 0 for all but the test function ``waiter``.
    """

    counters: Counter[str]
    wait_us: int

    def process(self, packet: Packet, at_us: int) -> bool:
        """Handle one packet, changing it in place; return whether it goes on.

        Args:
            at_us: the classifier's time of the packet, microseconds; never goes back.
        """
        ...

    def state(self) -> State:
        """Return all that the future depends on, as JSON values in an order of its own."""
        ...


def canonical_state(state: Mapping[str, object]) -> bytes:
    """Return the bytes that two states share exactly when they are equal; lists keep their order, keys have none.

    >>> canonical_state({"b": [2, 1], "a": 0})
    b'{"a":0,"b":[2,1]}'
    """
    return json.dumps(state, sort_keys=True, separators=(",", ":")).encode()


def generation_of(settings: object) -> int:
    """Return a positive number that stands for some settings. A flow notes the one under which it was last decided."""
    return int.from_bytes(hashlib.sha256(repr(settings).encode()).digest()[:7]) + 1


def state_digest(state: Mapping[str, object]) -> tuple[bytes, int]:
    """Return SHA-256 and size in bytes of the canonical form: what a device tells of a state."""
    form = canonical_state(state)
    return hashlib.sha256(form).digest(), len(form)


class FlowTable(OrderedDict[bytes, Entry]):
    """Something per flow, bounded: the flow not used for the longest is forgotten, whatever the clock says.

    Args:
        size_max: flows remembered.

    Attributes:
        forgotten_count: flows forgotten for others.
    """

    def __init__(self, size_max: int) -> None:
        super().__init__()
        self.size_max = size_max
        self.forgotten_count = 0

    def touch(self, key: bytes) -> Entry | None:
        """Return a flow's entry, which becomes the newest; ``None`` when it is not known."""
        entry = self.get(key)
        if entry is not None:
            self.move_to_end(key)
        return entry

    def put(self, key: bytes, entry: Entry) -> bytes | None:
        """Add a flow as the newest; return the flow that was forgotten for it."""
        self[key] = entry
        if len(self) > self.size_max:
            self.forgotten_count += 1
            return self.popitem(last=False)[0]
        return None


class BaseFunction:
    """Base class of network functions that report more than a verdict.

    Attributes:
        alerts: the newest ``ALERTS_MAX`` alerts. The agent empties it after each packet, adds the verdict and applies
            the rate limit. It is not part of the state: ``process`` must not read it.
        reply: what ``process`` wants sent to the sender of the packet that it dropped; see ``take_reply``.
    """

    def __init__(self) -> None:
        self.counters: Counter[str] = Counter()
        self.wait_us = 0
        self.alerts: deque[Alert] = deque(maxlen=ALERTS_MAX)
        self.reply: Reply | None = None

    def prepare(self) -> dict[str, object]:
        """Do the slow part of the setup; return JSON values for the instance's entry in the server's status.

        The agent calls it in each new process, before the first packet. ``process`` must also work without it.
        """
        return {}

    def alert(self, signature: str, key: bytes, has_ports: bool, severity: str = "medium") -> None:
        """Raise an alert about the packet that is being processed; it becomes the event ``chains.nf_alert``.

        Args:
            signature: name of what matched; cut to 160 characters.
            key: the packet's flow, see ``Packet.flow_key``. A packet without IP has none, and raises no alert.
            has_ports: whether the ports in the key are known.
        """
        if key:
            self.alerts.append(Alert(signature, key, has_ports, severity))


def take_reply(nf: NetworkFunction) -> Reply | None:
    """Remove and return an NF's reply to the packet that it has just processed."""
    if not isinstance(nf, BaseFunction):
        return None
    reply, nf.reply = nf.reply, None
    return reply


class FlowFunction(BaseFunction):
    """What functions that tell flows apart share: tables that are their state, and ports for every fragment.

    Later fragments carry no ports: they have those of their datagram's first one, if that came before.

    Attributes:
        tables: names of the attributes that are the state.
    """

    tables: ClassVar[tuple[str, ...]] = ("flows", "datagrams")

    def __init__(self) -> None:
        super().__init__()
        self.datagrams: FlowTable[bytes] = FlowTable(DATAGRAMS_MAX)

    def can_continue(self, older: Any) -> bool:
        """Whether the tables of an NF of the same type, but with other parameters, are valid for this one."""
        return True

    def flow_of(self, packet: Packet) -> tuple[bytes, bool]:
        """Return the flow key, and whether its ports are known, see ``Packet.flow_key``."""
        key, has_ports = packet.flow_key(), packet.has_ports
        if packet.datagram < 0:
            return key, has_ports
        datagram = packet.datagram.to_bytes(4, "big") + key[:-5] + key[-1:]
        if has_ports:
            self.datagrams.put(datagram, key[-5:-1])
        elif packet.is_later_fragment and (ports := self.datagrams.get(datagram)):
            return key[:-5] + ports + key[-1:], True
        return key, has_ports

    def state(self) -> State:
        """Return the tables, each with what was used last at the end."""
        return {
            name: [
                [key.hex(), entry.hex() if isinstance(entry, bytes) else entry]
                for key, entry in getattr(self, name).items()
            ]
            for name in self.tables
        }


def reverse_key(key: bytes) -> bytes:
    """Return the flow key of the other direction, see ``Packet.flow_key``."""
    size = (len(key) - 5) // 2
    ports = 2 * size
    return (
        key[size:ports] + key[:size] + key[ports + 2 : ports + 4] + key[ports : ports + 2] + key[ports + 4 :]
    )
