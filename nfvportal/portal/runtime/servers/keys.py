"""Compares this server's keys with those that the database was used with.

With another ``SECRET_KEY`` a server would reject the sessions of the others. Without one of their ``FIELD_KEYS`` it
could not decrypt their secrets, and they could not decrypt its own.
"""

import hmac
import socket
from typing import Final

from django.conf import settings
from django.db import connection, transaction
from django.utils import timezone

from nfvportal.common.layout import COMMAND
from nfvportal.portal.runtime.servers.models import KeyFingerprint, Server

SECRET_KEY: Final = "SECRET_KEY"  # noqa: S105  the setting's name
FIELD_KEYS: Final = "FIELD_KEYS"
_LOCK: Final = 0x6E66766B  # "nfvk"


class KeyMismatchError(Exception):
    """This server's keys do not fit the database; the message names the setting and the remedy."""


def keys_problem() -> str:
    """Return how this server's keys differ from the recorded ones; empty if they fit, or none are recorded."""
    if is_database_built_in() or not _has_tables():
        return ""
    recorded = set(KeyFingerprint.objects.values_list("setting", "fingerprint"))
    own = {(FIELD_KEYS, _fingerprint(key)) for key in settings.FIELD_KEYS}
    missing = {setting for setting, _ in recorded - own - {(SECRET_KEY, _fingerprint(settings.SECRET_KEY))}}
    problems = []
    # The only server may change its SECRET_KEY: that just logs all users out.
    if SECRET_KEY in missing and not _is_only_server():
        problems.append("SECRET_KEY differs from the one that this database is used with")
    if FIELD_KEYS in missing:
        problems.append("FIELD_KEYS lacks a key that encrypts secrets in this database")
    return ", and ".join(problems)


def server_register() -> None:
    """Record this server and its keys. Does nothing before the first migration, or with the built-in database.

    Raises:
        KeyMismatchError: its keys do not fit; nothing is recorded.
    """
    if is_database_built_in():
        return
    with transaction.atomic():
        _lock()
        if problem := keys_problem():
            raise KeyMismatchError(
                f"{problem}. Copy secrets.json from a working server to {settings.PATHS.secrets}. "
                f"If you changed the keys on purpose, run `{COMMAND} keys --accept`."
            )
        if _has_tables():
            _record()


def keys_accept() -> None:
    """Replace the recorded keys with this server's."""
    with transaction.atomic():
        _lock()
        own = [_fingerprint(key) for key in settings.FIELD_KEYS]
        KeyFingerprint.objects.filter(setting=FIELD_KEYS).exclude(fingerprint__in=own).delete()
        _record()


def has_several_servers() -> bool:
    """Whether more than one server has used this database."""
    return Server.objects.count() > 1


def _record() -> None:
    secret = _fingerprint(settings.SECRET_KEY)
    KeyFingerprint.objects.filter(setting=SECRET_KEY).exclude(fingerprint=secret).delete()
    KeyFingerprint.objects.get_or_create(setting=SECRET_KEY, fingerprint=secret)
    # Only the first key encrypts, so a new key can be distributed at the end of the list before it is used.
    for key in settings.FIELD_KEYS[:1]:
        KeyFingerprint.objects.get_or_create(setting=FIELD_KEYS, fingerprint=_fingerprint(key))
    host_name, state_dir = _identity()
    Server.objects.update_or_create(
        host_name=host_name, state_dir=state_dir, defaults={"started_at": timezone.now()}
    )


def _identity() -> tuple[str, str]:
    return socket.gethostname(), str(settings.PATHS.state.resolve())


def _is_only_server() -> bool:
    return list(Server.objects.values_list("host_name", "state_dir")[:2]) == [_identity()]


def _fingerprint(key: str) -> str:
    return hmac.digest(key.encode(), b"nfvportal key fingerprint", "sha256").hex()[:16]


def is_database_built_in() -> bool:
    """No other server can use the database of ``nfvportal up``, and ``keys --accept`` cannot after a failed start."""
    return bool(connection.settings_dict["HOST"] == str(settings.PATHS.run))


def _has_tables() -> bool:
    with connection.cursor() as cursor:
        cursor.execute("SELECT to_regclass(%s)", [KeyFingerprint._meta.db_table])
        return bool(cursor.fetchone()[0])


def _lock() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])
