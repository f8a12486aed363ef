"""A stand-in for systemd, which this machine may lack: it holds the guard's socket, and runs the guard's real command.

The tests in ``tests/external/vm`` use the real one.
"""

import contextlib
import os
import re
import shlex
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

from nfvportal.agent import guard
from nfvportal.agent.service import UNITS, Service
from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER

SO_SNDBUFFORCE = 32
# Waits until the request has been carried out.
SYSTEMCTL = '#!/bin/sh\necho "$*" >"{0}/requests"; read -r _ <"{0}/replies"\n'


class Systemd:
    """Serves ``systemctl`` for the agent of a folder, in the network namespace in which ``netfilter`` was opened."""

    def __init__(self, service: Service, netfilter: socket.socket) -> None:
        self.service, self.requests = service, []
        self._netfilter = netfilter

    def guard_start(self) -> None:
        """Run what the guard's unit runs."""
        unit = (self.service.root / UNITS / guard.SERVICE).read_text()
        command = shlex.split(re.search(r"^ExecStart=(.*)", unit, re.MULTILINE)[1])
        subprocess.run(command, stdout=self._netfilter, check=True)

    def serve(self, folder: Path) -> None:
        """Answer requests until an empty one."""
        while request := (folder / "requests").read_text().strip():
            self.requests.append(request)
            if request == f"restart {guard.SERVICE}":
                self.guard_start()
            elif request.startswith("stop") and ".socket" in request:
                self._netfilter.close()
            (folder / "replies").write_text("\n")


@contextlib.contextmanager
def running_systemd(folder: Path, netfilter: socket.socket | None = None) -> Iterator[Systemd]:
    """Install the service of the agent in ``folder``, under ``folder/root``. Processes started within find it."""
    root = folder / "root"
    (root / "run/systemd/system").mkdir(parents=True)
    for name in ("requests", "replies"):
        os.mkfifo(root / name)
    (root / "systemctl").write_text(SYSTEMCTL.format(root))
    (root / "systemctl").chmod(0o755)
    netfilter = netfilter or socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    with contextlib.suppress(PermissionError):
        netfilter.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, 1 << 25)
    systemd = Systemd(Service(folder, root), netfilter)
    serving = threading.Thread(target=systemd.serve, args=(root,), daemon=True)
    serving.start()
    try:
        with netfilter, mock.patch.dict(os.environ, PATH=f"{root}:{os.environ['PATH']}"):
            systemd.service.install(["true"])
            yield systemd
    finally:
        (root / "requests").write_text("")
        serving.join()
