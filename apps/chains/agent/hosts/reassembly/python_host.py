"""The process of an MPTCP-aware Python NF."""

import socket

from apps.chains.agent.fast.exits import Desk
from apps.chains.agent.fast.functions import HostedFunction
from apps.chains.agent.fast.slots import JOURNAL
from apps.chains.agent.hosts.base import FunctionHost
from apps.chains.agent.hosts.packages.host import PackageHost
from apps.chains.agent.hosts.reassembly.stage import StreamStage
from apps.chains.agent.shared.runs import Emit
from apps.chains.engine.packets.packet import Packet, parse
from apps.chains.formats.device_spec import NfSpec


class StreamHost(FunctionHost):
    """Shows a built-in NF the reassembled packets in place of each original, and applies its verdict to that."""

    is_direct = False

    def __init__(self, spec: NfSpec, desk: Desk, emit: Emit) -> None:
        super().__init__(spec.key, desk, emit, is_alone=True)
        self._stage = StreamStage(is_inline=spec.reassembly == "inline")

    def run(self, end: socket.socket) -> None:
        """Serve until the socket closes."""
        self._stage.start(self.instances[0], end)
        super().run(end)

    def _process(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        outcome = self._stage.reassembler.take(bytes(packet.data), at_us)
        for frame in outcome.frames:
            self.memory.write(
                JOURNAL, bytes(8)
            )  # commits the previous frame: the journal has room for only one
            if not super()._process(function, parse(frame), at_us, end) and self._stage.is_inline:
                self._stage.block(outcome.connection)
                return False
        return outcome.may_pass


class PackageStreamHost(StreamHost, PackageHost):
    """The same for an NF from a package."""

    def _process(self, function: HostedFunction, packet: Packet, at_us: int, end: socket.socket) -> bool:
        is_released = self._releases is not None and super()._is_released(bytes(packet.data))
        return is_released or super()._process(function, packet, at_us, end)

    def _release(self, key: bytes) -> None:
        if not self._stage.reassembler.release(key):
            super()._release(key)

    def _is_released(self, frame: bytes) -> bool:
        return self._stage.reassembler.is_released(parse(frame).flow_key()) or super()._is_released(frame)
