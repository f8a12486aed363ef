"""Frames for programs that track connections."""

from ipaddress import ip_address

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import TCP, UDP

SYN, ACK, PUSH = 0x02, 0x10, 0x18


def datagram(payload: bytes, port: int = 4000, src: str = "10.0.0.1", dst: str = "192.0.2.1") -> bytes:
    """Return a UDP frame from a source port."""
    return build_frame(FrameParts(ip_address(src).packed, ip_address(dst).packed, UDP, payload, port, 7000))


class Connection:
    """Both directions of a TCP connection to port 80."""

    def __init__(self, port: int) -> None:
        self._ends = (ip_address("10.0.0.1").packed, port), (ip_address("192.0.2.1").packed, 80)
        self._next = [1000, 9000]

    def handshake(self) -> list[bytes]:
        """Return the first three frames."""
        return [self.send(b"", flags=SYN), self.send(b"", True, SYN | ACK), self.send(b"", flags=ACK)]

    def send(self, payload: bytes, is_reply: bool = False, flags: int = PUSH) -> bytes:
        """Return the next segment of a direction."""
        (src, src_port), (dst, dst_port) = self._ends[is_reply], self._ends[not is_reply]
        seq, ack = self._next[is_reply], self._next[not is_reply] if flags & ACK else 0
        self._next[is_reply] += len(payload) + bool(flags & SYN)
        return build_frame(
            FrameParts(src, dst, TCP, payload, src_port, dst_port, seq=seq, ack=ack, tcp_flags=flags)
        )
