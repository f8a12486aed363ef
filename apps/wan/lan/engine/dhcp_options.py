"""DHCP options as users write them, and as dnsmasq takes them. Parsers raise ``InvalidInputError``.

dnsmasq knows the type of common options, and guesses that of others from the value. One value that does not fit its
guess fails its whole configuration. Source: ``--dhcp-option`` in dnsmasq(8).
"""

import re
from collections.abc import Iterable
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from apps.wan.lan.engine.values import parse_domain
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address
from nfvportal.common.inputs.values import quoted

ROUTER, DNS_SERVER, TFTP_SERVER, BOOT_FILE, DOMAIN_SEARCH, SIP_SERVER, ROUTES = 3, 6, 66, 67, 119, 120, 121
NTP_SERVER: Final = 42
OPTION_NAMES: Final = {
    "router": ROUTER, "dns-server": DNS_SERVER, "domain-name": 15, "mtu": 26, "ntp-server": 42,
    "tftp-server": TFTP_SERVER, "bootfile-name": BOOT_FILE, "domain-search": DOMAIN_SEARCH, "sip-server": SIP_SERVER,
    "classless-static-route": ROUTES,
}  # fmt: skip
VENDOR: Final = 43
TEXT: Final = "text:"
_ADDRESS_OPTIONS: Final = frozenset({
    3, 6, 7, 9, 16, 21, 28, 32, 33, 41, 42, 44, 45, 48, 49, 65, 68, 69, 70, 71, 74, 118, 138, 150,
})  # fmt: skip
_LIST_OPTIONS: Final = _ADDRESS_OPTIONS | {DOMAIN_SEARCH, SIP_SERVER, ROUTES}
_TEXT_OPTIONS: Final = frozenset({15, 17, 18, 40, 64, TFTP_SERVER, BOOT_FILE})
_NUMBER_OPTIONS: Final = {
    **dict.fromkeys((19, 20, 27, 29, 30, 31, 34, 36, 39), range(2)),
    **dict.fromkeys((23, 37), range(1, 256)),
    22: range(576, 65_536),
    26: range(68, 65_536),
}
# The server itself sets these.
_PROTOCOL_OPTIONS: Final = frozenset({1, 12, *range(50, 60), 61, 81, 82})
_VALUE: Final = re.compile("[ !#-~]{1,255}")
_UNQUOTED: Final = re.compile("[A-Za-z0-9._:/,-]+")
_BYTES: Final = re.compile("[0-9a-fA-F]{1,2}(:[0-9a-fA-F]{1,2})+")
_GUESSED_ADDRESSES: Final = re.compile("(?=.*[0-9])(?=.*[.,/])[0-9.,][0-9.,/]*")
_GUESSED_BYTES: Final = re.compile("(?=.*:)[0-9a-fA-F:]+")
_MAX_LIST_LENGTH: Final = 252  # encoding adds up to three bytes to a list of domains


def parse_option(field: str, value: object) -> str:
    """Return a DHCP option as ``name=value`` or ``number=value``. One stored value must not fail a whole spec, so
    this checks only the syntax.

    >>> parse_option("option", "NTP-Server = 10.0.0.1, 10.0.0.2")
    'ntp-server=10.0.0.1,10.0.0.2'
    """
    key, _, text = (part.strip() for part in str(value).partition("="))
    code = _code_of(key := key.lower())
    if code in _LIST_OPTIONS:
        text = (
            ",".join(item for item in re.split("[, ]", text) if item and (code, item) != (ROUTES, "via"))
            or text
        )
    if not 0 < code < 255 or not _VALUE.fullmatch(text):
        limit = f'must be OPTION=VALUE, without "; the option is 1 to 254, or {", ".join(OPTION_NAMES)}'
        raise InvalidInputError(field, f"{quoted(value)} {limit}")
    if code in _PROTOCOL_OPTIONS:
        raise InvalidInputError(field, f"option {code} is set by the DHCP server")
    return f"{key}={text}"


def check_option(field: str, value: object) -> str:
    """Return what ``parse_option`` does, if the value also fits the option's type."""
    key, _, text = (option := parse_option(field, value)).partition("=")
    try:
        _check_value(_code_of(key), text)
    except InvalidInputError as error:
        raise InvalidInputError(field, f"{quoted(option)}: {error.limit}") from error
    return option


def option_values(options: Iterable[str]) -> dict[int, str]:
    """Return the values of parsed options by their number."""
    return {_code_of(key): value for key, _, value in (each.partition("=") for each in options)}


def dnsmasq_value(value: str) -> str:
    """Return a value for a configuration file. Only quotes keep dnsmasq from guessing its type."""
    is_plain = not value or (_UNQUOTED.fullmatch(value) and not value.startswith(TEXT))
    return value if is_plain else dnsmasq_text(value.removeprefix(TEXT))


def dnsmasq_text(text: str) -> str:
    """Return a text in dnsmasq's quotes."""
    return '"' + text.replace("\\", "\\\\") + '"'


def with_default_route(routes: str, router: str) -> str:
    """Return classless routes with a default route: a client that gets any ignores the router option (RFC 3442)."""
    return routes if "/" not in routes or "/0," in routes else f"{routes},0.0.0.0/0,{router}"


def _code_of(key: str) -> int:
    """Return the number of a DHCP option; 0 if it is unknown."""
    return OPTION_NAMES.get(key) or (int(key) if re.fullmatch("[0-9]{1,3}", key) else 0)


def _check_value(code: int, text: str) -> None:
    items = text.split(",")
    if code in _ADDRESS_OPTIONS or (code == SIP_SERVER and _GUESSED_ADDRESSES.fullmatch(text)):
        for item in items:
            address(4)("", item)
    elif code in _TEXT_OPTIONS or (_BYTES.fullmatch(text) and code != DOMAIN_SEARCH):
        return
    elif numbers := _NUMBER_OPTIONS.get(code):
        if not (text.isdigit() and int(text) in numbers):
            raise InvalidInputError("", f"must be a number from {numbers[0]} to {numbers[-1]}")
    elif code in (DOMAIN_SEARCH, SIP_SERVER):
        if len(text) > _MAX_LIST_LENGTH:
            raise InvalidInputError("", f"must be at most {_MAX_LIST_LENGTH} characters")
        for item in items:
            parse_domain("", item)
    elif code == ROUTES:
        if ["/" in item for item in items] != [True, False] * (len(items) // 2) or not _are_addresses(items):
            raise InvalidInputError(
                "", "must be prefixes, each with its router, like 10.9.0.0/16 via 10.1.1.2"
            )
    elif code == VENDOR and re.fullmatch("[0-9]+[bsi]?", text):
        raise InvalidInputError("", f"must be bytes like 01:04:0a; to send it as text, write {TEXT}{text}")
    elif _GUESSED_ADDRESSES.fullmatch(text) and not _are_addresses(items):
        raise InvalidInputError("", f"must be IPv4 addresses; to send it as text, write {TEXT}{text}")
    elif _GUESSED_BYTES.fullmatch(text):
        raise InvalidInputError("", f"must be bytes like 01:04:0a; to send it as text, write {TEXT}{text}")


def _are_addresses(items: Iterable[str]) -> bool:
    """Whether all are IPv4 addresses or prefixes."""
    try:
        return all(str(IPv4Network(item) if "/" in item else IPv4Address(item)) == item for item in items)
    except ValueError:
        return False
