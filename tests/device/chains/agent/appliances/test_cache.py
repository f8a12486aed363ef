"""The caching proxy: it serves what it may, and breaks nothing that works without it."""

import base64
import contextlib
import hashlib
import http.client
import http.server
import socket
import socketserver
import struct
import threading
from pathlib import Path

import pytest

from apps.chains.engine.programs.library import shipped_manifests
from nfvportal.datapath.linux.commands import run_command
from nfvportal.datapath.linux.syscalls import inside_network, write_sysctls
from tests.bed.inline import CLIENT, CLIENT_6, SERVER, SERVER_6, SERVER_ROLE, running_box
from tests.bed.network import HERE, add_machines, at, ip, wire
from tests.device.chains.agent.appliances.appliance_chains import (
    FILE,
    FILE_DIGEST,
    between,
    curl,
    program,
    serve,
)
from tests.device.chains.agent.foreign_bed import with_tool
from tests.support.waiting import PATIENCE_S, wait_until

PASSES, WEB = (0, FILE_DIGEST, ""), f"http://{SERVER}"
INTRANET, CLOSED, NARROW = "192.0.2.21", "192.0.2.22", ("198.51.100.2", "2001:db8:3::2")
WINDOWS, GUEST = "192.0.2.23", "10.1.0.11"
CACHE = shipped_manifests()["nginx_cache"]


@pytest.mark.parametrize("is_router", [False, True], ids=["transparent", "routed"])
@with_tool("nginx")
@pytest.mark.long(unless=["transparent"])
def test_the_caching_proxy_serves_the_second_request_itself(tmp_path, is_router):
    with running_box(tmp_path, is_router=is_router) as box:
        requests = serve(box.server, 80, 81)
        serve(box.client, 80)
        box.deploy(between(program(CACHE)))
        box.wait_passes()
        for server, client in ((WEB, CLIENT), (f"http://[{SERVER_6}]", CLIENT_6)):
            results = [
                curl(box.client, f"{server}/{path}") for path in ("a%2Fb?c", "a%2Fb?c", "private", "private")
            ]
            assert results == [(0, FILE_DIGEST, status) for status in ("MISS", "HIT", "MISS", "MISS")]
            assert requests[-3:] == [(client, "/a%2Fb?c"), (client, "/private"), (client, "/private")]
        assert curl(box.client, f"{WEB}/a%2Fb?c", "-H", "Cache-Control: no-cache")[2] == "BYPASS"
        assert curl(box.client, WEB, "--data-binary", "@-", body=FILE) == PASSES
        assert curl(box.client, f"{WEB}:81/") == curl(box.server, f"http://{CLIENT}/") == PASSES
        wait_until(
            lambda: any(
                (row or {}).get("cache_hits") == 2 for row in box.samples(SERVER_ROLE)["nf_counters"]
            ),
            "the hits are counted",
        )
        assert list(tmp_path.glob("**/programs/*/cache/*")), "it is stored in the state folder"
        if is_router:
            uploads_find_the_path_mtu(box, tmp_path)


def uploads_find_the_path_mtu(box, directory):
    """The server's machine becomes a router to a narrow path."""
    far = "far"
    add_machines(far)
    wire(box.server, "far", far, "eth0")
    with at(box.server):
        write_sysctls({"net/ipv4/ip_forward": "1", "net/ipv6/conf/all/forwarding": "1"})
    for server, router, own in zip(
        NARROW, (SERVER, SERVER_6), ("198.51.100.1/24", "2001:db8:3::1/64 nodad"), strict=True
    ):
        ip(box.server, f"address add {own} dev far")
        ip(box.server, f"route add {server} dev far mtu lock 1300")
        ip(far, f"address add {server}/{own.partition('/')[2]} dev eth0")
        ip(far, f"route add default via {own.partition('/')[0]}")
        ip(HERE, f"route add {server} via {router}")
    serve(far, 80)
    with at(box.client):
        for server in NARROW:
            link = http.client.HTTPConnection(server, 80, timeout=PATIENCE_S)
            link.request("POST", "/", FILE)
            assert link.getresponse().read().decode() == FILE_DIGEST
    (pid_file,) = directory.glob("**/nginx.pid")
    with Path(f"/proc/{pid_file.read_text().strip()}/ns/net").open() as space, inside_network(space.fileno()):
        for server, client in zip(NARROW, (CLIENT, CLIENT_6), strict=True):
            assert " mtu 1300" in run_command(["ip", "route", "get", server, "from", client])


