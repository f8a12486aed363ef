"""The state of a Python network function: a bounded key-value store."""

import hashlib
import marshal
from collections.abc import Callable
from typing import Any, Final

ENTRIES_MAX: Final = 65_536
VALUE_BYTES_MAX: Final = 248
_KEY_BYTES_MAX: Final = 39
_MARSHAL_VERSION: Final = 2  # later versions encode equal values differently
_ABSENT: Final = object()

Key = bytes | str | int | tuple[bytes | str | int, ...]


class State:
    """Works like a dictionary that cannot be listed. Values are copied: assign one again after changing it.

    Args:
        read: returns the stored bytes of a key.

    Attributes:
        changes: encoded entries that the agent stores once the packet is done; empty bytes mark a deletion.
    """

    __iter__ = None

    def __init__(self, read: Callable[[bytes], bytes | None] = lambda key: None) -> None:
        self._read = read
        self.changes: dict[bytes, bytes] = {}

    def get(self, key: Key, default: Any = None) -> Any:
        """Return a value, or ``default``."""
        encoded = _encoded(key)
        value = self.changes[encoded] if encoded in self.changes else self._read(encoded)
        return marshal.loads(value) if value else default  # noqa: S302 - written by this class

    def __getitem__(self, key: Key) -> Any:
        if (value := self.get(key, _ABSENT)) is _ABSENT:
            raise KeyError(key)
        return value

    def __contains__(self, key: Key) -> bool:
        return self.get(key, _ABSENT) is not _ABSENT

    def __setitem__(self, key: Key, value: Any) -> None:
        encoded = _marshalled(value)
        if len(encoded) > VALUE_BYTES_MAX:
            raise ValueError(
                f"a state value has at most {VALUE_BYTES_MAX} bytes; this one has {len(encoded)}"
            )
        self.changes[_encoded(key)] = encoded

    def __delitem__(self, key: Key) -> None:
        if key in self:
            self.changes[_encoded(key)] = b""


def _encoded(key: Key) -> bytes:
    encoded = b"=" + key if isinstance(key, bytes) else _marshalled(key)
    return encoded if len(encoded) <= _KEY_BYTES_MAX else b"#" + hashlib.blake2s(encoded).digest()


def _marshalled(value: Any) -> bytes:
    try:
        return marshal.dumps(value, _MARSHAL_VERSION)
    except ValueError:
        raise TypeError(
            f"state holds only numbers, text, bytes and containers of them, not {value!r}"
        ) from None
