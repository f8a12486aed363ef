"""The keeper between a stand-in for nginx and a server on the loopback interface."""

import socket

import pytest

from apps.chains.agent.hosts.programs import kept_connections
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.fixture
def server():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE_S)
        yield listener


@pytest.fixture
def request_on(tmp_path, monkeypatch, server):
    monkeypatch.setattr(kept_connections, "ADDRESS", ("127.0.0.1", 0))
    keeper = kept_connections.ConnectionKeeper(tmp_path)
    keeper.start()

    def send(number):
        proxy = socket.create_connection(keeper._listener.getsockname(), PATIENCE_S)
        target = f"{number} 127.0.0.1 127.0.0.1:{server.getsockname()[1]}"
        proxy.sendall(f"GET / HTTP/1.1\r\nNfvportal-Connection: {target}\r\n\r\n".encode())
        return proxy

    return send


def accept_request(server):
    link = server.accept()[0]
    link.settimeout(PATIENCE_S)
    assert link.recv(100) == b"GET / HTTP/1.1\r\n\r\n"
    return link


def test_a_connection_that_the_server_closed_is_replaced(server, request_on):
    for response in (b"first", b"second"):
        with request_on(1) as proxy:
            with accept_request(server) as link:
                link.sendall(response)
            assert proxy.makefile("rb").read() == response


def test_an_idle_connection_is_closed(tmp_path, monkeypatch, server, request_on):
    monkeypatch.setattr(kept_connections, "IDLE_S", 0)
    with request_on(1) as proxy, accept_request(server) as link:
        assert (tmp_path / "kept/1").exists()
        proxy.close()
        assert link.recv(1) == b""
    wait_until(lambda: not (tmp_path / "kept/1").exists(), "the proxy no longer sends its requests here")


def test_a_new_client_displaces_only_an_idle_connection(monkeypatch, server, request_on):
    monkeypatch.setattr(kept_connections, "KEPT_MAX", 1)
    with request_on(1) as first, accept_request(server) as link:
        with request_on(2) as second:
            assert second.recv(1) == b""
        first.shutdown(socket.SHUT_WR)
        assert first.recv(1) == b""
        with request_on(3), accept_request(server):
            assert link.recv(1) == b""
