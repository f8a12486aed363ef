"""Alerts of network functions, and the limit on how many of them are reported."""

import ipaddress
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from apps.chains.engine.nfs.flow_match import ports_of
from apps.chains.engine.nfs.settings import PROTOCOLS

SEVERITIES: Final = ("low", "medium", "high")
SIGNATURE_LENGTH_MAX: Final = 160
SIGNATURES_TRACKED: Final = 1024
# The limits are per NF instance, so a flood in one chain hides nothing in another. With all 64 instances of a server
# at both limits, it still stays below the 50 events per second that the portal accepts from a device.
INSTANCE_BURST, INSTANCE_EVERY_S = 80, 2.0
SEVERE_BURST, SEVERE_EVERY_S = 400, 8.0
SIGNATURE_BURST, SIGNATURE_EVERY_S = 20, 5.0
# A signature is noisy while it has matched more than ``SIGNATURE_BURST`` times; one match is forgotten this often.
FORGET_EVERY_S: Final = 60.0
_PROTOCOL_NAMES: Final = {number: name for name, number in PROTOCOLS.items()}


class Alert(NamedTuple):
    """A signature matched a packet.

    Args:
        key: see ``Packet.flow_key``.
        has_ports: whether its ports are known.
        severity: one of ``SEVERITIES``.
        rule_id: what identifies the rule to its author, such as Suricata's ``sid``.
    """

    signature: str
    key: bytes
    has_ports: bool
    severity: str = "medium"
    rule_id: str = ""


def flow_fields(key: bytes, has_ports: bool = True) -> dict[str, Any]:
    """Return a flow key as JSON values; ports are ``None`` where the packet has none."""
    size = (len(key) - 5) // 2
    src, dst = (str(ipaddress.ip_address(key[at : at + size])) for at in (0, size))
    src_port, dst_port = ports_of(key) if has_ports else (None, None)
    proto = _PROTOCOL_NAMES.get(key[-1], str(key[-1]))
    return {"proto": proto, "src": src, "src_port": src_port, "dst": dst, "dst_port": dst_port}


def subflow_fields(key: bytes) -> dict[str, Any]:
    """Return a flow key as queries and actions take it, with the protocol as a number."""
    return {**flow_fields(key), "proto": key[-1]}


def flow_text(flow: Mapping[str, Any]) -> str:
    """Return the endpoints of ``flow_fields`` for people."""
    return f"{_endpoint(flow['src'], flow['src_port'])} → {_endpoint(flow['dst'], flow['dst_port'])}"


def alert_fields(alert: Alert) -> dict[str, object]:
    """Return an alert as JSON values.

    >>> alert_fields(Alert("marker", bytes((10, 0, 0, 1, 10, 0, 0, 2, 4, 0, 0, 80, 6)), True))["flow"]
    'tcp 10.0.0.1:1024 → 10.0.0.2:80'
    """
    flow = flow_fields(alert.key, alert.has_ports)
    return {
        "signature": alert.signature[:SIGNATURE_LENGTH_MAX],
        "severity": alert.severity,
        "rule_id": alert.rule_id[:SIGNATURE_LENGTH_MAX],
        **flow,
        "flow": f"{flow['proto']} {flow_text(flow)}",
        "subflows": [subflow_fields(alert.key)],
        "tokens": [],
    }


def _endpoint(address: str, port: int | None) -> str:
    if port is None:
        return address
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


@dataclass(slots=True)
class TokenBucket:
    """A token bucket, kept as the time at which it is full again."""

    burst: int
    every_s: float
    full_at_s: float = float("-inf")

    def has_token(self, now_s: float, reserved_ratio: float = 0.0) -> bool:
        """Whether ``take`` is within the limit, and leaves a part of the burst unused."""
        return self.full_at_s - now_s <= (self.burst * (1 - reserved_ratio) - 1) * self.every_s

    def take(self, now_s: float) -> None:
        """Use one token."""
        self.full_at_s = max(self.full_at_s, now_s) + self.every_s


class AlertLimiter:
    """Decides which alerts of one NF instance are reported. Memory is bounded. Complexity: O(1).

    Alerts of high severity have a further limit of their own. Of each limit's burst, noisy signatures leave half to the
    others, and the last quarter is for signatures that have not matched lately.
    """

    def __init__(self) -> None:
        self._ordinary = TokenBucket(INSTANCE_BURST, INSTANCE_EVERY_S)
        self._severe = TokenBucket(SEVERE_BURST, SEVERE_EVERY_S)
        # Per signature: its reports, and its matches.
        self._signatures: OrderedDict[str, tuple[TokenBucket, TokenBucket]] = OrderedDict()

    def admit(self, signature: str, now_s: float, severity: str = "medium") -> bool:
        """Return whether to report an alert, and count it if so. ``now_s`` never goes back."""
        reports, matches = self._signatures[signature] = self._signatures.get(signature) or (
            TokenBucket(SIGNATURE_BURST, SIGNATURE_EVERY_S),
            TokenBucket(SIGNATURE_BURST, FORGET_EVERY_S),
        )
        self._signatures.move_to_end(signature)
        if len(self._signatures) > SIGNATURES_TRACKED:
            self._signatures.popitem(last=False)
        is_new, is_noisy = matches.full_at_s <= now_s, not matches.has_token(now_s)
        if matches.has_token(
            now_s, -1.0
        ):  # up to twice the burst, so that a flood is forgotten in bounded time
            matches.take(now_s)
        reserved_ratio = 0.5 if is_noisy else 0 if is_new else 0.25
        for shared in (self._severe, self._ordinary) if severity == "high" else (self._ordinary,):
            if reports.has_token(now_s) and shared.has_token(now_s, reserved_ratio):
                shared.take(now_s)
                reports.take(now_s)
                return True
        return False