class _Application(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.request_count = getattr(self, "request_count", 0) + 1
        if self.path == "/events":
            self._begin(200, {"Content-Type": "text/event-stream", "Connection": "close"})
            self.wfile.write(b"data: first\n")
            self.server.is_over.wait(PATIENCE_S)
        elif self.headers["If-None-Match"]:
            self._begin(304, {"ETag": '"1"'})
        else:
            body = {"/large": FILE, "/count": b"%d" % self.request_count}.get(self.path, self.server.text)
            caching = "no-cache" if self.path in ("/unsure", "/count") else "max-age=600"
            caching += ", public" * (self.path == "/logo")
            age = {"Age": "590"} if self.path == "/aged" else {}
            self._begin(200, {"Content-Length": len(body), "Cache-Control": caching, "ETag": '"1"', **age})
            self.wfile.write(body)

    def do_PUT(self):
        self.server.text = self.rfile.read(int(self.headers["Content-Length"]))
        self._begin(204, {})

    def _begin(self, status, headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def log_message(self, *_):
        pass


def ask(path, method="GET", body=None, **headers):
    """Return status, body and X-Cache-Status."""
    with contextlib.closing(http.client.HTTPConnection(SERVER, timeout=PATIENCE_S)) as link:
        link.request(method, path, body, {name.replace("_", "-"): value for name, value in headers.items()})
        response = link.getresponse()
        return response.status, response.read(), response.headers["X-Cache-Status"]


@with_tool("nginx")
@pytest.mark.long
def test_what_works_without_the_cache_works_with_it(tmp_path):
    with running_box(tmp_path, is_router=False) as box:
        is_over = threading.Event()
        with at(box.server):
            for address in (INTRANET, CLOSED):
                ip(box.server, f"address add {address}/24 dev eth0")
            hook = "type filter hook input priority 0"
            denial = f"ip saddr {GUEST} tcp dport 80 reject with tcp reset"
            run_command(["nft", f"table ip own {{ chain input {{ {hook}; {denial}; }}; }}"])
            for address in (SERVER, INTRANET):
                server = socketserver.ThreadingTCPServer((address, 80), _Application)
                server.is_over, server.text, server.daemon_threads = is_over, b"old", True
                threading.Thread(target=server.serve_forever, daemon=True).start()
        box.deploy(between(program(CACHE, cache_mb=9, bypass=[INTRANET, "2001:db8:9::/48"])))
        box.wait_passes()
        with at(box.client):
            with pytest.raises(ConnectionRefusedError):  # so a client tries the next address
                socket.create_connection((CLOSED, 80), PATIENCE_S)

            assert [ask("/note") for _ in range(2)] == [(200, b"old", "MISS"), (200, b"old", "HIT")]
            ip(box.client, f"address add {GUEST}/24 dev eth0")
            with pytest.raises(ConnectionRefusedError):  # so it gets no cached page either
                socket.create_connection((SERVER, 80), PATIENCE_S, (GUEST, 0))
            assert ask("/note", "PUT", b"new")[0] == 204
            assert [ask("/note") for _ in range(2)] == [(200, b"new", "EXPIRED"), (200, b"new", "HIT")]

            for path, status in (("/account", "MISS"), ("/logo", "HIT")):
                assert [ask(path, Cookie="user=ann")[2], ask(path)[2]] == ["MISS", status]

            assert [ask("/large") for _ in range(2)] == [(200, FILE, "MISS")] * 2
            assert [ask("/aged") for _ in range(2)] == [(200, b"new", "MISS"), (200, b"new", "REVALIDATED")]
            assert ask("/unsure", If_None_Match='"1"')[0] == 304

            stream = http.client.HTTPConnection(SERVER, timeout=PATIENCE_S / 2)
            stream.request("GET", "/events")
            assert stream.getresponse().readline() == b"data: first\n"
            is_over.set()

            with socket.create_connection((SERVER, 80), PATIENCE_S) as link:
                link.sendall(b"GET /unsure HTTP/1.0\r\nHost: web.test\r\nAuthorization: Bearer one\r\n\r\n")
                link.shutdown(socket.SHUT_WR)
                assert link.makefile("rb").read().endswith(b"new")

            # Only a bypassed server gets several requests on one connection.
            for address, counts in ((SERVER, [b"1", b"1"]), (INTRANET, [b"1", b"2"])):
                link = http.client.HTTPConnection(address, timeout=PATIENCE_S)
                assert [link.request("GET", "/count") or link.getresponse().read() for _ in counts] == counts
        windows_logins_stay_with_their_users(box)


class _WindowsServer(_Application):
    """Logs a connection in, as IIS does. It responds before it reads the body, and allows caching."""

    user, is_challenged = None, False
    CHALLENGE = base64.b64encode(b"NTLMSSP\0" + struct.pack("<I8xI16x", 2, 0x202)).decode()

    def do_GET(self):
        scheme, _, token = self.headers.get("Authorization", "").partition(" ")
        message, challenge = base64.b64decode(token), "NTLM"
        if message[8:9] == b"\1":
            self.is_challenged, challenge = True, f"{scheme} {self.CHALLENGE}"
        elif message[8:9] == b"\3" and self.is_challenged:
            size, _, at = struct.unpack_from("<HHI", message, 36)
            self.user = message[at : at + size]
        assert "Nfvportal-Connection" not in self.headers
        if self.user is None:
            self._begin(401, {"WWW-Authenticate": challenge, "Content-Length": 0})
        size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        if self.user is not None:
            body = b"%s %s %d" % (self.user, self.client_address[0].encode(), size)
            self._begin(200, {"Content-Length": len(body), "Cache-Control": "max-age=600"})
            self.wfile.write(body)

    do_POST = do_GET  # noqa: N815


def log_in(link, scheme, kind, user=b"", body=None):
    message = b"NTLMSSP\0" + struct.pack("<I24xHHI", kind, len(user), len(user), 44) + user
    headers = {"Authorization": f"{scheme} {base64.b64encode(message).decode()}"} if kind else {}
    link.request("POST" if body else "GET", "/me", body, headers)
    response = link.getresponse()
    return response.status, response.read().decode()


def windows_logins_stay_with_their_users(box):
    class Server(socketserver.ThreadingTCPServer):
        daemon_threads = True

    with at(box.server):
        ip(box.server, f"address add {WINDOWS}/24 dev eth0")
        servers = [Server((WINDOWS, 80), _WindowsServer)]
        Server.address_family = socket.AF_INET6
        servers.append(Server((SERVER_6, 80), _WindowsServer))
    for server in servers:
        threading.Thread(target=server.serve_forever, daemon=True).start()
    for host, client in ((WINDOWS, CLIENT), (f"[{SERVER_6}]", CLIENT_6)):
        digest = hashlib.sha256(f"carol {client} 0".encode()).hexdigest()
        assert curl(box.client, f"http://{host}/me", "--ntlm", "-u", "carol:secret") == (0, digest, "")
    with at(box.client):
        # Several users of one host, as on a terminal server.
        first, second, third = (http.client.HTTPConnection(WINDOWS, timeout=PATIENCE_S) for _ in range(3))
        assert log_in(first, "", 0) == log_in(first, "NTLM", 1, body=FILE) == (401, "")
        assert log_in(second, "Negotiate", 1) == log_in(third, "NTLM", 3, b"nobody") == (401, "")
        assert log_in(first, "NTLM", 3, b"ann", FILE) == (200, f"ann {CLIENT} {len(FILE)}")
        assert log_in(second, "Negotiate", 3, b"bob") == (200, f"bob {CLIENT} 0")
        for link, user in ((first, "ann"), (second, "bob")) * 2:
            assert log_in(link, "", 0) == (200, f"{user} {CLIENT} 0")
        for number in range(1, 100):  # a client cannot name another's connection
            link = http.client.HTTPConnection(WINDOWS, timeout=PATIENCE_S)
            link.request("GET", "/me", headers={"Nfvportal-Connection": f"{number} {CLIENT} {WINDOWS}:80"})
            assert link.getresponse().status == 401
