"""What a flow is, checked field by field."""

import contextlib
import socket
from collections.abc import Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address
from typing import Any, Literal

from nfvportal.common.checks import choice_of, list_of, number_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError

IPPROTO_MPTCP = 262
# Named, so that figures compare between machines whose default is another one.
CONGESTION_CONTROL = b"cubic"
MAX_FLOWS = 64
MAX_ENDPOINTS = 2  # the kernel's default limit of additional subflows
KINDS = ("bulk", "request", "voice")
PROTOCOLS = ("mptcp", "tcp", "udp")
DEFAULT_MESSAGE_BYTES = {"bulk": 65_536, "request": 1_000, "voice": 172}
MAX_MESSAGE_BYTES = {"bulk": 1_000_000, "request": 1_000_000, "voice": 65_507}  # UDP carries no more
DEFAULT_INTERVAL_MS = {"bulk": 0.0, "request": 100.0, "voice": 20.0}


@dataclass(frozen=True, slots=True)
class Flow:
    """One flow, seen from one end.

    Args:
        part: ``sender`` connects to ``address:port``, ``receiver`` listens there.
        local_address: where a sender sends from; ``None`` lets the kernel choose.
        rate_bps: payload rate of bulk; ``None`` is as fast as the network takes it.
        message_bytes: size of a write, a request or a datagram.
        interval_ms: time between requests or datagrams; of bulk without a rate, between writes.
    """

    name: str
    kind: Literal["bulk", "request", "voice"]
    part: Literal["sender", "receiver"]
    protocol: Literal["mptcp", "tcp", "udp"]
    address: str
    port: int
    local_address: str | None
    rate_bps: int | None
    message_bytes: int
    interval_ms: float

    @property
    def connection(self) -> "Flow":
        """The flow without its pace: flows that are equal in this can follow each other on one connection."""
        size_bytes = 0 if self.kind == "bulk" else self.message_bytes
        return replace(self, rate_bps=None, interval_ms=0.0, message_bytes=size_bytes)

    def open_socket(self) -> socket.socket:
        """Return a new socket of the flow's protocol."""
        if self.protocol == "udp":
            return socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        number = IPPROTO_MPTCP if self.protocol == "mptcp" else socket.IPPROTO_TCP
        sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM, number)
        # A kernel without it, or that does not allow it here, has a default that will do.
        with contextlib.suppress(OSError):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, CONGESTION_CONTROL)
        return sock


def parse_flows(spec: Mapping[str, Any]) -> tuple[Flow, ...]:
    """Return the flows of a spec ``{"flows": [...]}``.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    items = list_of("flows", spec.get("flows"), 0, MAX_FLOWS, "flows")
    flows = tuple(_flow(item, f"flows[{at}]") for at, item in enumerate(items))
    if len({(flow.name, flow.part) for flow in flows}) != len(flows):
        raise InvalidInputError("flows", "must have different names")
    return flows


def parse_endpoints(spec: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return interface and address of each item of ``"endpoints"``: where a sender opens further subflows from.

    Raises:
        InvalidInputError: naming the field and its limit.
    """
    found = []
    for at, value in enumerate(
        list_of("endpoints", spec.get("endpoints", []), 0, MAX_ENDPOINTS, "endpoints")
    ):
        item = object_of(f"endpoints[{at}]", value)
        interface = text_of(f"endpoints[{at}].interface", item.get("interface"), 15, 1)
        found.append((interface, _address(item.get("address"), f"endpoints[{at}].address")))
    return found


def _flow(value: object, field: str) -> Flow:
    item = object_of(field, value)
    kind = choice_of(f"{field}.kind", item.get("kind"), KINDS)
    protocol = choice_of(f"{field}.protocol", item.get("protocol"), PROTOCOLS)
    if (kind == "voice") != (protocol == "udp"):
        raise InvalidInputError(f"{field}.protocol", "must be udp for voice, and mptcp or tcp for the others")
    name = item.get("name")
    if not isinstance(name, str) or not 1 <= len(name) <= 64 or not name.replace("-", "").isalnum():
        raise InvalidInputError(f"{field}.name", "must be 1 to 64 letters, digits and -")
    return Flow(
        name=name,
        kind=kind,  # type: ignore[arg-type]  # checked above
        part=choice_of(f"{field}.part", item.get("part"), ("sender", "receiver")),  # type: ignore[arg-type]
        protocol=protocol,  # type: ignore[arg-type]
        address=_address(item.get("address"), f"{field}.address"),
        port=whole_of(f"{field}.port", item.get("port"), 1, 65_535),
        local_address=None
        if (local := item.get("local_address")) is None
        else _address(local, f"{field}.local_address"),
        rate_bps=None
        if item.get("rate_bps") is None
        else whole_of(f"{field}.rate_bps", item["rate_bps"], 1_000, 10**12),
        message_bytes=whole_of(
            f"{field}.message_bytes",
            item.get("message_bytes", DEFAULT_MESSAGE_BYTES[kind]),
            20,
            MAX_MESSAGE_BYTES[kind],
        ),
        interval_ms=number_of(
            f"{field}.interval_ms", item.get("interval_ms", DEFAULT_INTERVAL_MS[kind]), 0, 60_000
        ),
    )


def _address(value: object, field: str) -> str:
    try:
        return str(IPv4Address(str(value)))
    except ValueError as error:
        raise InvalidInputError(field, "must be an IPv4 address") from error
