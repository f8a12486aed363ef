"""The parameters of the built-in NFs as JSON Schemas, from which the manual and the editor's forms are made.

The implementations validate the values. Descriptions are Markdown. Properties are in the order of the form.
These keywords extend the subset of ``nfvportal.sdk.nf_parameters``:

    x-values       the allowed values in the manual's words, where the other keywords do not tell them
    x-unset        what applies without a value, where that is no ``default``
    x-unit         follows the title
    x-item         what one item of a list is called
    x-key          the title of a map's keys; ``x-value``: of its values
    x-advanced     the form folds it away
    x-replaces     the properties whose values the form shows in this one

The formats ``ports``, ``protocol`` and ``bit-rate`` take text or numbers, and have no ``type``.
"""

from typing import Any, Final

from apps.chains.engine.nfs.settings import PROTOCOLS
from nfvportal.common.name_lists import ALLOWED_MAX, LISTS_MAX, TYPED_MAX

Property = dict[str, Any]


def _property(kind: str, title: str, description: str, **keywords: Any) -> Property:
    """Return the schema of one value. A keyword such as ``x_unit`` becomes ``x-unit``."""
    named = {name.replace("x_", "x-"): value for name, value in keywords.items()}
    return ({"type": kind} if kind else {}) | {"title": title, "description": description} | named


def _text(title: str, description: str, **keywords: Any) -> Property:
    return _property("string", title, description, **keywords)


def _whole(title: str, description: str, low: int, high: int, **keywords: Any) -> Property:
    return _property("integer", title, description, minimum=low, maximum=high, **keywords)


def _flag(title: str, description: str, *, default: bool = False, **keywords: Any) -> Property:
    return _property("boolean", title, description, default=default, **keywords)


def _list(title: str, description: str, items: Property, most: int, **keywords: Any) -> Property:
    return _property("array", title, description, items=items, maxItems=most, x_unset="empty", **keywords)


def _object(*required: str, **properties: Property) -> Property:
    return {"type": "object", "required": list(required), "properties": properties}


def _protocol(description: str) -> Property:
    values = f"{', '.join(f'`{name}`' for name in PROTOCOLS)}, or 0 to 255"
    return _property(
        "",
        "Protocol",
        description,
        format="protocol",
        examples=list(PROTOCOLS),
        x_values=values,
        x_unset="any",
    )


def _ports(title: str, description: str) -> Property:
    values = 'a port, a range such as `"8000-8100"`, or a list of up to 64'
    return _property("", title, description, format="ports", x_values=values, x_unset="any")


def _prefix(title: str) -> Property:
    return _text(title, f"{title} address.", x_values="address or prefix", x_unset="any")


def _endpoint(title: str) -> Property:
    return _prefix(title) | {
        "format": "endpoint",
        "x-values": "address, prefix, `network:NAME` or `addresses:NAME`",
    }


def _flows_max(default: int) -> Property:
    description = "Size of the flow table. When it is full, the least recently used flow is evicted."
    return _whole("Flows", description, 1, 1 << 20, default=default, x_advanced=True)


def _both_directions(description: str) -> Property:
    return _flag("Both directions", description, default=True)


NETWORKS: Final = _property(
    "array",
    "Only these networks",
    "Networks of the attachment point, by name. The traffic of others passes. None: all traffic is inspected.",
    items={"type": "string", "format": "network"},
    maxItems=16,
    x_unset="all",
)
_ACTIONS: Final = ["allow", "deny", "reject"]
_CONNECTIONS_MAX: Final = _flows_max(65536) | {
    "title": "Connections",
    "description": "Size of the [connection table](../chains/functions.md#connection-table).",
}

_FIREWALL_RULE: Final = _object(
    "action",
    action=_text(
        "Action",
        "`deny` drops the packet. `reject` also [replies](../chains/functions.md#reply-to-senders) "
        "with a TCP reset or an ICMP error.",
        enum=_ACTIONS,
    ),
    src=_endpoint("Source"),
    dst=_endpoint("Destination"),
    services=_text(
        "Services",
        "[Protocols and destination ports](../chains/functions.md#firewall-rules).",
        format="services",
        x_values="text such as `tcp:80,443 udp:53`",
        x_unset="any",
        x_replaces=["proto", "dst_port"],
    ),
    comment=_text("Comment", "Has no effect.", maxLength=200),
    src_port=_ports("Source ports", "Source port."),
    proto=_protocol("IP protocol, instead of `services`."),
    dst_port=_ports("Destination ports", "Destination port, instead of `services`."),
)
_FIREWALL: Final = _object(
    rules=_list(
        "Rules",
        "The first matching rule applies. Source and destination are addresses, prefixes, `network:NAME` or "
        "`addresses:NAME`. "
        "Services are written like `tcp:80,443 udp:53 icmp ports:NAME`.",
        _FIREWALL_RULE,
        4096,
        x_item="rule",
    ),
    default=_text("If no rule matches", "Non-IP frames always pass.", enum=_ACTIONS, default="deny"),
    is_stateful=_flag("Stateful", "Allow the replies and ICMP errors of allowed flows.", default=True),
    flows_max=_CONNECTIONS_MAX,
)

