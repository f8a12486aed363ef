"""Lists the sockets that accept new connections. Source: proc_net(5)."""

import contextlib
import struct
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path
from typing import Final

_PROC_NET: Final = Path("/proc/thread-self/net")
_UNCONNECTED: Final = {"tcp": "0A", "udp": "07"}


def listeners(protocol: str) -> Iterator[tuple[str, int]]:
    """Yield address and port of each listening ``tcp`` or ``udp`` socket in this thread's network namespace."""
    for name in (protocol, f"{protocol}6"):
        with contextlib.suppress(FileNotFoundError), (_PROC_NET / name).open() as lines:
            for row in map(str.split, lines):
                if row[3] == _UNCONNECTED[protocol]:
                    address, _, port = row[1].partition(":")
                    words = struct.iter_unpack("!I", bytes.fromhex(address))
                    yield str(ip_address(b"".join(struct.pack("=I", *word) for word in words))), int(port, 16)
