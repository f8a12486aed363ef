"""Carries a program's UDP datagrams to one collector. Its namespace still has no route to any network."""

import logging
import socket
import threading
from typing import Final

from apps.chains.engine.programs.collector import Collector
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import write_sysctls

logger = logging.getLogger(__name__)
DATAGRAM_MAX: Final = 65_535


class CollectorRelay(threading.Thread):
    """Create it in the server's namespace, call ``listen`` in the program's, and then start it."""

    def __init__(self, collector: Collector) -> None:
        super().__init__(daemon=True)
        self._address, self._target = collector.address, (str(collector.address), collector.port)
        family = socket.AF_INET if collector.address.version == 4 else socket.AF_INET6
        self._outside = socket.socket(family, socket.SOCK_DGRAM)
        self._inside: socket.socket

    def listen(self) -> None:
        """Take the collector's address on the loopback interface, hidden from the packets of the chain."""
        write_sysctls({"net/ipv4/conf/all/arp_ignore": "8", "net/ipv6/conf/lo/disable_ipv6": "0"})
        if not self._address.is_loopback:
            options = ["nodad"] * (self._address.version == 6)
            run_command(["ip", "address", "add", str(self._address), "dev", "lo", *options])
        self._inside = socket.socket(self._outside.family, socket.SOCK_DGRAM)
        self._inside.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"lo")
        self._inside.bind(self._target)

    def run(self) -> None:
        """Relay until the process ends."""
        is_failing = False
        while True:
            datagram = self._inside.recv(DATAGRAM_MAX)
            try:
                self._outside.sendto(datagram, self._target)
            except OSError as error:
                if not is_failing:
                    logger.warning("cannot send to the collector %s, port %d: %s", *self._target, error)
                is_failing = True
            else:
                is_failing = False
