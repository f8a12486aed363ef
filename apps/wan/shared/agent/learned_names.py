"""Reads the answers of DNS that leave a gateway, as long as a class of traffic is known by a name.

Those have passed its firewall, or are its own: what strangers send to it tells nothing.
"""

import asyncio
import contextlib
import socket
import time
from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from apps.wan.formats.pair_spec import QueuedClass
from apps.wan.qos.engine.name_book import NameBook
from apps.wan.qos.engine.traffic_classes import prefix_match
from nfvportal.datapath.plane.packet_filter import Op, Step, assembled, attach
from nfvportal.datapath.plane.packet_ring import ETH_P_ALL

DNS_PORT, MAX_BYTES = 53, 1500
_ANSWERS: Final = assembled(
    (
        Step(Op.LOAD, Op.PACKET_TYPE),
        Step(Op.IF_EQUAL, Op.OUTGOING, "", "none"),
        Step(Op.LOAD_BYTE, 0),
        Step(Op.SHIFT_RIGHT, 4),
        Step(Op.IF_EQUAL, 4, "4"),
        Step(Op.IF_EQUAL, 6, "6", "none"),
        *(
            step
            for version, protocol_at, udp_at in (("4", 9, 20), ("6", 6, 40))
            for step in (
                Step(Op.LOAD_BYTE, protocol_at, label=version),
                Step(Op.IF_EQUAL, socket.IPPROTO_UDP, "", "none"),
                Step(Op.LOAD_HALF, udp_at),
                Step(Op.IF_EQUAL, DNS_PORT, "answer", "none"),
            )
        ),
        Step(Op.RETURN, MAX_BYTES, label="answer"),
        Step(Op.RETURN, 0, label="none"),
    )
)
# So many answers are read in a turn, at most: a flood of them must not keep the gateway from its probes.
TURN_COUNT, TURN_S = 200, 0.1


class LearnedNames:
    """For the thread of the event loop alone."""

    def __init__(self) -> None:
        self._book = NameBook()
        self._reader: asyncio.Task[None] | None = None

    def watch(self, classes: Iterable[QueuedClass]) -> dict[QueuedClass, QueuedClass]:
        """Listen for the names of these classes; return each with the addresses that are known so far."""
        classes = set(classes)
        names = {match.name for each in classes for match in each.match if match.name}
        self._book.watch(names)
        if not names and self._reader is not None:
            self._reader.cancel()
        elif names and (self._reader is None or self._reader.done()):
            self._reader = asyncio.create_task(self._read(), name="wan-names")
        return {each: self._with_addresses(each) if names else each for each in classes}

    def _with_addresses(self, each: QueuedClass) -> QueuedClass:
        found = (one for match in each.match for one in self._book.addresses(match.name, time.monotonic()))
        return replace(each, match=(*each.match, *map(prefix_match, found)))

    async def _read(self) -> None:
        kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK
        with socket.socket(socket.AF_PACKET, kind, socket.htons(ETH_P_ALL)) as opened:
            attach(opened, _ANSWERS)
            while True:
                await asyncio.sleep(TURN_S)
                with contextlib.suppress(OSError):  # also when no more has come
                    for _ in range(TURN_COUNT):
                        packet = opened.recv(MAX_BYTES)
                        headers_bytes = 28 if packet.startswith(b"\x45") else 48
                        self._book.hear(packet[headers_bytes:], time.monotonic())
