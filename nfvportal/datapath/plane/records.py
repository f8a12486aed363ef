"""Declares the layout of a record in shared memory once, for kernels and for Python.

>>> class Entry(Record):
...     size = word()
...     frame = room(100, align=64)
>>> Entry.size, Entry.frame, Entry.BYTES
(0, 64, 168)

A field's value is its offset, which a kernel compiles as a constant: ``load64(entry + Entry.size)``.
"""

from typing import NamedTuple, cast

WORD_BYTES = 8
LINE_BYTES = 64


class _Field(NamedTuple):
    size_bytes: int
    align: int


def room(size_bytes: int, *, align: int = WORD_BYTES) -> int:
    """Declare bytes. With a size of 0, the field marks where a part of variable length begins."""
    return cast(int, _Field(size_bytes, align))


def word(*, align: int = WORD_BYTES) -> int:
    """Declare a signed number or an address of 64 bits."""
    return room(WORD_BYTES, align=align)


def words(count: int) -> int:
    """Declare an array of words."""
    return room(count * WORD_BYTES)


class RecordType(type):
    """The type of ``Record`` classes, by which the compiler knows them."""


class Record(metaclass=RecordType):
    """Its subclasses list their fields in order. ``BYTES`` is the size, in whole words."""

    BYTES = 0

    def __init_subclass__(cls) -> None:
        end = 0
        for name, field in list(vars(cls).items()):
            if isinstance(field, _Field):
                start = _round_up(end, field.align)
                setattr(cls, name, start)
                end = start + field.size_bytes
        cls.BYTES = _round_up(end, WORD_BYTES)


def _round_up(offset: int, unit: int) -> int:
    return -(-offset // unit) * unit
