"""Changes that a killed process leaves either whole or not at all.

Whoever changes memory that outlives it notes first what was there. A step begins with ``begin`` and is final as soon as
another number is the current one, which is one write of the caller's. Who follows a dead process calls ``undo`` and
repeats the step. Only the order of writes matters: a killed process has done all before some line, and nothing after.
"""

from typing import Final

from nfvportal.plane.jit.kernels import compiled, inlined
from nfvportal.plane.memory import in_order, load64, store64

CHANGES_MAX: Final = 4095
JOURNAL_BYTES: Final = 16 * (CHANGES_MAX + 1)
NO_STEP: Final = -1


@inlined
def begin(journal: int, number: int) -> None:
    """Begin step ``number``: what the last one changed is final."""
    store64(journal, 0)
    in_order()
    store64(journal + 8, number)
    in_order()


@inlined
def note(journal: int, address: int) -> None:
    """Note the eight bytes at an address, of which some are about to change; nothing if ``journal`` is 0."""
    if journal:
        count = load64(journal)
        place = journal + 16 + 16 * count
        store64(place, address)
        store64(place + 8, load64(address))
        in_order()
        store64(journal, count + 1)
        in_order()


@inlined
def put64(journal: int, address: int, value: int) -> None:
    """Change eight bytes."""
    note(journal, address)
    store64(address, value)


@compiled
def undo(journal: int, number: int) -> None:
    """Take back what an unfinished step ``number`` changed; nothing if it had not begun. May itself be repeated."""
    if load64(journal + 8) == number:
        for place in range(journal + 16 * load64(journal), journal, -16):
            store64(load64(place), load64(place + 8))
        in_order()
        store64(journal + 8, NO_STEP)
