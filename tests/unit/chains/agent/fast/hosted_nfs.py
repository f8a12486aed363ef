"""Runs an NF on the fast path and as its reference implementation."""

import socket

from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.packets.packet import parse
from apps.chains.formats.device_spec import NfSpec
from tests.support.slots import SlotBench


class HereBench(SlotBench):
    """Its work is done in this process, when it is told to."""

    def __init__(self, spec: NfSpec) -> None:
        super().__init__(spec, has_process=False)

    def work(self) -> None:
        """Handle all packets that wait."""
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        ours.shutdown(socket.SHUT_WR)  # ends the loop, but still takes its figures and alerts
        with ours, theirs:
            self.host.bell = theirs
            self.host.serve(theirs)
        self.take_out()


def hosted_as_twin(type, params, frames, twin=None):
    """Likewise, but return the bench."""
    bench, twin = HereBench(NfSpec(type, type, params, 1, {1: 0})), twin or make_nf(type, params)
    frames, expected = list(frames), []
    for at_us, frame in frames:
        packet = parse(frame)
        expected.append(bytes(packet.data) if twin.process(packet, at_us) else None)
    bench.submit(frames)
    assert bench.finish() == expected
    assert bench.nf.function is not None
    assert bench.nf.function.nf.state() == twin.state()
    return bench
