"""Finds the election settings of an etcd member.

etcd publishes only its command line. Its ``ETCD_*`` variables and its configuration file, which replaces both, can be
read only on its own host.
"""

import re
import socket
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from apps.cluster.agent.probes.tcp_sockets import LISTEN, socket_owners, tcp_sockets

NAMES: Final = ("pre-vote", "election-timeout")
FILE: Final = "config-file"
FILE_MAX_BYTES: Final = 256_000
# Matches YAML and JSON. Agents have no YAML parser, and no nested section has these keys.
_SETTING: Final = re.compile(rf"""(?:^|[{{,])[ \t]*["']?({"|".join(NAMES)})["']?\s*:\s*(\w+)""", re.MULTILINE)


def settings_find(connected: socket.socket, command: Sequence[str]) -> tuple[Mapping[str, str], bool]:
    """Return the explicit settings of the member at the other end, and whether the others have their defaults."""
    with suppress(OSError):
        inodes = _listeners(connected)
        if inodes and (settings := _process_settings(inodes, tuple(command))) is not None:
            return settings, True
    flags = _flags(command)
    if flags.get(FILE):
        return {}, False
    # A member that is reachable without this flag has its configuration elsewhere.
    return {name: flags[name] for name in NAMES if name in flags}, "listen-client-urls" in flags


def file_settings(content: bytes) -> dict[str, str]:
    """Return the election settings in a configuration file."""
    encoding = "utf-16" if content.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig"
    lines = content.decode(encoding, errors="replace").splitlines()
    return dict(_SETTING.findall("\n".join(re.sub(r"(^|\s)#.*", "", line) for line in lines)))


def _flags(command: Sequence[str]) -> dict[str, str]:
    flags = {}
    for word, after in zip(command, [*command[1:], "-"], strict=False):
        if word.startswith("-"):
            name, equals, value = word.lstrip("-").partition("=")
            flags[name] = value if equals else "true" if after.startswith("-") else after
    return flags


def _listeners(connected: socket.socket) -> frozenset[int]:
    """Return the inodes of the listening sockets behind a connection; none if they are on another host."""
    host, port = connected.getpeername()[:2]
    if host != connected.getsockname()[0] and not ip_address(host).is_loopback:
        return frozenset()
    ends = {(address, port) for address in (host, "0.0.0.0", "::")}
    return frozenset(one.inode for one in tcp_sockets(LISTEN) if one.local in ends)


@lru_cache(maxsize=256)
def _process_settings(inodes: frozenset[int], command: tuple[str, ...]) -> Mapping[str, str] | None:
    """Return the settings of the listening process, if they are readable. A restart changes the inodes."""
    for pid, _ in socket_owners(inodes):
        process = Path(f"/proc/{pid}")
        with suppress(OSError):
            if _strings(process / "cmdline") != command:  # a proxy
                continue
            variables = dict(entry.partition("=")[::2] for entry in _strings(process / "environ"))
            settings = {
                name: variables.get(f"ETCD_{name.upper().replace('-', '_')}", "") for name in (*NAMES, FILE)
            } | _flags(command)
            if not (path := settings[FILE]):
                return {name: settings[name] for name in NAMES if settings[name]}
            file = process / ("root" if path.startswith("/") else "cwd") / path.lstrip("/")
            if file.is_file():
                with file.open("rb") as opened:
                    return file_settings(opened.read(FILE_MAX_BYTES))
    return None


def _strings(file: Path) -> tuple[str, ...]:
    return tuple(file.read_text(errors="replace").split("\0")[:-1])
