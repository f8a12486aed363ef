"""Types of network functions that come with the product, each with its action profile and where that is from.

Service times are starting values for planning, to be replaced by calibration; ``provenance`` speaks of the profile.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from apps.chains.engine.chain import ServiceTime
from apps.chains.engine.fields import FIVE_TUPLE, Field
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope


@dataclass(frozen=True, slots=True)
class NfType:
    """A type of network function.

    Args:
        slug: unique, e.g. ``load_balancer``.
        title, description: for operators.
        profile: what it does to packets and to its state.
        service: default service time.
        provenance: where the profile is from.
        implementation: which code runs it; empty: can be planned, but not run.
        parameters: JSON Schema of ``params``; empty where the implementation validates them itself.
        attachment: ``passive``, ``inline`` or ``two_sided`` for the program of a manifest, else empty.
    """

    slug: str
    title: str
    description: str
    profile: ActionProfile
    service: ServiceTime
    provenance: str
    implementation: str = ""
    parameters: Mapping[str, Any] = field(default_factory=dict)
    attachment: str = ""


_IPS: Final = frozenset({Field.IP_SRC, Field.IP_DST})
_PORTS: Final = frozenset({Field.SRC_PORT, Field.DST_PORT})
_RATE: Final = frozenset({Field.RATE})
_PAYLOAD: Final = frozenset({Field.PAYLOAD})
# Later fragments have no ports: the identification leads to those of their first one.
_FLOW: Final = FIVE_TUPLE | {Field.IP_ID}
_CONNECTION: Final = _FLOW | {Field.TCP_FLAGS}
_INSPECTED: Final = _CONNECTION | {Field.TCP_SEQ} | _PAYLOAD
_NFP: Final = "Action profile table of NFP (SIGCOMM 2017), plus protocol and TCP flags"
_OURS: Final = "Derived from the built-in implementation; checked at run time"
_DESIGN: Final = "Conservative estimate for this class of device"

_BOTH: Final = frozenset({Flag.BOTH_WAYS})

_FIREWALL: Final = ActionProfile(
    reads=_CONNECTION, drops=True, drop_reads=_CONNECTION, flags=_BOTH, state=StateScope.FLOW
)
_IDS: Final = ActionProfile(reads=_INSPECTED, flags=_BOTH, state=StateScope.FLOW)
_GATEWAY: Final = ActionProfile(reads=_IPS)

_TYPES: Final = (
    NfType(
        "firewall",
        "Firewall",
        "Stateful firewall: allows or denies packets by address, protocol, port and connection state.",
        _FIREWALL,
        ServiceTime(20.0, 0.5),
        _NFP,
        "firewall",
    ),
    NfType(
        "monitor",
        "Flow monitor",
        "Counts packets and bytes per flow, and exports them as IPFIX.",
        ActionProfile(reads=_CONNECTION | {Field.LENGTH}, state=StateScope.FLOW),
        ServiceTime(15.0, 0.3),
        _NFP,
        "monitor",
    ),
    NfType(
        "ids",
        "Intrusion detection (passive)",
        "Searches payloads for literal signatures and reports matches as alerts. It never drops.",
        _IDS,
        ServiceTime(60.0, 1.0),
        _NFP,
        "ids",
    ),
    NfType(
        "ips",
        "Intrusion prevention",
        "Searches payloads for literal signatures; drops the matching packet and the rest of its flow.",
        ActionProfile(
            reads=_INSPECTED, drops=True, drop_reads=_INSPECTED, flags=_BOTH, state=StateScope.FLOW
        ),
        ServiceTime(65.0, 1.0),
        _NFP,
        "ips",
    ),
    NfType(
        "load_balancer",
        "Load balancer",
        "Distributes connections to a virtual address over weighted backends, and can check them.",
        ActionProfile(
            reads=_CONNECTION, writes=_IPS, flags=_BOTH | {Flag.WRITES_CHECKSUM}, state=StateScope.FLOW
        ),
        ServiceTime(20.0, 0.5),
        _NFP,
        "load_balancer",
    ),
    NfType(
        "nat",
        "Network address translation",
        "IPv4 source NAT for TCP, UDP and ICMP: maps an inside prefix to one public address.",
        ActionProfile(
            reads=_CONNECTION,
            writes=_IPS | _PORTS,
            drops=True,
            drop_reads=_CONNECTION,
            flags=_BOTH | {Flag.WRITES_CHECKSUM},
            state=StateScope.SHARED,
            shared_state="nat-pool",
        ),
        ServiceTime(25.0, 0.5),
        f"{_NFP}; drops fragments whose first fragment is missing",
        "nat",
    ),
    NfType(
        "vpn",
        "VPN (insecure, for tests)",
        "Unfit for protecting real traffic: it scrambles payloads with a custom, unreviewed cipher and adds a header. "
        "Not IPsec-compatible; no NF type decrypts. Outside the lab, it can be planned but not deployed.",
        ActionProfile(
            reads=_IPS | _PAYLOAD | {Field.IP_ID},
            writes=_PAYLOAD,
            adds_header=True,
            flags=frozenset({Flag.LEN_CHANGE, Flag.WRITES_CHECKSUM}),
            state=StateScope.SHARED,
        ),
        ServiceTime(80.0, 0.5),
        f"{_NFP}; the nonce also uses the IP identification",
        "vpn",
    ),
    NfType(
        "url_filter",
        "URL filter",
        "Blocks listed domains and paths, by HTTP request or TLS server name (SNI).",
        ActionProfile(reads=_INSPECTED, drops=True, drop_reads=_INSPECTED, state=StateScope.FLOW),
        ServiceTime(30.0, 1.0),
        _OURS,
        "url_filter",
    ),
    NfType(
        "rate_limiter",
        "Rate limiter",
        "Token-bucket policer: drops packets above a bit rate.",
        ActionProfile(reads=_RATE, drops=True, drop_reads=_RATE, state=StateScope.SHARED),
        ServiceTime(10.0, 0.2),
        _OURS,
        "rate_limiter",
    ),
    NfType(
        "header_enrichment",
        "Header enrichment (DSCP)",
        "Sets the DSCP value of packets that match a rule.",
        ActionProfile(
            reads=_FLOW | {Field.IP_TOS},
            writes=frozenset({Field.IP_TOS}),
            flags=frozenset({Flag.WRITES_CHECKSUM}),
            state=StateScope.FLOW,
        ),
        ServiceTime(12.0, 0.3),
        _OURS,
        "header_enrichment",
    ),
    NfType(
        "dpi",
        "Deep packet inspection",
        "Reports payload signatures, with the same implementation as the passive IDS.",
        _IDS,
        ServiceTime(50.0, 1.0),
        _OURS,
        "dpi",
    ),
    NfType(
        "waiter",
        "Delay (for tests)",
        "Delays each packet without reading it, to simulate a remote lookup.",
        ActionProfile(),
        ServiceTime(1000.0, 0.0, is_waiting=True),
        _OURS,
        "waiter",
    ),
    NfType(
        "nftables",
        "nftables firewall (third-party)",
        "Runs your stateless nftables rule set in the server's kernel. Requires nft on the server.",
        ActionProfile(
            reads=frozenset(Field), drops=True, drop_reads=frozenset(Field), state=StateScope.SHARED
        ),
        ServiceTime(5.0, 0.5),
        "Enforced: the server rejects rules that do more. Includes the payload because nft checks the packet length",
        "nftables",
    ),
    NfType(
        "ngrep",
        "Payload search with ngrep (third-party)",
        "Counts payloads that match a regular expression; never drops. Requires ngrep on the server.",
        ActionProfile(reads=_CONNECTION | _PAYLOAD, state=StateScope.SHARED),
        ServiceTime(26.0, 0.5),
        "Passive capture, which cannot modify packets",
        "ngrep",
    ),
    NfType(
        "media_gateway",
        "Media gateway",
        "Relays media streams by address.",
        _GATEWAY,
        ServiceTime(20.0, 0.5),
        _NFP,
    ),
    NfType("gateway", "Gateway", "Forwards packets by address.", _GATEWAY, ServiceTime(10.0, 0.3), _NFP),
    NfType(
        "cache",
        "Cache",
        "Serves requests from stored responses.",
        ActionProfile(
            reads=frozenset({Field.IP_DST, Field.DST_PORT}) | _PAYLOAD,
            flags=frozenset({Flag.TERMINATES, Flag.GENERATES}),
            state=StateScope.SHARED,
        ),
        ServiceTime(40.0, 1.0),
        f"{_NFP}; never parallel, because it generates responses",
    ),
    NfType(
        "proxy",
        "Proxy",
        "Terminates connections and opens new ones.",
        ActionProfile(
            reads=_IPS | _PAYLOAD,
            writes=_IPS,
            flags=frozenset({Flag.TERMINATES, Flag.GENERATES, Flag.WRITES_CHECKSUM}),
            state=StateScope.FLOW,
        ),
        ServiceTime(70.0, 1.0),
        _NFP,
    ),
    NfType(
        "compression",
        "Compression (WAN optimiser)",
        "Compresses payload streams.",
        ActionProfile(
            reads=_PAYLOAD,
            writes=_PAYLOAD,
            flags=frozenset({Flag.BUFFERS, Flag.LEN_CHANGE, Flag.WRITES_CHECKSUM}),
            state=StateScope.FLOW,
        ),
        ServiceTime(90.0, 1.0),
        _NFP,
    ),
    NfType(
        "tcp_optimiser",
        "TCP optimiser",
        "Splits TCP connections, acknowledges early and retransmits.",
        ActionProfile(
            reads=_INSPECTED | {Field.TCP_ACK, Field.TCP_WINDOW},
            writes=frozenset({Field.TCP_SEQ, Field.TCP_ACK, Field.TCP_WINDOW}),
            flags=frozenset({Flag.TERMINATES, Flag.GENERATES, Flag.WRITES_CHECKSUM}),
            state=StateScope.FLOW,
        ),
        ServiceTime(30.0, 1.0),
        _DESIGN,
    ),
    NfType(
        "shaper",
        "Traffic shaper",
        "Queues packets to enforce a rate; drops when the queue is full.",
        ActionProfile(drops=True, drop_reads=_RATE, flags=frozenset({Flag.DELAYS}), state=StateScope.SHARED),
        ServiceTime(10.0, 1.0, is_waiting=True),
        _DESIGN,
    ),
    NfType(
        "rate_ids",
        "Rate-sensitive intrusion detection",
        "Detects scans and floods from packet arrival rates.",
        ActionProfile(reads=_CONNECTION, flags=frozenset({Flag.TIME_DEPENDENT}), state=StateScope.FLOW),
        ServiceTime(30.0, 1.0),
        _DESIGN,
    ),
)

CATALOGUE: Final[dict[str, NfType]] = {entry.slug: entry for entry in _TYPES}


@dataclass(frozen=True, slots=True)
class Hazard:
    """Why an implementation must not be relied on: a short label that follows "is", and the reason."""

    label: str
    reason: str


# Implementations that do nothing for real traffic.
FOR_TESTS: Final = frozenset({"vpn", "waiter"})
# Outside the lab, these are models.
LAB_ONLY: Final = frozenset({"vpn"})
# By implementation, not by type: users can edit a type's texts, and give its implementation to a custom type.
HAZARDS: Final = {
    "vpn": Hazard(
        "unfit for protecting real traffic",
        "it uses a custom, unreviewed cipher. Use WireGuard or IPsec instead",
    )
}
