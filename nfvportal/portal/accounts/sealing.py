"""Secrets that the portal must be able to read again are sealed in the database (Fernet, several keys for rotation).

Secrets within settings are told by their names. They go in and never come out: what is shown or exported goes through
``without_secrets``, what is stored through ``with_sealed_secrets``.
"""

import json
import re
from collections.abc import Callable
from typing import Any, Final

from cryptography.fernet import Fernet, InvalidToken, MultiFernet
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured

SECRET: Final = re.compile("key|secret|token|password", re.IGNORECASE)
HIDDEN: Final = "secret"
_SEALED: Final = "sealed:"


def without_secrets(value: Any) -> Any:
    """Return settings without what opens something, told by its name; whether there is a secret may be known.

    >>> without_secrets({"probe": {"port": 1, "key": "ab"}, "tokens": [7], "has_new_secret": True, "password": ""})
    {'probe': {'port': 1, 'key': 'secret'}, 'tokens': 'secret', 'has_new_secret': True, 'password': ''}
    """
    return _secrets_changed(value, lambda secret: HIDDEN)


def with_sealed_secrets(value: Any) -> Any:
    """Return settings whose secrets only the portal can read."""
    return _secrets_changed(value, lambda secret: _SEALED + seal(json.dumps(secret)))


def with_open_secrets(value: Any) -> Any:
    """Return sealed settings as they were."""

    def opened(secret: Any) -> Any:
        is_sealed = isinstance(secret, str) and secret.startswith(_SEALED)
        return json.loads(unseal(secret.removeprefix(_SEALED))) if is_sealed else secret

    return _secrets_changed(value, opened)


def with_kept_secrets(value: Any, known: Any) -> Any:
    """Return settings that somebody read without their secrets and sends back, with the known secrets again.

    >>> with_kept_secrets({"key": "secret", "port": 2}, {"key": "ab", "port": 1})
    {'key': 'ab', 'port': 2}

    An item of a list may have moved, and keeps its secrets only if it is otherwise unchanged.

    >>> with_kept_secrets([{"port": 3}, {"key": "secret", "port": 1}], [{"key": "ab", "port": 1}])
    [{'port': 3}, {'key': 'ab', 'port': 1}]
    """
    if isinstance(value, list) and isinstance(known, list):
        return _with_kept_items(value, known)
    if not isinstance(value, dict) or not isinstance(known, dict):
        return value
    return {
        name: known[name]
        if each == HIDDEN and name in known and SECRET.search(name)
        else with_kept_secrets(each, known.get(name))
        for name, each in value.items()
    }


def hidden_fields(field: str, value: object) -> set[str]:
    """Return the fields below ``field`` that hold the placeholder of a secret."""
    found = set()
    pending = [(field, "", value)]
    while pending:
        at, name, value = pending.pop()
        if isinstance(value, dict):
            pending += [(f"{at}.{key}", key, each) for key, each in value.items()]
        elif isinstance(value, list):
            pending += [(f"{at}[{index}]", "", each) for index, each in enumerate(value)]
        elif value == HIDDEN and SECRET.search(name):
            found.add(at)
    return found


def _with_kept_items(items: list[Any], known: list[Any]) -> list[Any]:
    stored: dict[str, list[Any]] = {}
    for item in known:
        if (shown := without_secrets(item)) != item:
            stored.setdefault(json.dumps(shown, sort_keys=True), []).append(item)
    if not stored:
        return items
    return [same.pop(0) if (same := stored.get(json.dumps(item, sort_keys=True))) else item for item in items]


def _secrets_changed(value: Any, change: Callable[[Any], Any]) -> Any:
    if isinstance(value, list):
        return [_secrets_changed(each, change) for each in value]
    if isinstance(value, dict):
        return {
            name: change(each)
            if each and each is not True and SECRET.search(str(name))
            else _secrets_changed(each, change)
            for name, each in value.items()
        }
    return value


def seal(secret: str) -> str:
    """Return the secret encrypted with the newest key."""
    return _keys().encrypt(secret.encode()).decode()


def unseal(sealed: str) -> str:
    """Return the secret.

    Raises:
        ImproperlyConfigured: none of the keys in ``FIELD_KEYS`` opens it.
    """
    try:
        return _keys().decrypt(sealed.encode()).decode()
    except InvalidToken as error:
        raise ImproperlyConfigured(
            "no key in FIELD_KEYS decrypts this secret; was a key removed too early?"
        ) from error


def can_unseal(sealed: str) -> bool:
    """Whether one of the keys in ``FIELD_KEYS`` opens it."""
    try:
        unseal(sealed)
    except ImproperlyConfigured:
        return False
    return True


def _keys() -> MultiFernet:
    return MultiFernet([Fernet(key) for key in settings.FIELD_KEYS])
