"""Connections from ``box-client`` to ``box-web`` that stay open while their chains change."""

import select
import socket
from contextlib import ExitStack, contextmanager

from tests.bed.network import socket_of
from tests.bed.traffic import repeating
from tests.support.waiting import PATIENCE_S


class HeldConnections:
    """``pairs``: client and server end of each. ``leaks``: the datagrams that reached the denied port."""

    def __init__(self, stack):
        self._stack, self.pairs, self.leaks, self._listeners = stack, [], [], {}

    def open(self, address, port, count):
        if port not in self._listeners:
            self._listeners[port] = self._stack.enter_context(socket_of("box-web", "tcp", port=port))
            self._listeners[port].listen()
            self._listeners[port].settimeout(PATIENCE_S)
        for _ in range(count):
            client = self._stack.enter_context(socket_of("box-client", "tcp", port=None))
            client.settimeout(PATIENCE_S)
            client.connect((address, port))
            server = self._stack.enter_context(self._listeners[port].accept()[0])
            server.settimeout(PATIENCE_S)
            self.pairs.append((client, server))
        return self.pairs[-count:]

    def check(self):
        """Let the servers speak first: only a packet from inside could open a lost connection again."""
        for sender, receiver in ((1, 0), (0, 1)):
            for pair in self.pairs:
                pair[sender].sendall(b"x")
            assert [pair[receiver].recv(1) for pair in self.pairs] == [b"x"] * len(self.pairs)
        assert self.leaks == []


@contextmanager
def held_connections(server, denied_port):
    """Yield them; meanwhile the client keeps sending to a denied port."""
    with ExitStack() as stack:
        held = HeldConnections(stack)
        sender = stack.enter_context(socket_of("box-client", "udp"))
        receiver = stack.enter_context(socket_of("box-web", "udp", port=denied_port))

        def try_denied():
            sender.sendto(b"denied", socket.MSG_DONTWAIT, (server, denied_port))
            if select.select([receiver], [], [], 0)[0]:
                held.leaks.append(receiver.recv(99))

        stack.enter_context(repeating(try_denied, 0.005))
        yield held
