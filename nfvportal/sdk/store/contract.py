"""The values and errors of a store, and what a backend implements."""

from collections.abc import Generator, Mapping
from typing import Final, NamedTuple, Protocol

from nfvportal.common.checks import number_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError

KEY_MAX, VALUE_MAX = 256, 8192
TTL_MIN_S, TTL_MAX_S = 1.0, 1e6
RETRY_S: Final = 0.1


class Entry(NamedTuple):
    """A value and its version. A later write has a higher version, also after the key was deleted."""

    value: str
    version: int


class Change(NamedTuple):
    """The new state of a key; ``entry`` is ``None`` if it was deleted or expired."""

    key: str
    entry: Entry | None


class StoreError(Exception):
    """A request to a store failed."""


class StoreUnavailableError(StoreError):
    """No member served the request in time. It changed nothing, and never will."""


class UncertainWriteError(StoreError):
    """A write was sent but not confirmed. It takes effect at most once: already, later or never."""


class StoreAccessError(StoreError):
    """The credentials are not valid, or do not allow the request. It changed nothing."""


class LockTimeoutError(StoreError):
    """Another client held the lock for the whole waiting time."""


class VersionConflictError(StoreError):
    """The key does not have the version ``if_version``. ``current`` is its entry, or ``None``."""

    def __init__(self, key: str, current: Entry | None) -> None:
        super().__init__(f"{key!r} has version {current.version}" if current else f"{key!r} does not exist")
        self.current = current


class Write(NamedTuple):
    """A put, or a delete if ``value`` is ``None``."""

    key: str
    value: str | None
    if_version: int | None = None
    ttl_s: float | None = None


def checked_delete(key: str, if_version: int | None) -> Write:
    """Return a delete within the limits that all backends share, or raise ``InvalidInputError``."""
    if if_version is not None:
        whole_of("if_version", if_version, 0, 2**63 - 1)
    return Write(text_of("key", key, KEY_MAX, 1), None, if_version)


def checked_put(key: str, value: str, if_version: int | None, ttl_s: float | None) -> Write:
    """Return a put within the limits that all backends share, or raise ``InvalidInputError``."""
    if ttl_s is not None:
        number_of("ttl_s", ttl_s, TTL_MIN_S, TTL_MAX_S)
    return checked_delete(key, if_version)._replace(value=text_of("value", value, VALUE_MAX), ttl_s=ttl_s)


def check_prefix(key: str, prefix: str) -> None:
    """Raise ``InvalidInputError`` for a key that does not start with a prefix."""
    if not key.startswith(prefix):
        raise InvalidInputError("key", f"must start with {prefix!r}")


class Update(NamedTuple):
    """Changed entries under a prefix, or all of them if ``is_snapshot``."""

    entries: Mapping[str, Entry | None]
    is_snapshot: bool = False

    def apply(self, known: dict[str, Entry]) -> list[Change]:
        """Bring a copy up to date, and return what changed in it."""
        changes = [Change(key, entry) for key, entry in self.entries.items() if known.get(key) != entry]
        if self.is_snapshot:
            changes += [Change(key, None) for key in known if key not in self.entries]
            changes.sort(key=lambda change: change.entry.version if change.entry else 0)
        for key, entry in changes:
            if entry is None:
                del known[key]
            else:
                known[key] = entry
        return changes


class Backend(Protocol):
    """A thread-safe client, created from the fields of a connection file. Failures are ``StoreError``."""

    def get(self, key: str, timeout_s: float) -> Entry | None:
        """Read a key, linearizably."""

    def items(self, prefix: str, timeout_s: float) -> dict[str, Entry]:
        """Read all keys under a prefix, linearizably."""

    def write(self, write: Write, timeout_s: float) -> int:
        """Apply a write at most once; return the version of a put."""

    def updates(self, prefix: str, timeout_s: float) -> Generator[Update, None, None]:
        """Yield a snapshot, then changes. About once a second, an empty update confirms that there are none."""

    def close(self) -> None:
        """Release sockets and threads. Later requests fail."""
