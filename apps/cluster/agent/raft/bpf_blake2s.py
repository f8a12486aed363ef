"""Keyed BLAKE2s as BPF instructions, so that the kernel can tell a member's datagram from a forged one.

Source: RFC 7693, 2.6 to 3.3. Only for processors that store the lowest byte first.
"""

from typing import Final

from nfvportal.datapath.linux import bpf_code as op

BLOCK_BYTES: Final = 64
STATE_BYTES: Final = 160  # the hash, the work of a round, the message in its order
_WORK, _WORDS = 32, 96  # places in it
_START: Final = (
    0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19,
)  # fmt: skip
_ORDERS: Final = (
    "0123456789abcdef",
    "ea489fd61c02b753",
    "b8c052fdae367194",
    "7931dcbe265a40f8",
    "905724afe1bc683d",
    "2c6a0b834d75fe19",
    "c51fed4a0763928b",
    "db7ec13950f4862a",
    "6fe9b308c2d714a5",
    "a2847615fb9e3cd0",
)
_MIXED: Final = (
    (0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15),
    (0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14),
)  # fmt: skip


def hash_stack(code: op.Code, key: bytes, message: int, size: int, state: int, tag_bytes: int) -> None:
    """Leave the tag of a message at ``state``; registers 0 to 5 are lost. The program needs ``add_functions``.

    Args:
        message: place on the stack, a multiple of 4, of whole blocks, the last filled up with zeros. The block before
            it gets the key.
        size: bytes of the message, at least one.
        state: place on the stack of ``STATE_BYTES``.

    Complexity: about 4000 instructions are run per block, and as many for the key.
    """
    for at, word in enumerate(_START):
        first = word ^ 0x01010000 ^ len(key) << 8 ^ tag_bytes if at == 0 else word
        code.do(op.PUT_32, 10, 0, state + 4 * at, first)
    padded = key.ljust(BLOCK_BYTES, b"\0")
    for at in range(0, BLOCK_BYTES, 4):
        code.do(op.PUT_32, 10, 0, message - BLOCK_BYTES + at, int.from_bytes(padded[at : at + 4], "little"))
    for at in range(-BLOCK_BYTES, size, BLOCK_BYTES):
        is_last = at + BLOCK_BYTES >= size
        count = BLOCK_BYTES + (size if is_last else at + BLOCK_BYTES)
        for register, place in ((1, message + at), (2, state)):
            code.do(op.COPY, register, 10)
            code.do(op.ADD, register, value=place)
        code.do(op.SET_32, 3, value=_START[4] ^ count)
        code.do(op.SET_32, 4, value=_START[6] ^ 0xFFFFFFFF * is_last)
        code.call_own("compress")


def add_functions(code: op.Code) -> None:
    """Put what ``hash_stack`` calls behind the end of the program.

    Written out for each block and round it would be 70 kB, and sockets take programs of 20 kB.
    """
    code.place("compress")  # 1: the block, 2: the state, 3 and 4: what differs from block to block
    code.do(op.COPY, 6, 1)
    code.do(op.COPY, 7, 2)
    for at in range(8):
        code.do(op.LOAD_32, 0, 7, 4 * at)
        code.do(op.STORE_32, 7, 0, _WORK + 4 * at)
        code.do(op.PUT_32, 7, 0, _WORK + 32 + 4 * at, _START[at])
    code.do(op.STORE_32, 7, 3, _WORK + 48)
    code.do(op.STORE_32, 7, 4, _WORK + 56)
    for order in _ORDERS:
        for at, digit in enumerate(order):
            code.do(op.LOAD_32, 0, 6, 4 * int(digit, 16))
            code.do(op.STORE_32, 7, 0, _WORDS + 4 * at)
        code.do(op.COPY, 5, 7)
        code.call_own("round")
    for at in range(0, 32, 4):
        code.do(op.LOAD_32, 0, 7, at)
        for other in (_WORK + at, _WORK + 32 + at):
            code.do(op.LOAD_32, 1, 7, other)
            code.do(op.XOR_32, 0, 1)
        code.do(op.STORE_32, 7, 0, at)
    code.leave()
    code.place("round")  # 5: the state
    for turn, places in enumerate(_MIXED):
        _mix(code, [_WORK + 4 * place for place in places], _WORDS + 8 * turn)
    code.leave()


def _mix(code: op.Code, places: list[int], words: int) -> None:
    """Mix two words of the message into four of the work, which registers 0 to 3 hold meanwhile."""
    for register, place in enumerate(places):
        code.do(op.LOAD_32, register, 5, place)
    for word, (far, near) in enumerate(((16, 12), (8, 7))):
        code.do(op.LOAD_32, 4, 5, words + 4 * word)
        code.do(op.ADD_32, 0, 1)
        code.do(op.ADD_32, 0, 4)
        _xor_and_turn(code, 3, 0, far)
        code.do(op.ADD_32, 2, 3)
        _xor_and_turn(code, 1, 2, near)
    for register, place in enumerate(places):
        code.do(op.STORE_32, 5, register, place)


def _xor_and_turn(code: op.Code, target: int, source: int, bits: int) -> None:
    code.do(op.XOR_32, target, source)
    code.do(op.COPY_32, 4, target)
    code.do(op.SHIFT_RIGHT_32, target, value=bits)
    code.do(op.SHIFT_LEFT_32, 4, value=32 - bits)
    code.do(op.OR_32, target, 4)
