"""Orders what plain Python reads and writes in memory that the kernel or another process uses at the same time.

Unlike x86-64, an Arm CPU may reorder accesses to different addresses. Compiled code has ``memory.load_shared`` and
``memory.store_shared`` for this, and BPF has ``Code.load_shared``.
"""

import ctypes
import mmap
import threading


def barrier() -> None:
    """Let all CPUs see this thread's earlier reads and writes before its later ones.

    Python has no fence. A lock's release waits for all earlier accesses, an acquisition holds back all later ones, and
    Arm keeps a release before the next acquisition. The lock is new, so that no thread or fork can find it taken.
    """
    lock = threading.Lock()
    lock.acquire()
    lock.release()
    lock.acquire()


def publish(memory: mmap.mmap, at: int, value: int, kind: type[ctypes.c_int64 | ctypes.c_uint32]) -> None:
    """Write an aligned number after all earlier accesses, in one store.

    ``struct.pack_into`` would write zeros first, and assigning a slice may write each byte twice.
    """
    barrier()
    kind.from_buffer(memory, at).value = value
