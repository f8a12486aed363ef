"""What names, addresses and roles may look like. Each error says what is allowed."""

import ipaddress
import re
from collections.abc import Iterable

from django.core.exceptions import ValidationError

from nfvportal.portal.inventory.desired import SPECS

MAX_ADDRESSES = 64
MAX_TAGS = 32
_NAME = re.compile(r"[a-z0-9]([a-z0-9._-]{0,62}[a-z0-9])?")
_MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")


def validate_name(value: str) -> None:
    """Accept 1 to 64 of a-z 0-9 . _ - that start and end with a letter or digit."""
    if not _NAME.fullmatch(value):
        raise ValidationError(
            "must be 1 to 64 characters from a-z 0-9 . _ -, starting and ending with a letter or digit"
        )


def validate_tags(value: object) -> None:
    """Accept a list of names."""
    if not isinstance(value, list) or len(value) > MAX_TAGS or not all(isinstance(tag, str) for tag in value):
        raise ValidationError(f"must be a list of at most {MAX_TAGS} tags")
    for tag in value:
        validate_name(tag)


def validate_mac(value: str) -> None:
    """Accept a lowercase MAC address with colons."""
    if not _MAC.fullmatch(value):
        raise ValidationError("must look like 02:00:5e:10:00:01")


def validate_interface_name(value: str) -> None:
    """Accept a label such as ``Gi0/1``. Where a role uses the interface, ``inputs.config_text`` is stricter."""
    if not value.isprintable() or re.search(r"[\"'`\\$;]", value):
        raise ValidationError("must not contain quotes, control characters or any of \\ $ ;")
    if {"", ".", ".."}.intersection(value.split("/")):
        raise ValidationError("must be a name such as eth1 or Gi0/1, not a path")


def validate_addresses(value: object) -> None:
    """Accept a list of addresses with prefix length."""
    if not isinstance(value, list) or len(value) > MAX_ADDRESSES:
        raise ValidationError(f"must be a list of at most {MAX_ADDRESSES} addresses")
    for address in value:
        try:
            if not isinstance(address, str) or "/" not in address or "%" in address:
                raise ValueError
            ipaddress.ip_interface(address)
        except ValueError as error:
            raise ValidationError(f"{address!r} must look like 192.0.2.1/30 or 2001:db8::1/64") from error


def validate_router(value: str) -> None:
    """Accept one unicast address, without prefix length or zone."""
    try:
        address = ipaddress.ip_address(value)
        if "%" in value or address.is_unspecified or address.is_multicast or address.is_loopback:
            raise ValueError
    except ValueError as error:
        raise ValidationError("must be a unicast address such as 192.0.2.1 or fe80::1") from error


def validate_roles(value: object) -> None:
    """Accept a list of different names; ``validate_new_roles`` checks that they exist."""
    if not isinstance(value, list) or not all(isinstance(role, str) for role in value):
        raise _unknown_role()
    if len(set(value)) != len(value):
        raise ValidationError("must not contain a role twice")


def validate_new_roles(roles: Iterable[str]) -> None:
    """Accept only roles of enabled apps."""
    if not SPECS.keys() >= set(roles):
        raise ValidationError({"roles": _unknown_role()})


def _unknown_role() -> ValidationError:
    return ValidationError(f"must be a list of these: {', '.join(SPECS)}")
