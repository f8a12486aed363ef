"""Frames for programs that track connections."""

import contextlib
import ssl
import subprocess
import tempfile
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


def tls_flights(version: str, name: str) -> list[tuple[bool, bytes]]:
    """Return a real TLS handshake, request and response: for each flight, whether it is a reply, and its bytes."""
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    with tempfile.TemporaryDirectory() as folder:
        create = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -keyout key -out cert"
        subprocess.run(create.split(), cwd=folder, check=True, capture_output=True)
        server.load_cert_chain(f"{folder}/cert", f"{folder}/key")
        client.load_verify_locations(f"{folder}/cert")
    client.maximum_version = ssl.TLSVersion[version]
    inputs, output, flights = (ssl.MemoryBIO(), ssl.MemoryBIO()), ssl.MemoryBIO(), []
    ends = client.wrap_bio(inputs[0], output, server_hostname=name), server.wrap_bio(inputs[1], output, True)
    unsent = [b"request", b"response"]
    for turn in range(8):
        side = turn % 2
        with contextlib.suppress(ssl.SSLWantReadError):
            ends[side].do_handshake()
            if len(unsent) == 2 - side:
                ends[side].write(unsent.pop(0))
        if data := output.read():
            inputs[1 - side].write(data)
            flights.append((bool(side), data))
    return flights
