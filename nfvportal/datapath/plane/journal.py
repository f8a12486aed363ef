"""Changes that a killed process leaves either whole or not at all.

Whoever changes memory that outlives it notes first what was there. A step begins with ``begin`` and is final as soon as
another number is the current one, which is one write of the caller's. After a death, ``undo_within`` lets the next
process repeat it. Only the order of writes matters: a killed process has done all before some line, and nothing after.
"""

from typing import Final

from nfvportal.datapath.plane.jit.kernels import inlined
from nfvportal.datapath.plane.memory import in_order, load64, store64
from nfvportal.datapath.plane.shared_memory import MemoryGroup, SharedMemory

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


def undo_within(group: MemoryGroup, memory: SharedMemory, at: int, number: int) -> None:
    """Take back what an unfinished step ``number`` changed; nothing if it had not begun. May itself be repeated.

    The journal lies at an offset in ``memory``. Its writer is not trusted: only the memory of ``group`` is restored.
    """
    count = memory.get(at)
    if memory.get(at + 8) == number and 0 <= count <= CHANGES_MAX:
        for place in range(at + 16 * count, at, -16):
            if holder := group.holder_of(address := memory.get(place), 8):
                holder.write(address - holder.address, memory.read(place + 8, 8))
    memory.fill({0: 0, 8: NO_STEP}, at)
