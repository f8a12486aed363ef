"""The values that both sides of an IPsec tunnel must agree on. Parsers raise ``InvalidInputError``."""

import contextlib
import re
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import Final

from apps.wan.shared.engine.site_prefixes import MIN_LENGTH
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address, pattern, prefix
from nfvportal.common.inputs.values import quoted

# strongSwan's name -> the usual one.
CIPHERS: Final = {
    "aes256gcm16": "AES-256-GCM",
    "aes128gcm16": "AES-128-GCM",
    "aes256": "AES-256-CBC",
    "aes128": "AES-128-CBC",
}
HASHES: Final = {"sha256": "SHA-256", "sha384": "SHA-384", "sha512": "SHA-512"}
GROUPS: Final = {
    "ecp256": "19",
    "ecp384": "20",
    "ecp521": "21",
    "curve25519": "31",
    "modp2048": "14",
    "modp3072": "15",
    "modp4096": "16",
}
_DEFAULT_GROUPS: Final = "ecp256-ecp384-curve25519-modp2048"
# Rekeying tries the first group. Libreswan drops the tunnel unless the IKE SA has that one, so it is offered alone.
DEFAULT_IKE: Final = (
    "aes256gcm16-sha256-sha384-ecp256",
    f"aes256gcm16-sha256-sha384-{_DEFAULT_GROUPS}",
    f"aes256-sha256-sha384-{_DEFAULT_GROUPS}",
)
DEFAULT_ESP: Final = (f"aes256gcm16-{_DEFAULT_GROUPS}", f"aes256-sha256-sha384-{_DEFAULT_GROUPS}")
IKE_REKEY_S, ESP_REKEY_S = 4 * 3600, 3600
_HOST: Final = r"[A-Za-z0-9][A-Za-z0-9._-]{0,199}"
_NAME_PART: Final = r"(?:C|ST|L|O|OU|CN|DC|E)=[A-Za-z0-9][A-Za-z0-9 .@_()&'-]{0,63}"

parse_key = pattern(re.compile("[ -~]{16,128}"), "16 to 128 printable ASCII characters")
# No wildcards: an identity names one machine.
parse_identity = pattern(
    re.compile(rf"(?:{_HOST}@)?{_HOST}|{_NAME_PART}(?:, ?{_NAME_PART}){{0,7}}"),
    "an IPv4 address, a DNS name, an email address, or a subject like O=Example, CN=vpn.example.com",
)


def parse_endpoint(field: str, value: object) -> str:
    """Return the address of a peer."""
    found = IPv4Address(address(4)(field, value))
    if found.is_multicast or found.is_unspecified or found.is_loopback or found.is_reserved:
        raise InvalidInputError(field, "must be the address of another machine")
    return str(found)


def parse_network(field: str, value: object) -> str:
    """Return a prefix on either side of a tunnel."""
    found = IPv4Network(prefix(4)(field, value))
    if found.prefixlen < MIN_LENGTH:
        raise InvalidInputError(field, f"{found} must have a prefix length of at least {MIN_LENGTH}")
    if found.is_multicast or found.is_loopback or found.is_reserved or not int(found.network_address):
        raise InvalidInputError(field, f"{found} must be a network of hosts")
    return str(found)


def parse_inside_address(field: str, value: object) -> str:
    """Return the gateway's address in a tunnel, in a network of two hosts."""
    with contextlib.suppress(ValueError):
        found = IPv4Interface(str(value))
        if found.network.prefixlen == 30 and found.ip in found.network.hosts():
            parse_endpoint(field, str(found.ip))
            return str(found)
    raise InvalidInputError(field, "must be a host's address in a /30 network, like 169.254.160.2/30")


def neighbour_of(inside_address: str) -> str:
    """Return the peer's address in a tunnel.

    >>> neighbour_of("169.254.160.2/30")
    '169.254.160.1'
    """
    own = IPv4Interface(inside_address)
    return next(str(host) for host in own.network.hosts() if host != own.ip)


def parse_ike_proposal(field: str, value: object) -> str:
    """Return a proposal for the IKE SA. Its hashes serve for integrity and as PRF."""
    words = _algorithms(field, value)
    if HASHES.keys().isdisjoint(words) or GROUPS.keys().isdisjoint(words):
        raise InvalidInputError(
            field, f"{quoted(value)} needs a hash and a DH group, like aes256-sha256-ecp256"
        )
    return "-".join(words)


def parse_esp_proposal(field: str, value: object) -> str:
    """Return a proposal for the child SAs. Without a DH group, it has no PFS."""
    words = _algorithms(field, value)
    if _is_gcm(words) == any(word in HASHES for word in words):
        raise InvalidInputError(field, f"{quoted(value)} needs a hash with CBC, and none with GCM")
    return "-".join(words)


def _algorithms(field: str, value: object) -> list[str]:
    words = list(dict.fromkeys(str(value).lower().split("-")))
    known = [*CIPHERS, *HASHES, *GROUPS]
    if unknown := [word for word in words if word not in known]:
        raise InvalidInputError(field, f"{quoted(unknown[0])} must be one of {', '.join(known)}")
    if len({"gcm" in word for word in words if word in CIPHERS}) != 1:
        raise InvalidInputError(field, f"{quoted(value)} needs either GCM or CBC ciphers")
    return words


def _is_gcm(words: list[str]) -> bool:
    return any("gcm" in word for word in words)


def with_prf(proposal: str) -> str:
    """Return an IKE proposal as strongSwan takes it.

    >>> with_prf("aes256gcm16-sha256-ecp256"), with_prf("aes256-sha256-ecp256")
    ('aes256gcm16-prfsha256-ecp256', 'aes256-sha256-ecp256')
    """
    return proposal.replace("sha", "prfsha") if _is_gcm(proposal.split("-")) else proposal


def proposal_text(proposal: str) -> str:
    """Return a proposal in the terms of other vendors.

    >>> proposal_text("aes256-sha256-sha384-ecp256")
    'AES-256-CBC; SHA-256 or SHA-384; DH group 19'
    """
    words = proposal.split("-")
    ciphers, hashes, groups = (
        " or ".join(names[word] for word in words if word in names) for names in (CIPHERS, HASHES, GROUPS)
    )
    return "; ".join(filter(None, (ciphers, hashes, f"DH group {groups}" if groups else "no PFS")))
