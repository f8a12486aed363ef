"""Gives up root: a user that needs no account, few capabilities, and no way back."""

import contextlib
import ctypes
import os
import struct
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from nfvportal.datapath.linux.syscalls import die_with_parent, libc_call

CAPABILITIES: Final = {
    "dac_read_search": 2,
    "net_bind_service": 10,
    "net_admin": 12,
    "net_raw": 13,
    "perfmon": 38,
    "bpf": 39,
}
# Above the ranges that distributions, systemd and containers hand out. A container may map only the first 65,536.
USERS: Final = range(1_900_000_000, 2_000_000_000)
NOBODY: Final = 65_534
_CHANGES_USER: Final = 1 << 0 | 1 << 6 | 1 << 7 | 1 << 8  # chown, setgid, setuid, setpcap
_HEADER: Final = struct.pack("=Ii", 0x20080522, 0)
_GET_PDEATHSIG, _SET_DUMPABLE, _CAPBSET_DROP = 2, 4, 24
_SET_SECUREBITS, _SET_NO_NEW_PRIVS, _CAP_AMBIENT = 28, 38, 47
_AMBIENT_RAISE: Final = 2
# NOROOT and NO_SETUID_FIXUP, both locked: user 0 gains nothing at exec, and access(2) respects the capabilities.
_SECUREBITS: Final = 0b1111


def user_for(name: str) -> int | None:
    """Return the ID of the user and group for a name; ``None`` if this process cannot become another user."""
    if _permitted() & _CHANGES_USER != _CHANGES_USER:
        return None
    own = USERS[zlib.crc32(name.encode()) % len(USERS)]
    return next((one for one in (own, NOBODY) if _is_mapped(one, "uid") and _is_mapped(one, "gid")), None)


def hand_over(folder: str, user: int) -> None:
    """Give a folder with all that is in it to a user. Links are not followed: that user may have made them."""
    for _, _, files, descriptor in os.fwalk(folder):
        os.fchown(descriptor, user, user)
        for name in files:
            with contextlib.suppress(FileNotFoundError):
                os.chown(name, user, user, dir_fd=descriptor, follow_symlinks=False)


def drop(user: int | None, capabilities: Iterable[str]) -> None:
    """Become a user, and keep only these capabilities, also in the programs that this process runs."""
    kept = [number for number in map(CAPABILITIES.__getitem__, capabilities) if _permitted() >> number & 1]
    death_signal, parent = ctypes.c_int(), os.getppid()
    libc_call("prctl", _GET_PDEATHSIG, ctypes.byref(death_signal))
    with contextlib.suppress(PermissionError):  # an ordinary user has nothing to give up here
        libc_call("prctl", _SET_SECUREBITS, _SECUREBITS)
        for number in set(range(_permitted().bit_length())).difference(kept):
            libc_call("prctl", _CAPBSET_DROP, number)
    if user is not None:
        with contextlib.suppress(PermissionError):  # some user namespaces forbid it
            os.setgroups([])
        os.setresgid(user, user, user)
        os.setresuid(user, user, user)
    mask = sum(1 << number for number in kept)
    libc_call("capset", _HEADER, struct.pack("=6I", *[mask & 0xFFFFFFFF] * 3, *[mask >> 32] * 3))
    for number in kept:
        libc_call("prctl", _CAP_AMBIENT, _AMBIENT_RAISE, number, 0, 0)
    libc_call("prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    libc_call("prctl", _SET_DUMPABLE, 0)  # its children must not reach its memory
    if death_signal.value:  # a change of user clears it
        die_with_parent(death_signal.value, parent)


def _permitted() -> int:
    sets = (ctypes.c_uint32 * 6)()
    libc_call("capget", _HEADER, sets)
    return int(sets[1] | sets[4] << 32)


def _is_mapped(number: int, kind: str) -> bool:
    path = Path(f"/proc/self/{kind}_map")
    if not path.exists():  # the kernel has no user namespaces
        return True
    rows = (map(int, line.split()) for line in path.read_text().splitlines())
    return any(first <= number < first + count for first, _, count in rows)
