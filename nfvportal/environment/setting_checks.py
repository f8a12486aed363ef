"""Validates the values of the core's settings. A setting that is not listed here accepts any text."""

import base64
import logging
import re
from collections.abc import Callable, Mapping
from ipaddress import ip_network
from typing import Final
from urllib.parse import urlsplit

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import parse_choice, parse_port, quoted, split_list

_ROLES: Final = ("member", "viewer", "operator", "admin")
_FERNET_KEY_BYTES: Final = 32

# Takes a value and returns it normalised, or raises InvalidInputError. Messages never quote a value with a secret.
Check = Callable[[str], str]


def _each(check: Check) -> Check:
    return lambda text: ",".join(map(check, split_list(text)))


def _url(*schemes: str) -> Check:
    def check(text: str) -> str:
        try:
            parts = urlsplit(text := text.strip())
            _ = parts.port
        except ValueError:
            cause = "has an invalid host or port; percent-encode characters such as / and # in a password"
            raise InvalidInputError("", cause) from None
        if parts.scheme not in schemes or (parts.scheme.startswith("http") and not parts.hostname):
            raise InvalidInputError("", f"must be a URL that starts with {':// or '.join(schemes)}://")
        return text

    return check


def _origin(text: str) -> str:
    parts = urlsplit(_url("https", "http")(text))
    if parts.path.strip("/") or parts.query:
        raise InvalidInputError("", f"{quoted(text)} must be an origin without a path")
    return text.rstrip("/")


def _hosts(text: str) -> str:
    hosts = split_list(text)
    for host in hosts:
        with_port = re.fullmatch(r"([^:]+):[0-9]+", host)
        # Django never matches an entry with a port, so the name alone must be listed too.
        if "/" in host or (with_port and not {with_port[1], "*"} & {*hosts}):
            raise InvalidInputError("", f"{quoted(host)} must be a host name without a scheme, port or path")
    return ",".join(hosts)


def _network(text: str) -> str:
    try:
        return str(ip_network(text))
    except ValueError:
        cause = f"{quoted(text)} must be an address, or a network such as 10.1.2.0/24 with no host bits set"
        raise InvalidInputError("", cause) from None


def _field_key(text: str) -> str:
    try:
        if len(base64.urlsafe_b64decode(text)) == _FERNET_KEY_BYTES:
            return text
    except ValueError:
        pass
    raise InvalidInputError("", "each key must be 32 bytes in URL-safe base64 (44 characters)")


def _log_level(text: str) -> str:
    if (level := text.strip().upper()) not in logging.getLevelNamesMapping():
        raise InvalidInputError("", f"must be DEBUG, INFO, WARNING or ERROR, not {quoted(text)}")
    return level


def _group_roles(text: str) -> str:
    for pair in text.split(","):
        if pair.rpartition("=")[2].strip() not in _ROLES:
            raise InvalidInputError("", f"{quoted(pair)} must be GROUP=ROLE, with one of {', '.join(_ROLES)}")
    return text


CHECKS: Final[Mapping[str, Check]] = {
    "NFV_PROFILE": lambda text: parse_choice("", text, ("development", "test", "production")),
    "PORT": lambda text: str(parse_port("", text, low=0)),
    "ALLOWED_HOSTS": _hosts,
    "PORTAL_URL": _url("https", "http"),
    "PORTAL_ORIGINS": _each(_origin),
    "WEBHOOK_NETWORKS": _each(_network),
    "LOG_LEVEL": _log_level,
    "DATABASE_URL": _url("postgresql", "postgres"),
    "VALKEY_URL": _url("redis", "rediss", "unix"),
    "FIELD_KEYS": _each(_field_key),
    "OIDC_URL": _url("https", "http"),
    "OIDC_ROLES": _group_roles,
    "OIDC_DEFAULT_ROLE": lambda text: parse_choice("", text, _ROLES),
}
