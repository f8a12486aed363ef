"""The values of a LAN's settings, in the canonical form that reaches dnsmasq. Parsers raise ``InvalidInputError``."""

import contextlib
import re
from functools import lru_cache
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_interface, ip_network
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address
from nfvportal.common.inputs.values import quoted

# Link-local like the ends of tunnels, and above both these and the addresses that clouds use.
PROXY_POOL: Final = IPv4Network("169.254.192.0/18")
HEADQUARTERS_POOL: Final = IPv4Network("169.254.176.0/21")
# From the discard prefix of RFC 6666: no packet has such an address.
PLACEHOLDER_PREFIX: Final = "100::4e46:"
LABEL: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")
_DOMAIN: Final = re.compile(r"(?=.{1,180}\Z)[a-z0-9_][a-z0-9_-]{0,62}(\.[a-z0-9_][a-z0-9_-]{0,62})*")


def parse_gateway_address(field: str, value: object, version: int) -> str:
    """Return a gateway's address with the length of its network.

    >>> parse_gateway_address("address", "10.1.1.1/255.255.255.0", 4)
    '10.1.1.1/24'
    """
    sizes, example = ("/8 to /30", "10.11.1.1/24") if version == 4 else ("/64", "fd00:11:1::1/64")
    limit = f"must be an IPv{version} address with its prefix length ({sizes}), like {example}"
    try:
        own = ip_interface(str(value).strip())
    except ValueError as error:
        raise InvalidInputError(field, limit) from error
    network, lengths = own.network, range(8, 31) if version == 4 else [64]
    is_special = own.is_multicast or own.is_loopback or own.is_link_local or own.is_reserved
    if (
        own.version != version
        or network.prefixlen not in lengths
        or is_special
        or "%" in str(value)
        or not int(network[0])
    ):
        raise InvalidInputError(field, limit)
    if own.ip in (network[0], network[-1]):
        raise InvalidInputError(
            field, f"must be the gateway's own address, like {network[1]}/{network.prefixlen}"
        )
    return str(own)


@lru_cache(maxsize=1024)  # each network of a site is compared with all others
def network_of(own: str) -> str:
    """Return the prefix of an address with length."""
    return str(ip_network(own, strict=False))


def parse_suffix(field: str, value: object) -> str:
    """Return a host's part of its IPv6 addresses.

    >>> parse_suffix("suffix", "::0:0025")
    '::25'
    """
    with contextlib.suppress(ValueError):
        if 1 < int(suffix := IPv6Address(str(value).strip())) < 2**64:
            return str(IPv6Address(int(suffix)))
    raise InvalidInputError(field, "must be the end of an IPv6 address, like ::25; ::1 is the gateway's")


def host_address(prefix: str, suffix: str) -> str:
    """Return the address in a /64 that ends like another.

    >>> host_address("2001:db8:1:2::/64", "::25"), host_address("2001:db8:1:2::/64", "fd00::7:25")
    ('2001:db8:1:2::25', '2001:db8:1:2::7:25')
    """
    return str(IPv6Network(prefix)[int(IPv6Address(suffix)) % 2**64])


def is_proxy_subnet(prefix: str) -> bool:
    """Whether a prefix is a single address that only a gateway's TCP proxy uses, or its placeholder."""
    if ":" in prefix:
        return prefix.startswith(PLACEHOLDER_PREFIX)
    return prefix.endswith("/32") and any(
        IPv4Address(prefix[:-3]) in pool for pool in (PROXY_POOL, HEADQUARTERS_POOL)
    )


def headquarters_prefix(gateway_id: int) -> str:
    """Return where the TCP proxy of a headquarters with networks listens, however these are numbered.

    >>> headquarters_prefix(258)
    '169.254.177.2/32'
    """
    return f"{HEADQUARTERS_POOL[gateway_id % HEADQUARTERS_POOL.num_addresses]}/32"


def placeholder_of(proxy_subnet: str) -> str:
    """Return an IPv6 subnet without hosts, whose route leads spread flows over a further link.

    >>> placeholder_of("169.254.192.1/32")
    '100::4e46:c001/128'
    """
    return f"{PLACEHOLDER_PREFIX}{int(IPv4Address(proxy_subnet[:-3])) & 0xFFFF:x}/128"


def parse_range(field: str, value: str, own: str) -> tuple[str, str]:
    """Return the first and last address of a DHCP range. Empty text is the upper half of the network.

    >>> parse_range("range", "", "10.1.1.1/24"), parse_range("range", "10.1.1.9 - 10.1.1.20", "10.1.1.1/24")
    (('10.1.1.128', '10.1.1.254'), ('10.1.1.9', '10.1.1.20'))
    """
    network = IPv4Network(own, strict=False)
    default = str(network[network.num_addresses // 2]), str(network[-2])
    if not value.strip():
        return default
    with contextlib.suppress(ValueError):
        first, last = map(IPv4Address, re.split(r"\s*[-\u2013,]\s*", value.strip()))
        if network[0] < first <= last < network[-1]:
            return str(first), str(last)
    raise InvalidInputError(
        field, f"must be a first and a last host address in {network}, like {'-'.join(default)}"
    )


def parse_label(field: str, value: object) -> str:
    """Return one label of a DNS name."""
    if not (isinstance(value, str) and LABEL.fullmatch(label := value.strip().lower())):
        raise InvalidInputError(field, "must be letters, digits and inner hyphens, like camera-1")
    return label


def parse_domain(field: str, value: object) -> str:
    """Return a DNS domain without its final dot."""
    if not (isinstance(value, str) and _DOMAIN.fullmatch(domain := value.strip().lower().removesuffix("."))):
        raise InvalidInputError(field, f"{quoted(value)} must be a DNS domain, like corp.example.com")
    return domain


def parse_forwarded_domain(field: str, value: object) -> str:
    """Return ``domain=server``."""
    domain, equals, server = str(value).partition("=")
    if not equals:
        limit = "must be a domain and its name server, like corp.example.com=10.20.0.53"
        raise InvalidInputError(field, f"{quoted(value)} {limit}")
    return f"{parse_domain(field, domain)}={address(4, 6)(field, server.strip())}"
