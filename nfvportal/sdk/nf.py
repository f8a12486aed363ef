"""The interface for network functions (NFs) written in Python. ``nfvportal nf new`` creates a package that uses it.

Everything here also works without an agent, so a unit test creates the NF and a ``Packet`` and calls ``process``.
"""

import json
import re
import time
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from enum import Enum
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any, ClassVar, Final, Literal, NamedTuple

from nfvportal.common.checks import choice_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf_parameters import RELEASES_FLOWS, Schema, checked_params, declares_release, store_names
from nfvportal.sdk.nf_state import State
from nfvportal.sdk.store.contract import KEY_MAX
from nfvportal.sdk.store.view import StoreView

__all__ = [
    "ALL_FIELDS", "FIVE_TUPLE", "InvalidInputError", "Needs", "NetworkFunction", "Packet", "Profile", "Reply",
    "Verdict", "View",
]  # fmt: skip

FIVE_TUPLE: Final = ("ip_src", "ip_dst", "ip_proto", "src_port", "dst_port")
ALL_FIELDS: Final = (
    "eth_dst", "eth_src", "vlan", *FIVE_TUPLE, "ip_ttl", "ip_tos", "ip_id", "flow_label",
    "tcp_seq", "tcp_ack", "tcp_flags", "tcp_window", "length", "payload",
)  # fmt: skip
COUNTERS_MAX: Final = 32
EVENT_BYTES_MAX: Final = 2048
VIEW_KEY_MAX: Final = 256
# Fills an IPv6 packet of 1500 bytes.
REPLY_BYTES_MAX: Final = 1452
_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,39}")


class Verdict(Enum):
    """What ``process`` returns. ``REJECT`` drops the packet and sends its sender a TCP reset or an ICMP error."""

    PASS = "pass"  # noqa: S105 - not a password
    DROP = "drop"
    REJECT = "reject"


@dataclass(frozen=True, slots=True)
class Reply:
    """What ``process`` returns to drop a UDP packet and send this payload back, as if from its destination."""

    payload: bytes

    def __post_init__(self) -> None:
        if not isinstance(self.payload, bytes) or len(self.payload) > REPLY_BYTES_MAX:
            raise ValueError(f"a reply's payload must be a bytes object of at most {REPLY_BYTES_MAX} bytes")


@dataclass(frozen=True, kw_only=True)
class Profile:
    """What an NF does. The planner uses it to run NFs in parallel, and the agent enforces it.

    Args:
        reads, writes: names from ``ALL_FIELDS``.
        drops: whether it may return ``Verdict.DROP``.
        replies: whether it may return ``Verdict.REJECT`` or a ``Reply``. It implies ``drops``.
        state: whether earlier packets matter: not at all, those of the same connection, or those of any.
        flags: such as ``both_ways`` (it also gets return traffic) or ``len_change`` (it resizes payloads).
    """

    reads: Collection[str] = ()
    writes: Collection[str] = ()
    drops: bool = False
    replies: bool = False
    state: Literal["none", "flow", "shared"] = "none"
    flags: Collection[str] = ()


@dataclass(frozen=True, kw_only=True)
class Needs:
    """What an NF needs of its server. One that declares this runs confined, and gets nothing else.

    Args:
        memory_mb: the most that it may allocate, in MiB.
        reads: absolute paths of files and folders, other than its package and the system's libraries.
        network: whether it opens TCP or UDP connections itself. Views and stores do not need this.
    """

    memory_mb: int = 512
    reads: Collection[str] = ()
    network: bool = False


