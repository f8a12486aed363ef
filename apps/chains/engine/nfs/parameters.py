"""The parameters of each NF implementation, as the manual lists them. The implementations validate the values."""

from typing import Final, NamedTuple


class Parameter(NamedTuple):
    """One key of ``params``; ``rules[].src`` is the key ``src`` of each item of the list ``rules``.

    ``default`` is ``required`` where there is none. All texts are Markdown.
    """

    name: str
    values: str
    default: str
    description: str


REQUIRED: Final = "required"
_PROTOCOL: Final = "`tcp`, `udp`, `icmp`, `icmpv6`, `ah`, `esp`, `gre`, `sctp`, or 0 to 255"
_PORTS: Final = 'a port, a range such as `"8000-8100"`, or a list of up to 64'
_ACTION: Final = "`allow`, `deny` or `reject`"
_FLAG: Final = "`true` or `false`"
_MATCH: Final = (
    Parameter("rules[].src", "address or prefix", "any", "Source address."),
    Parameter("rules[].dst", "address or prefix", "any", "Destination address."),
    Parameter("rules[].proto", _PROTOCOL, "any", "IP protocol."),
    Parameter("rules[].src_port", _PORTS, "any", "Source port."),
    Parameter("rules[].dst_port", _PORTS, "any", "Destination port."),
)

_BOTH_DIRECTIONS: Final = Parameter("both_directions", _FLAG, "`false`", "Also count return traffic.")


def _flows_max(default: int) -> Parameter:
    description = "Size of the flow table. When it is full, the least recently used flow is evicted."
    return Parameter("flows_max", "1 to 1048576", str(default), description)


_CONNECTIONS_MAX: Final = _flows_max(65536)._replace(
    description="Size of the [connection table](../chains/functions.md#connection-table)."
)
_SIGNATURES: Final = (
    Parameter("signatures", "list of up to 1024", "empty", "Literal byte patterns to find in payloads."),
    Parameter("signatures[].name", "up to 64 characters", REQUIRED, "Unique name of the signature."),
    Parameter(
        "signatures[].pattern", "1 to 128 bytes", "none", "The pattern as text. Set this or `pattern_hex`."
    ),
    Parameter("signatures[].pattern_hex", "1 to 128 bytes", "none", "The pattern in hexadecimal."),
    Parameter("signatures[].proto", _PROTOCOL, "any", "Match only this IP protocol."),
    Parameter("signatures[].dst_port", _PORTS, "any", "Match only these destination ports."),
    Parameter("signatures[].severity", "`low`, `medium` or `high`", "`medium`", "`critical` means `high`."),
    _flows_max(16384),
)

# TABLE: implementation -> its parameters.
PARAMETERS: Final[dict[str, tuple[Parameter, ...]]] = {
    "firewall": (
        Parameter("rules", "list of up to 4096", "empty", "The first matching rule applies."),
        Parameter(
            "rules[].action",
            _ACTION,
            "`allow`",
            "`deny` drops the packet. `reject` also [replies](../chains/functions.md#reply-to-senders) "
            "with a TCP reset or an ICMP error.",
        ),
        *_MATCH,
        Parameter("default", _ACTION, "`deny`", "Action if no rule matches. Non-IP frames always pass."),
        Parameter("is_stateful", _FLAG, "`true`", "Allow the replies and ICMP errors of allowed flows."),
        _CONNECTIONS_MAX,
    ),
    "monitor": (
        Parameter(
            "collector",
            "`192.0.2.9:4739` or `[2001:db8::9]:4739`",
            "none",
            "Where to [export flows](../chains/functions.md#flow-export), as IPFIX over UDP.",
        ),
        _flows_max(65536),
        _BOTH_DIRECTIONS,
    ),
    "ids": _SIGNATURES,
    "ips": _SIGNATURES,
    "dpi": _SIGNATURES,
    "load_balancer": (
        Parameter("vip", "IPv4 or IPv6 address", REQUIRED, "Virtual address that clients connect to."),
        Parameter("port", "0 to 65535", "0", "Port of the service; 0 means any."),
        Parameter("proto", _PROTOCOL, "any", "IP protocol of the service."),
        Parameter("backends", "list of 1 to 256", REQUIRED, "Servers behind the virtual address."),
        Parameter("backends[].address", "address", REQUIRED, "Unique, and of the same IP version as `vip`."),
        Parameter("backends[].weight", "1 to 100", "1", "Relative share of new flows."),
        Parameter(
            "checks_backends",
            _FLAG,
            "`false`",
            "Leave out [backends that do not answer](../chains/functions.md#backend-checks).",
        ),
        _CONNECTIONS_MAX,
    ),
    "nat": (
        Parameter("inside", "IPv4 prefix", REQUIRED, "Source addresses to translate."),
        Parameter("public", "IPv4 address", REQUIRED, "Translated source address, outside `inside`."),
        Parameter("port_low", "1 to 65535", "1024", "First port of the pool."),
        Parameter("port_high", "`port_low` to 65535", "65535", "Last port of the pool."),
        Parameter("pool_parts", "1 to 8", "1", "Divides the pool. The portal sets it for several instances."),
        Parameter("pool_part", "0 to `pool_parts` - 1", "0", "The part that new connections use; likewise."),
    ),
    "vpn": (
        Parameter(
            "key", "16 to 128 characters", REQUIRED, "Secret key. Encrypted at rest and never displayed."
        ),
        Parameter("spi", "256 to 4294967295", "256", "Security parameter index in the added header."),
    ),
    "url_filter": (
        Parameter(
            "blocked",
            "list of up to 65536",
            "empty",
            "`example.com` blocks a domain and its subdomains; `example.com/private` blocks a path prefix (HTTP only). "
            "A scheme or port is ignored.",
        ),
        Parameter(
            "blocks_quic", _FLAG, "`false`", "Block QUIC, so that browsers use TCP. Otherwise HTTP/3 passes."
        ),
        _flows_max(16384),
    ),
    "rate_limiter": (
        Parameter("rate_bps", "1000 to 1000000000000", REQUIRED, "Rate limit in bit/s of IP packets."),
        Parameter("burst_bytes", "64 to 1073741824", "100000", "Size of the token bucket."),
        _BOTH_DIRECTIONS._replace(description="Also limit return traffic, with a bucket of its own."),
    ),
    "header_enrichment": (
        Parameter("rules", "list of up to 1024", "empty", "The first matching rule applies."),
        Parameter("rules[].dscp", "0 to 63", REQUIRED, "DSCP value to set. ECN bits are kept."),
        *_MATCH,
        Parameter("default", "0 to 63", "unchanged", "DSCP value if no rule matches."),
    ),
    "waiter": (
        Parameter("wait_us", "0 to 1000000", "1000", "Delay per packet, in microseconds."),
        Parameter("is_varying", _FLAG, "`false`", "Use an exponentially distributed delay with that mean."),
    ),
    "nftables": (
        Parameter(
            "ruleset",
            "up to 12288 bytes",
            REQUIRED,
            "`nft` rules in tables of the `bridge` family. They may match header fields, count, accept and drop.",
        ),
        _BOTH_DIRECTIONS._replace(description="Also filter return traffic. It enters at the port `in` too."),
    ),
    "ngrep": (
        Parameter("pattern", "up to 512 characters", REQUIRED, "Regular expression to find in payloads."),
        Parameter("is_ignoring_case", _FLAG, "`false`", "Match case-insensitively."),
    ),
}
