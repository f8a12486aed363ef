"""Kernel Multipath TCP transfers that change their subflow at chosen bytes."""

import contextlib
import ctypes
import select
import struct

import pytest

from nfvportal.lab.traffic.split_message import GREETING, connect, endpoints_set, multipath_socket, steer
from tests.bed.network import at
from tests.support.foreign import missing_tool
from tests.support.subflows import CAPTURES, MARKER
from tests.support.waiting import wait_until

needs_suricata = pytest.mark.skipif(bool(missing_tool("suricata")), reason="Suricata is not installed")
ALERT_RULE = (CAPTURES / "marker.rules").read_text()
DROP_RULE = ALERT_RULE.replace("alert tcp", "drop tcp")
PARAMS = {
    "suricata_ips": {"rules": DROP_RULE},
    "suricata_ids": {"rules": ALERT_RULE},
    **{type_: {"signatures": [{"name": "marker", "pattern": MARKER.decode()}]} for type_ in ("ids", "ips")},
}
_SOL_MPTCP, _MPTCP_TCPINFO, _TCP_INFO_BYTES, _SEGMENTS_IN_AT, _BYTES_SENT_AT = 284, 2, 208, 140, 200


class Transfer:
    """One connection with two subflows."""

    def __init__(self, hosts, greeting=GREETING):
        self._client_machine, self.received = hosts.client, b""
        with at(hosts.client):
            steer(0)
            self.client = connect(*hosts.listener.getsockname()[:2], hosts.sources[0], greeting)
        self.server = hosts.listener.accept()[0]
        self.sent = greeting
        wait_until(
            lambda: self._tcp_info(_SEGMENTS_IN_AT, "I")[1] >= 2, "the join is acknowledged", every_s=0.002
        )

    def _tcp_info(self, offset, form):
        """Return a field of each subflow's ``tcp_info``."""
        buffer = ctypes.create_string_buffer(
            struct.pack("4I", 16, 0, 0, _TCP_INFO_BYTES), 16 + 2 * _TCP_INFO_BYTES
        )
        size = ctypes.c_uint(len(buffer))
        assert not ctypes.CDLL(None).getsockopt(
            self.client.fileno(), _SOL_MPTCP, _MPTCP_TCPINFO, buffer, ctypes.byref(size)
        )
        return [struct.unpack_from(form, buffer, 16 + n * _TCP_INFO_BYTES + offset)[0] for n in (0, 1)]

    @property
    def bytes_sent(self):
        """On each subflow, with retransmissions."""
        return self._tcp_info(_BYTES_SENT_AT, "Q")

    def send(self, subflow, data):
        """Send on one subflow, once all earlier data has arrived."""
        self.wait_complete()
        with at(self._client_machine):
            steer(subflow)
        self._other = (1 - subflow, self.bytes_sent[1 - subflow])
        self.client.sendall(data)
        self.sent += data

    @property
    def has_reinjected(self):
        """Whether the other subflow has sent data since the last ``send``."""
        subflow, before = self._other
        return self.bytes_sent[subflow] > before

    def read(self):
        while select.select([self.server], [], [], 0)[0] and (data := self.server.recv(1 << 20)):
            self.received += data
        return self.received

    def wait_complete(self):
        wait_until(lambda: len(self.read()) >= len(self.sent), "the data has arrived", every_s=0.002)
        assert self.received == self.sent

    def close(self):
        self.client.close()
        self.server.close()


class Hosts(contextlib.ExitStack):
    """A client with two source addresses and a server, by the names of their machines."""

    def __init__(self, client, server, sources, address, rng):
        super().__init__()
        self.client, self.sources, self.rng = client, sources, rng
        with at(client):
            endpoints_set(sources)
        with at(server):
            self.listener = self.enter_context(multipath_socket(address))
        self.listener.bind((address, 0))
        self.listener.listen()

    def send_split(self, text):
        """Send text amid random bytes, and change the subflow at a random place in it."""
        rng, transfer = self.rng, Transfer(self)
        self.callback(transfer.close)
        first, cut = rng.randrange(2), rng.randrange(1, len(text))
        transfer.send(first, rng.randbytes(rng.randrange(5000)) + text[:cut])
        transfer.send(1 - first, text[cut:] + rng.randbytes(rng.randrange(1, 1000)))
        return transfer

    def check_blocking(self, count):
        """Assert that split markers never arrive whole, and that as many clean transfers arrive intact."""
        marked = [self.send_split(MARKER) for _ in range(count)]
        for _ in range(count):
            clean = self.send_split(MARKER.lower())
            for number in range(4):
                clean.send(number % 2, self.rng.randbytes(30_000))
            clean.wait_complete()
            assert min(clean.bytes_sent) >= 30_000
            clean.close()
        # Each sender tries again, on the subflow that the IPS has not dropped from too.
        for transfer in marked:
            wait_until(lambda one=transfer: one.has_reinjected or MARKER in one.read(), "a reinjection")
        self.send_split(b"follows the reinjections").wait_complete()
        assert not any(MARKER in transfer.read() for transfer in marked)