@dataclass(kw_only=True, slots=True)
class Packet:
    """An IPv4 or IPv6 packet. Assign to a field to change it; lengths and checksums follow.

    A field that the packet does not have is ``None``. The defaults are for unit tests.
    """

    eth_dst: int = 0
    eth_src: int = 0
    vlan: int | None = None
    ip_src: IPv4Address | IPv6Address = IPv4Address("192.0.2.1")  # noqa: RUF009 - immutable
    ip_dst: IPv4Address | IPv6Address = IPv4Address("198.51.100.1")  # noqa: RUF009
    ip_proto: int = 6
    ip_ttl: int = 64
    ip_tos: int = 0
    ip_id: int | None = 0
    flow_label: int | None = None
    src_port: int | None = 40000
    dst_port: int | None = 80
    tcp_seq: int | None = 0
    tcp_ack: int | None = 0
    tcp_flags: int | None = 0x10
    tcp_window: int | None = 65535
    payload: bytes = b""
    # Read-only:
    length: int = 40
    time_us: int = 0
    tcp_options: bytes = b""
    frame: bytes = b""

    def __post_init__(self) -> None:
        self.ip_src, self.ip_dst = ip_address(self.ip_src), ip_address(self.ip_dst)

    @property
    def ip_version(self) -> int:
        """4 or 6."""
        return self.ip_src.version

    @property
    def flow_key(self) -> bytes:
        """Identifies the flow in this direction. Reads ``FIVE_TUPLE``."""
        ports = (self.src_port or 0).to_bytes(2) + (self.dst_port or 0).to_bytes(2)
        return self.ip_src.packed + self.ip_dst.packed + ports + bytes([self.ip_proto])

    @property
    def connection_key(self) -> bytes:
        """Is the same for both directions of a connection. Reads ``FIVE_TUPLE``."""
        key = self.flow_key
        size = (len(key) - 5) // 2
        return min(key, key[size:-5] + key[:size] + key[-3:-1] + key[-5:-3] + key[-1:])


class ViewResult(NamedTuple):
    """A query's last output, when the portal last confirmed it, and why the newest attempt failed."""

    value: Mapping[str, Any] | None = None
    at_s: float | None = None
    error: str = ""


class ViewSource:
    """Where views get their results. This one has a fixed output per query name, for tests."""

    def __init__(self, outputs: Mapping[str, Mapping[str, Any]]) -> None:
        self._outputs = outputs

    def subscribe(self, key: str) -> None:
        """Start to fetch a view. ``key`` is the JSON of ``[query, arguments]``."""

    def result(self, key: str) -> ViewResult:
        """Return what is known now."""
        output = self._outputs.get(json.loads(key)[0])
        return ViewResult() if output is None else ViewResult(output, time.time())

    def open_store(self, name: str, prefix: str) -> StoreView:
        """Return a view of a store. Here, the output with the store's name holds its keys and values."""
        return StoreView(prefix, self._outputs.get(name, {}))


class View:
    """A local copy of a query's output. Reading it never waits, and it keeps its value while the portal is down."""

    def __init__(self, source: ViewSource, key: str) -> None:
        self._source, self._key = source, key
        source.subscribe(key)

    @property
    def value(self) -> Mapping[str, Any] | None:
        """The last output; ``None`` until the first arrives. It is the same object until the output changes."""
        return self._source.result(self._key).value

    @property
    def age_s(self) -> float:
        """Seconds since the portal last confirmed the value; infinite without one."""
        at_s = self._source.result(self._key).at_s
        return float("inf") if at_s is None else max(0.0, time.time() - at_s)

    @property
    def error(self) -> str:
        """Why the portal could not run the query, for example because its app is disabled; usually empty."""
        return self._source.result(self._key).error


class RaisedAlert(NamedTuple):
    """The arguments of a call to ``NetworkFunction.alert``."""

    signature: str
    severity: str
    rule_id: str


