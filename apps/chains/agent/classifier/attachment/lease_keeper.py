"""Keeps the bypass of a fail-open attachment point off while its forwarder works without an agent.

The forwarder is confined, and cannot change nftables. So it first starts a shell that runs one file of the agent's
whenever the forwarder writes to a pipe. The shell ends with the forwarder, and the lease then expires.
"""

import contextlib
import os
import subprocess
from pathlib import Path
from typing import Final

from nfvportal.agent.files import replace_text

FILE: Final = "lease.nft"
# dd takes all requests that have queued up, so that none extends the lease later.
_SCRIPT: Final = """\
PATH=$PATH:/usr/sbin:/sbin
while [ "$(dd bs=4096 count=1)" ]; do [ -e "$0" ] && nft -f "$0"; done
"""


def renewal_store(folder: Path, commands: str) -> None:
    """Keep the nft commands that renew the lease; empty if there is no lease."""
    path = folder / FILE
    if not commands:
        path.unlink(missing_ok=True)
    elif not path.exists() or path.read_text() != commands:
        with contextlib.suppress(OSError):  # on a full disk, the bypass opens while the agent is away
            replace_text(path, commands)


class LeaseKeeper:
    """The forwarder's side. ``folder`` is the role's."""

    def __init__(self, folder: Path) -> None:
        requests, self._requests = os.pipe()
        os.set_blocking(self._requests, False)
        command = ["/bin/sh", "-c", _SCRIPT, str(folder / FILE)]
        self._shell = subprocess.Popen(command, stdin=requests, stderr=subprocess.DEVNULL)
        os.close(requests)

    def renew(self) -> None:
        """Have the lease renewed, without waiting for that."""
        with contextlib.suppress(OSError):
            os.write(self._requests, b".")
