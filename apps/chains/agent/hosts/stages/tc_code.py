"""What the tc programs of stages have in common. Register ``SKB`` keeps the packet."""

import mmap
import os
from contextlib import ExitStack
from typing import Final

from nfvportal.datapath.linux import bpf
from nfvportal.datapath.linux import bpf_code as op
from nfvportal.datapath.linux.bpf_code import Code

# linux/bpf.h: helpers, a flag of those that redirect, fields of __sk_buff, and verdicts.
LOOKUP, UPDATE, NOW, CLONE_REDIRECT, REDIRECT, LOAD_BYTES, REDIRECT_PEER = 1, 2, 5, 13, 23, 26, 155
TO_INGRESS: Final = 1
LENGTH, MARK, PROTOCOL, HAS_TAG, TAG, TAG_TYPE, GSO_SEGMENTS = 0, 8, 16, 20, 24, 28, 164
NEXT_PROGRAM, DROP, TAKEN = -1, 2, 4
SKB, STACK = 6, 10
# 2^64 divided by the golden ratio. The upper bits of a product with it depend on all bits of the other factor.
MIXING_FACTOR: Final = 0x9E3779B97F4A7C15


def shared_array(resources: ExitStack, name: str, size_bytes: int, count: int = 1) -> tuple[int, mmap.mmap]:
    """Like ``bpf.shared_memory``. The forwarder's children, which parse packets, do not get the mapping."""
    descriptor, memory = bpf.shared_memory(name, size_bytes, count)
    resources.callback(os.close, descriptor)
    memory.madvise(mmap.MADV_DONTFORK)
    return descriptor, resources.enter_context(memory)


def look_up(code: Code, descriptor: int, key_at: int) -> None:
    """Point register 0 to the value of the key on the stack; it is 0 without one."""
    code.load_map(1, descriptor)
    code.point(2, STACK, key_at)
    code.call(LOOKUP)


def count(code: Code, descriptor: int, at: int) -> None:
    """Add one to a word of shared memory. Register 2 gets its old value, and register 1 points to it."""
    code.load_memory(1, descriptor, at)
    code.do(op.SET, 2, value=1)
    code.do(op.EXCHANGE, 1, 2, value=op.IS_FETCH_ADD)


def send_copy(code: Code, interface: int) -> None:
    """Send a copy of the packet by an interface."""
    code.do(op.COPY, 1, SKB)
    code.do(op.SET, 2, value=interface)
    code.do(op.SET, 3, value=0)
    code.call(CLONE_REDIRECT)


def redirect(code: Code, interface: int, flags: int = 0, helper: int = REDIRECT) -> None:
    """End the program, and send the packet to an interface."""
    code.do(op.SET, 1, value=interface)
    code.do(op.SET, 2, value=flags)
    code.call(helper)
    code.leave(None)
