"""Downloads of which 80 % of the bytes are long TLS connections, and the rest short HTTP ones.

The TLS handshake is a recorded real one, and its records hold random bytes: encrypting would take the cores under test.
"""

import contextlib
import multiprocessing
import random
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from nfvportal.datapath.linux.syscalls import die_with_parent
from tests.bed.inline import SERVER
from tests.bed.network import at
from tests.benchmarks.chains_bulk import busy_s
from tests.unit.chains.agent.programs.traffic import tls_flights

CLIENTS, TLS_BYTES, HTTP_BYTES, HTTP_PER_TLS = 8, 20_000_000, 100_000, 50
RULES = """
alert tls any any -> any any (msg:"name"; tls.sni; content:"watched.example"; sid:100001;)
alert http any any -> any any (msg:"path"; http.uri; content:"/watched"; sid:100002;)
alert tcp any any -> any any (msg:"word"; flow:to_client; content:"WATCHED-WORD"; sid:100003;)
"""
_RANDOM = random.Random(1).randbytes(HTTP_BYTES)
_RECORDS = (b"\x17\x03\x03" + (15_995).to_bytes(2) + _RANDOM[:15_995]) * 50
_HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\nConnection: close\r\n\r\n" % HTTP_BYTES
_WATCHED = _RANDOM[:50_000] + b"WATCHED-WORD" + _RANDOM[50_012:]


class Downloads:
    """The server runs while ``served`` does, and ``run`` is the clients."""

    def __init__(self):
        self._flights = tls_flights("TLSv1_3", "watched.example")

    @contextlib.contextmanager
    def served(self, box):
        with at(box.server):
            listeners = [socket.create_server(("", port)) for port in (443, 80)]
        server = multiprocessing.get_context("fork").Process(target=self._serve, args=(listeners,))
        server.start()
        try:
            yield
        finally:
            server.kill()
            server.join()
            for listener in listeners:
                listener.close()

    def _serve(self, listeners):
        die_with_parent()
        for listener, respond in [*zip(listeners, (self._send_tls, _send_http), strict=True)] * CLIENTS:
            threading.Thread(target=_accept, args=(listener, respond)).start()
        threading.Event().wait()

    def _shake_hands(self, connection, *, is_server):
        for is_reply, data in self._flights:
            if is_reply == is_server:
                connection.sendall(data)
            else:
                _receive(connection, len(data))

    def _send_tls(self, connection):
        self._shake_hands(connection, is_server=True)
        for _ in range(TLS_BYTES // len(_RECORDS)):
            connection.sendall(_RECORDS)

    def run(self, box, cycles):
        """Return the Gbit/s of all clients, and the machine's busy cores per Gbit/s."""
        began_s, began_busy_s = time.monotonic(), busy_s()
        with ThreadPoolExecutor(CLIENTS) as pool:
            list(pool.map(self._cycle, [box] * CLIENTS * cycles))
        gigabits = CLIENTS * cycles * (TLS_BYTES + HTTP_PER_TLS * HTTP_BYTES) * 8 / 1e9
        return gigabits / (time.monotonic() - began_s), (busy_s() - began_busy_s) / gigabits

    def _cycle(self, box):
        with at(box.client):
            with socket.create_connection((SERVER, 443), 30) as connection:
                self._shake_hands(connection, is_server=False)
                _receive(connection, TLS_BYTES)
            for number in range(HTTP_PER_TLS):
                with socket.create_connection((SERVER, 80), 30) as connection:
                    path = b"/other" if number % 20 else b"/watched"
                    connection.sendall(b"GET %s HTTP/1.1\r\nHost: example.com\r\n\r\n" % path)
                    _receive(connection, len(_HEAD) + HTTP_BYTES)


def _accept(listener, respond):
    while True:
        with listener.accept()[0] as connection:
            respond(connection)


def _send_http(connection):
    connection.sendall(_HEAD + (_WATCHED if b"/watched" in connection.recv(1000) else _RANDOM))


def _receive(connection, size):
    room = bytearray(min(size, 1 << 18))
    while size:
        count = connection.recv_into(room, min(size, len(room)))
        assert count, "the connection ended early"
        size -= count
