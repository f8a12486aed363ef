"""The thread that probes direct paths, and routes traffic over those that work."""

import contextlib
import logging
import select
import socket
import struct
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass
from math import inf
from typing import Final

from apps.wan.direct.agent.tunnel import DirectRoutes
from apps.wan.direct.engine.path_watch import PathWatch
from apps.wan.formats.direct_spec import DIRECT_INTERFACE, DIRECT_PROBE_PORT, DirectPeer, probe_address
from nfvportal.datapath.linux.realtime import use_realtime

logger = logging.getLogger(__name__)
# A sequence number, and whether the sender hears. WireGuard vouches for the source address.
_PROBE: Final = struct.Struct("!Q?")
_CS6: Final = 0xC0
# A peer is answered for so long after its last probe. One that is not heard gets a probe only this often.
ANSWER_FOR_S, UNHEARD_EVERY_S = 1.0, 0.1
READS_MAX: Final = 500


@dataclass(slots=True)
class Path:
    """The way to one peer. The event loop sets ``peer`` and ``is_dialling``, and the thread the rest."""

    peer: DirectPeer
    watch: PathWatch
    is_dialling: bool = False
    sequence: int = 0
    due_s: float = -inf


class DirectProber(threading.Thread):
    """Runs until ``stop``. ``paths`` are by their probe addresses; the mapping is replaced, and never changed."""

    def __init__(self, own_address: str, routes: DirectRoutes) -> None:
        super().__init__(name="wan-direct", daemon=True)
        self.paths: Mapping[str, Path] = {}
        self._routes, self._is_over = routes, False
        self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, DIRECT_INTERFACE.encode())
        self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_TOS, _CS6)
        self._socket.bind((own_address, DIRECT_PROBE_PORT))

    def stop(self) -> None:
        """End the thread, and wait for it."""
        self._is_over = True
        self.join()
        self._socket.close()

    def run(self) -> None:
        """Probe, and follow the verdicts."""
        use_realtime()
        while not self._is_over:
            paths, now_s = self.paths, time.monotonic()
            self._receive(paths, now_s)
            wake_s = min([now_s + UNHEARD_EVERY_S, *(self._turn(each, now_s) for each in paths.values())])
            try:
                self._routes.use(frozenset(each.peer for each in paths.values() if each.watch.is_usable))
            except OSError as error:
                logger.warning("could not change the routes of direct tunnels: %s", error)
            select.select([self._socket], [], [], max(0, wake_s - time.monotonic()))

    def _receive(self, paths: Mapping[str, Path], now_s: float) -> None:
        with contextlib.suppress(OSError):
            for _ in range(READS_MAX):
                data, (source, _) = self._socket.recvfrom(_PROBE.size)
                if source in paths and len(data) == _PROBE.size:
                    sequence, peer_hears = _PROBE.unpack(data)
                    paths[source].watch.take(now_s, sequence, peer_hears=peer_hears)

    def _turn(self, path: Path, now_s: float) -> float:
        """Judge a path, and send its probe if one is due; return when to look again."""
        watch, heard = path.watch, path.watch.hears
        watch.judge(now_s)
        is_answering = now_s < watch.heard_s + ANSWER_FOR_S
        if not (is_answering or path.is_dialling):
            return inf
        every_s = watch.interval_s if is_answering else max(watch.interval_s, UNHEARD_EVERY_S)
        if now_s >= path.due_s or path.due_s > now_s + every_s or watch.hears != heard:
            path.sequence, path.due_s = path.sequence + 1, now_s + every_s
            with contextlib.suppress(OSError):  # WireGuard may have no endpoint yet
                target = probe_address(path.peer.number), DIRECT_PROBE_PORT
                self._socket.sendto(_PROBE.pack(path.sequence, watch.hears), target)
        return min(path.due_s, watch.deadline_s if watch.hears else inf)