_MONITOR: Final = _object(
    collector=_text(
        "Collector",
        "Where to [export flows](../chains/functions.md#flow-export), as IPFIX over UDP.",
        examples=["192.0.2.9:4739"],
        x_values="`192.0.2.9:4739` or `[2001:db8::9]:4739`",
    ),
    both_directions=_both_directions("Also count return traffic."),
    flows_max=_flows_max(65536),
)

_SIGNATURE: Final = _object(
    "name",
    name=_text("Name", "Unique name of the signature.", maxLength=64),
    pattern=_text(
        "Text",
        "The pattern as text. Set this or `pattern_hex`.",
        examples=["/etc/passwd"],
        format="verbatim",
        x_values="1 to 128 bytes",
    ),
    pattern_hex=_text("Or hex bytes", "The pattern in hexadecimal.", x_values="1 to 128 bytes"),
    proto=_protocol("Match only this IP protocol."),
    dst_port=_ports("Destination ports", "Match only these destination ports."),
    severity=_text("Severity", "`critical` means `high`.", enum=["low", "medium", "high"], default="medium"),
)
_DETECTOR: Final = _object(
    signatures=_list(
        "Signatures", "Literal byte patterns to find in payloads.", _SIGNATURE, 1024, x_item="signature"
    ),
    flows_max=_flows_max(16384),
)

_BACKEND: Final = _object(
    "address",
    address=_text("Address", "Unique, and of the same IP version as `vip`.", x_values="address"),
    weight=_whole("Weight", "Relative share of new flows.", 1, 100, default=1),
)
_LOAD_BALANCER: Final = _object(
    "vip",
    "backends",
    vip=_text(
        "Virtual address",
        "The address that clients connect to.",
        examples=["192.168.0.1"],
        x_values="IPv4 or IPv6 address",
    ),
    proto=_protocol("IP protocol of the service."),
    port=_whole("Port", "Port of the service; 0 means any.", 0, 65535, default=0),
    backends=_list(
        "Backends", "Servers behind the virtual address.", _BACKEND, 256, minItems=1, x_item="backend"
    ),
    checks_backends=_flag(
        "Check backends",
        "Leave out [backends that do not answer](../chains/functions.md#backend-checks). "
        "Turn it off for UDP services that never answer.",
        default=True,
    ),
    flows_max=_CONNECTIONS_MAX,
)

_NAT: Final = _object(
    "inside",
    "public",
    inside=_text(
        "Inside prefix", "Source addresses to translate.", examples=["10.0.0.0/8"], x_values="IPv4 prefix"
    ),
    public=_text(
        "Public address",
        "Translated source address, outside the inside prefix.",
        examples=["192.0.2.1"],
        x_values="IPv4 address",
    ),
    port_low=_whole("First port", "First port of the pool.", 1, 65535, default=1024, x_advanced=True),
    port_high=_whole(
        "Last port",
        "Last port of the pool.",
        1,
        65535,
        default=65535,
        x_values="`port_low` to 65535",
        x_advanced=True,
    ),
    pool_parts=_whole(
        "Pool parts",
        "Divides the pool. The portal sets it for several instances.",
        1,
        8,
        default=1,
        x_advanced=True,
    ),
    pool_part=_whole(
        "Part in use",
        "The part that new connections use. The portal sets it too.",
        0,
        7,
        default=0,
        x_values="0 to `pool_parts` - 1",
        x_advanced=True,
    ),
)

_VPN: Final = _object(
    "key",
    key=_text("Key", "Secret key. Encrypted at rest and never displayed.", minLength=16, maxLength=128),
    spi=_whole(
        "SPI", "Security parameter index in the added header.", 256, 2**32 - 1, default=256, x_advanced=True
    ),
)

