"""Lets two-sided NFs take part in ARP and neighbour discovery.

These frames pass the classifier directly, because other traffic depends on them. Each two-sided NF gets a copy, at the
port on the sender's side. A bridge returns that copy from its other port, where it is discarded; the frames that an NF
creates itself leave the classifier, and are copied to the NFs that follow.
"""

import time
from collections.abc import Callable
from typing import Final

from apps.chains.agent.classifier.fast.routes import Route
from apps.chains.engine.packets.packet import parse

REMEMBER_S, REMEMBERED_MAX = 2.0, 8192
# Spanning tree, LACP and LLDP. Through the classifier, an appliance would seem to be part of a loop.
_SINGLE_LINK: Final = bytes.fromhex("0180c20000")


def is_link_frame(frame: bytes) -> bool:
    """Whether a frame concerns the link alone, so that no chain takes it."""
    packet = parse(frame)
    return not packet.ip_version or packet.is_for_neighbours


class LinkFrames:
    """``launch`` sends a frame to a two-sided NF."""

    def __init__(self, launch: Callable[[Route, bytes], None]) -> None:
        self._launch = launch
        self._copied_s: dict[tuple[int, bytes], float] = {}

    def copy(self, frame: bytes, routes: list[Route]) -> None:
        """Give these NFs a copy."""
        for route in () if frame.startswith(_SINGLE_LINK) else routes:
            self._copied_s.pop(key := _key(route, frame), None)
            self._copied_s[key] = time.monotonic()
            if len(self._copied_s) > REMEMBERED_MAX:
                del self._copied_s[next(iter(self._copied_s))]
            self._launch(route, frame)

    def is_own(self, frame: bytes, route: Route) -> bool:
        """Whether a frame that came out of an NF is to be sent on."""
        is_copy = time.monotonic() - self._copied_s.get(_key(route, frame), -REMEMBER_S) < REMEMBER_S
        return not is_copy and not frame.startswith(_SINGLE_LINK)


def _key(route: Route, frame: bytes) -> tuple[int, bytes]:
    return route.address, frame.rstrip(b"\0")  # a NIC pads short frames
