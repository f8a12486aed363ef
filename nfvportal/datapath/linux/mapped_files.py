"""Takes the pages that were needed only at start-up out of this process's resident set."""

import mmap
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.syscalls import libc_call

# In smaps: the addresses and the file of a read-only mapping, and how much of it the dynamic linker has changed.
_READ_ONLY: Final = re.compile(rb"^(\w+)-(\w+) r-.p .* (/.*)\n(?:.*\n)*?Anonymous: +(\d+)", re.MULTILINE)


def release_startup_memory() -> None:
    """Release the code of LLVM, if it is loaded, and the heap that was freed after compiling the agent's sources."""
    release_library("libllvmlite")
    with suppress(AttributeError):  # only glibc has it
        libc_call("malloc_trim", 0)


def release_library(name: str) -> None:
    """Unmap the unchanged pages of the files whose name begins with ``name``.

    The library stays usable: the kernel maps a page again when it is used. Until then, the page is ordinary page cache.
    """
    with suppress(OSError):  # no smaps in this kernel, or locked memory
        for start, end, path, changed_kb in _READ_ONLY.findall(Path("/proc/self/smaps").read_bytes()):
            if path.rpartition(b"/")[2].startswith(name.encode()) and not int(changed_kb):
                libc_call("madvise", int(start, 16), int(end, 16) - int(start, 16), mmap.MADV_DONTNEED)
