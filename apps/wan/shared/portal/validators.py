"""Validators of the prefixes and lists in a site pair."""

from ipaddress import ip_address, ip_network
from itertools import filterfalse

from django.core.exceptions import ValidationError

from apps.wan.formats.pair_spec import MAX_NAME_SERVERS
from apps.wan.qos.engine.class_limits import parse_limit
from apps.wan.qos.engine.traffic_classes import CLASSES, SWITCHES, parse_match
from apps.wan.shared.engine.addresses import bypassed_ports, is_port
from nfvportal.common.errors import InvalidInputError

MAX_REMOTE_PREFIXES = 256
MAX_BYPASSED = 256
MAX_MATCHES = 64


def validate_prefix(value: object) -> None:
    """Accept a prefix without host bits."""
    try:
        network = ip_network(value, strict=False) if isinstance(value, str) and "/" in value else None
    except ValueError:
        network = None
    if network is None or "%" in str(value):
        raise ValidationError(f"{value!r} must be an IPv4 prefix like 10.1.1.0/24, or an IPv6 prefix")
    if str(network) != value:
        raise ValidationError(f"{value!r} has host bits set; the prefix is {network}")


def validate_prefixes(value: object) -> None:
    """Accept a list of different prefixes."""
    if not isinstance(value, list) or len(value) > MAX_REMOTE_PREFIXES:
        raise ValidationError(
            f'must be a list of at most {MAX_REMOTE_PREFIXES} prefixes like ["10.20.0.0/24"]'
        )
    for prefix in value:
        validate_prefix(prefix)
    if len(set(value)) < len(value):
        raise ValidationError("must not list a prefix twice")


def validate_bypass(value: object) -> None:
    """Accept a list of TCP ports, port ranges and prefixes."""
    if not isinstance(value, list) or len(value) > MAX_BYPASSED:
        raise ValidationError(
            f'must be a list of at most {MAX_BYPASSED} ports and prefixes like ["22", "10.20.0.7/32"]'
        )
    try:
        bypassed_ports(value)
    except InvalidInputError as error:
        raise ValidationError(error.limit) from error
    for item in filterfalse(is_port, value):
        validate_prefix(item)


def validate_classes(value: object) -> None:
    """Accept a list of classes of traffic that can be switched on."""
    known = [name for name in SWITCHES if isinstance(value, list) and value.count(name) == 1]
    if not isinstance(value, list) or len(known) < len(value):
        raise ValidationError(f"must be a list of values from: {', '.join(SWITCHES)}")


def validate_matches(value: object) -> None:
    """Accept a list of what belongs to a class of traffic besides what it is known by anyway."""
    words = 'like ["voice=udp:5004-5010", "backup=10.20.0.7/32"]'
    if not isinstance(value, list) or len(value) > MAX_MATCHES:
        raise ValidationError(f"must be a list of at most {MAX_MATCHES} items {words}")
    for item in value:
        name, _, match = str(item).partition("=")
        if name not in SWITCHES:
            raise ValidationError(f"{item!r} must begin with one of {', '.join(SWITCHES)}, {words}")
        try:
            parse_match("", match)
        except InvalidInputError as error:
            raise ValidationError(f"{match!r} {error.limit}") from error


def validate_avoids(value: object) -> None:
    """Accept a list of classes of traffic with a link that each avoids; the service knows the links."""
    names = [each.name for each in CLASSES]
    if not isinstance(value, list) or any(str(item).partition("=")[0] not in names for item in value):
        raise ValidationError(f'must be a list like ["backup=lte"], with classes from: {", ".join(names)}')


def validate_limits(value: object) -> None:
    """Accept a list of what classes of traffic ask of links."""
    if not isinstance(value, list) or len(value) > MAX_MATCHES:
        raise ValidationError(f'must be a list of at most {MAX_MATCHES} items like ["voice=150ms"]')
    for item in value:
        try:
            parse_limit("", item)
        except InvalidInputError as error:
            raise ValidationError(f"{item!r} {error.limit}") from error


def validate_name_servers(value: object) -> None:
    """Accept a list of addresses."""
    words = f'must be a list of at most {MAX_NAME_SERVERS} addresses like ["10.20.0.53"]'
    if not isinstance(value, list) or len(value) > MAX_NAME_SERVERS or "%" in str(value):
        raise ValidationError(words)
    for item in value:
        try:
            ip_address(str(item))
        except ValueError as error:
            raise ValidationError(words) from error