_URL_FILTER: Final = _object(
    blocked=_list(
        "Blocked websites",
        "`example.com` blocks a domain and its subdomains; `example.com/private` blocks a path prefix (HTTP only). "
        "A scheme or port is ignored. Lines of hosts, AdBlock and dnsmasq files work too.",
        {"type": "string", "format": "website"},
        TYPED_MAX,
        examples=[["example.com", "example.org/private"]],
    ),
    lists=_list(
        "Block lists", "Their names are blocked too.", {"type": "string", "format": "block-list"}, LISTS_MAX
    ),
    allowed=_list(
        "Exceptions",
        "These domains and their subdomains pass. `example.com in staff` holds for one network, "
        "and `* in staff` exempts it.",
        {"type": "string", "format": "website"},
        ALLOWED_MAX,
    ),
    networks=NETWORKS,
    blocks_quic=_flag("Block QUIC", "Browsers then use TCP. Otherwise HTTP/3 passes.", default=True),
    filters_dns=_flag(
        "Filter DNS too",
        "On a gateway, its resolver refuses the same names, and hosts cannot use another one.",
        default=True,
        x_advanced=True,
    ),
    allows_public_suffixes=_flag(
        "Allow public suffixes",
        "Accept an entry such as `zip` or `co.uk`, which covers many owners.",
        x_advanced=True,
    ),
    sources=_property(
        "array",
        "Only these sources",
        "Prefixes of the clients to filter, instead of networks by name.",
        items={"type": "string", "format": "ip-network"},
        x_values="list of prefixes",
        x_unset="all",
        x_advanced=True,
    ),
    flows_max=_flows_max(16384),
)

_RATE_LIMITER: Final = _object(
    "rate_bps",
    rate_bps=_property(
        "",
        "Rate limit",
        "Counts the bits of IP packets. A number without a unit is in bit/s.",
        format="bit-rate",
        examples=[10_000_000],
        x_values="1 kbit/s to 1 Tbit/s",
    ),
    burst_bytes=_whole("Burst", "Size of the token bucket.", 64, 1 << 30, default=100_000, x_unit="bytes"),
    both_directions=_both_directions("Also limit return traffic, with a bucket of its own."),
)

_MARKING_RULE: Final = _object(
    "dscp",
    dscp=_whole("DSCP", "DSCP value to set. ECN bits are kept.", 0, 63, examples=[46]),
    src=_prefix("Source"),
    dst=_prefix("Destination"),
    proto=_protocol("IP protocol."),
    dst_port=_ports("Destination ports", "Destination port."),
    src_port=_ports("Source ports", "Source port."),
)
_HEADER_ENRICHMENT: Final = _object(
    rules=_list("Rules", "The first matching rule applies.", _MARKING_RULE, 1024, x_item="rule"),
    default=_whole("Default DSCP", "DSCP value if no rule matches.", 0, 63, x_unset="unchanged"),
)

_WAITER: Final = _object(
    wait_us=_whole("Delay", "Delay per packet, in microseconds.", 0, 1_000_000, default=1000, x_unit="µs"),
    is_varying=_flag("Varying", "Use an exponentially distributed delay with that mean."),
)

_RULESET_EXAMPLE: Final = """\
table bridge filter {
  chain forward {
    type filter hook forward priority 0; policy accept;
    tcp dport 23 counter drop comment "telnet"
  }
}
"""
_NFTABLES: Final = _object(
    "ruleset",
    ruleset=_text(
        "Rule set (nft)",
        "`nft` rules in tables of the `bridge` family. They may match header fields, count, accept and drop. "
        "Packets enter at the port `in` and leave at `out`.",
        format="multiline",
        examples=[_RULESET_EXAMPLE],
        x_values="up to 12288 bytes",
    ),
    both_directions=_both_directions("Also filter return traffic. It enters at the port `in` too."),
)

# TABLE: implementation -> the schema of its parameters. Programs have theirs in their manifests.
SCHEMAS: Final[dict[str, Property]] = {
    "firewall": _FIREWALL,
    "monitor": _MONITOR,
    "ids": _DETECTOR,
    "ips": _DETECTOR,
    "dpi": _DETECTOR,
    "load_balancer": _LOAD_BALANCER,
    "nat": _NAT,
    "vpn": _VPN,
    "url_filter": _URL_FILTER,
    "rate_limiter": _RATE_LIMITER,
    "header_enrichment": _HEADER_ENRICHMENT,
    "waiter": _WAITER,
    "nftables": _NFTABLES,
}
