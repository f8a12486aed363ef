"""Restricts the files of a process. Source: linux/landlock.h; the system call numbers are the same on all CPUs."""

import contextlib
import os
import stat
import struct
from collections.abc import Iterable
from typing import Final

from nfvportal.datapath.linux.syscalls import libc_call

_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_GET_VERSION = _PATH_BENEATH = 1
_EXECUTE, _WRITE_FILE, _READ_FILE, _READ_DIR, _MAKE_CHAR, _MAKE_BLOCK, _TRUNCATE = (
    1 << bit for bit in (0, 1, 2, 3, 6, 11, 14)
)
_READ: Final = _EXECUTE | _READ_FILE | _READ_DIR
_OF_FILES: Final = _EXECUTE | _WRITE_FILE | _READ_FILE | _TRUNCATE
# From this version on, signals and abstract sockets can be limited to the process and its descendants.
_SCOPES_SINCE, _SCOPES = 6, 0b11


def restrict(reads: Iterable[str], writes: Iterable[str]) -> bool:
    """Allow the calling thread only these paths and what lies below them; return false without Landlock."""
    try:
        version = libc_call("syscall", _CREATE_RULESET, 0, 0, _GET_VERSION)
    except OSError:
        return False
    handled = (1 << 12 + min(version, 3)) - 1  # 13 rights, then one more in each of the versions 2 and 3
    attributes = struct.pack("=3Q", handled, 0, _SCOPES if version >= _SCOPES_SINCE else 0)
    ruleset = libc_call("syscall", _CREATE_RULESET, attributes, len(attributes), 0)
    try:
        for paths, rights in ((reads, _READ), (writes, handled & ~(_MAKE_CHAR | _MAKE_BLOCK))):
            for path in paths:
                with contextlib.suppress(FileNotFoundError, NotADirectoryError, PermissionError):
                    _allow(ruleset, path, rights)
        libc_call("syscall", _RESTRICT_SELF, ruleset, 0)
    finally:
        os.close(ruleset)
    return True


def _allow(ruleset: int, path: str, rights: int) -> None:
    descriptor = os.open(path, os.O_PATH)
    try:
        allowed = rights if stat.S_ISDIR(os.fstat(descriptor).st_mode) else rights & _OF_FILES
        libc_call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, struct.pack("=Qi", allowed, descriptor), 0)
    finally:
        os.close(descriptor)