class NetworkFunction:
    """Base class of NFs. Set the class attributes, implement ``process``, and use ``setup`` instead of ``__init__``.

    Attributes:
        title: shown in the editor, with the first paragraph of the class's docstring.
        needs: without them, it runs unconfined, as root.
        parameters: JSON Schema of ``params``.
        queries: names of the queries that ``view`` may use.
        service_us: estimated time per packet, for the first plan.
        state: survives a restart of the NF's process. Other attributes do not.
        counters, alerts, events: what the NF reported, for unit tests. An agent empties them after each packet.
        is_flow_released: whether ``release_flow`` took effect. An agent resets it after each packet.

    Args:
        views: in unit tests, query name -> its output, and store name -> its keys and values.
    """

    title: ClassVar[str] = ""
    profile: ClassVar[Profile]
    needs: ClassVar[Needs | None] = None
    parameters: ClassVar[Schema] = {}
    queries: ClassVar[Collection[str]] = ()
    service_us: ClassVar[float] = 20.0

    def __init__(
        self,
        params: Mapping[str, Any] | None = None,
        *,
        views: ViewSource | Mapping[str, Mapping[str, Any]] | None = None,
        state: State | None = None,
    ) -> None:
        self.params = checked_params(self.parameters, params or {})
        self.state = state or State()
        self.counters: Counter[str] = Counter()
        self.alerts: list[RaisedAlert] = []
        self.events: list[tuple[str, dict[str, Any]]] = []
        self.is_flow_released = False
        self.__views = views if isinstance(views, ViewSource) else ViewSource({} if views is None else views)
        self.__counter_names: set[str] = set()
        self.__is_set_up = False
        self.setup()
        self.__is_set_up = True

    def setup(self) -> None:
        """Prepare for packets; runs again after each restart. Raise ``InvalidInputError`` to reject the parameters."""

    def process(self, packet: Packet) -> Verdict | Reply:
        """Handle one packet, without blocking. ``packet`` is valid only during the call."""
        raise NotImplementedError

    def count(self, name: str, amount: int = 1) -> None:
        """Add to a counter on the chain's *Counters* tab."""
        if name not in self.__counter_names:
            if len(self.__counter_names) >= COUNTERS_MAX:
                raise ValueError(f"an NF has at most {COUNTERS_MAX} counters")
            self.__counter_names.add(_name_of("counter", name))
        if not isinstance(amount, int) or amount < 0:
            raise ValueError("a counter's amount must be a whole number, 0 or more")
        self.counters[name] = self.counters.get(name, 0) + amount

    def alert(self, signature: str, severity: str = "medium", rule_id: str = "") -> None:
        """Raise an alert about the current packet's flow; ``severity`` is ``low``, ``medium`` or ``high``.

        ``critical`` means ``high``.
        """
        if choice_of("severity", severity, ("low", "medium", "high", "critical")) == "critical":
            severity = "high"
        self.alerts.append(RaisedAlert(_printable(signature), severity, _printable(rule_id)))

    def emit(self, name: str, /, **data: Any) -> None:
        """Report an event with JSON values, for the event log and automation rules."""
        text = json.dumps(data, allow_nan=False, ensure_ascii=False)
        if len(text.encode()) > EVENT_BYTES_MAX or "\\u0000" in text:
            raise ValueError(f"an event has at most {EVENT_BYTES_MAX} bytes of JSON, without NUL")
        self.events.append((_name_of("event", name), json.loads(text)))

    def release_flow(self) -> None:
        """Declare that this NF would pass the rest of the current packet's connection unchanged, and need not see it.

        It takes effect only if this packet passes, and the parameter ``releases_flows`` is true. The NF may still get
        packets of the connection.
        """
        if not declares_release(self.parameters):
            raise ValueError(
                f"release_flow needs the boolean parameter {RELEASES_FLOWS}, with the default false"
            )
        self.is_flow_released = self.params.get(RELEASES_FLOWS) is True

    def view(self, query: str, /, **arguments: Any) -> View:
        """Return a view of another app's query. One made in ``process`` ends after a minute without use."""
        if query not in self.queries:
            raise ValueError(f"{query} is not listed in {type(self).__name__}.queries")
        key = json.dumps([query, arguments], sort_keys=True, default=str)
        return View(self.__views, text_of("a view's arguments", key, VIEW_KEY_MAX))

    def open_store(self, parameter: str, prefix: str = "") -> StoreView:
        """Return a view of the keys under a prefix, in the store that a parameter names. Call it in ``setup``."""
        name = store_names(self.parameters, self.params).get(parameter)
        if name is None:
            raise InvalidInputError(f"params.{parameter}", 'must be set, and declared with "format": "store"')
        if self.__is_set_up:
            raise RuntimeError("open_store may wait, so call it in setup")
        return self.__views.open_store(name, text_of("prefix", prefix, KEY_MAX))


def _name_of(kind: str, name: str) -> str:
    if not _NAME.fullmatch(name):
        raise ValueError(
            f"the {kind} name {name!r} must be up to 40 lowercase letters, digits and underscores"
        )
    return name


def _printable(value: object) -> str:
    """Return text that can be stored, also if it quotes a payload."""
    text = str(value)
    return text if text.isprintable() else ascii(text)[1:-1]
