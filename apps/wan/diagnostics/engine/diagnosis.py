"""What the portal and gateways share about troubleshooting: results, the ping target, and advice on tunnels."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Final

from nfvportal.common.errors import InvalidInputError

# Check -> its label, in the order in which one fault causes the next.
CHECKS: Final = {
    "uplink": "Uplink",
    "address": "Addresses",
    "dns": "DNS",
    "nat": "NAT",
    "tunnel": "Tunnel",
    "mtu": "MTU",
    "firewall": "Forwarding firewall",
    "lan": "LAN",
    "resolver": "Name servers",
    "conntrack": "Connection tracking",
    "proxy": "TCP proxy",
    "ping": "Ping",
}
STATUSES: Final = ("failed", "warning", "ok", "skipped")
MAX_RESULTS: Final = 100
# RFC 1918, 6598 and 4193. ``is_private`` of the standard library lacks the second and has the documentation ranges.
PRIVATE: Final = tuple(
    map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7"))
)
_HOST_NAME: Final = re.compile(r"(\w[\w-]{0,62}\.)*[a-z][\w-]{0,62}\.?", re.ASCII | re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of one check, and the links that it concerns."""

    check: str
    status: str
    message: str
    fix: str = ""
    links: tuple[str, ...] = ()


def parse_host(field: str, value: object) -> str:
    """Return the target of a ping; empty if there is none.

    Raises:
        InvalidInputError: it is neither a unicast address nor a DNS name.
    """
    text = value.strip() if isinstance(value, str) else "?"
    try:
        address = ip_address(text)
        is_valid = not (address.is_multicast or address.is_unspecified or address.is_reserved or "%" in text)
    except ValueError:
        is_valid = not text or (len(text) <= 253 and bool(_HOST_NAME.fullmatch(text)))
    if not is_valid:
        raise InvalidInputError(field, "must be one unicast IP address or DNS name, such as 10.20.0.10")
    return text


def address_of(endpoint: str) -> str:
    """Return the address in ``ADDRESS:PORT``; empty if there is none.

    >>> address_of("[2001:db8::1]:40000"), address_of("")
    ('2001:db8::1', '')
    """
    try:
        return str(ip_address(endpoint.rpartition(":")[0].strip("[]")))
    except ValueError:
        return ""


def is_private(address: str) -> bool:
    """Whether an address is unreachable from the Internet."""
    return bool(address) and any(ip_address(address) in network for network in PRIVATE)


def udp_ports(ports: Iterable[int]) -> str:
    """Return ports as part of a sentence."""
    numbers = sorted(set(ports))
    return f"UDP port{'s' if len(numbers) > 1 else ''} {', '.join(map(str, numbers))}"


def private_endpoint(address: str, ports: Iterable[int]) -> Result:
    """Return the diagnosis of tunnels to a private address that get no handshake."""
    return Result(
        "nat",
        "failed",
        f"The branch connects to the headquarters at {address}, a private address, and gets no handshake.",
        "If the headquarters is behind NAT, as a cloud VM is, set its public address on its gateway's Routing page. "
        f"Allow or forward {udp_ports(ports)} to that gateway.",
    )
