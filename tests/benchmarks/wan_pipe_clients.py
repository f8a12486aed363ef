"""The QUIC clients and the other bonding products of ``wan_pipe.py``. Downloads yield a counter of bytes."""

import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from tests.bed.network import Host, at, inside, on
from tests.bed.offline_wan import FIBER, LTE
from tests.bed.processes import run
from tests.bed.traffic import open_socket
from tests.bed.wan_specs import SERVER
from tests.device.wan.agent.bonding import BULK_PORT, LINES, downloading, serving
from tests.support.waiting import wait_until

QUIC_PORT, MPTCP_PORT, GLORYTUN_PORT, LARGE_BYTES = 4433, 8101, 5000, 10**9
# Ethernet, IP and UDP; QUIC's short header, stream frame and tag.
QUIC_OVERHEAD_BYTES = 42 + 45
TUNNEL_ENDS = {"a-gw": "10.77.0.1", "net": "10.77.0.2"}


def has_quic():
    return all(map(shutil.which, ("gtlsclient", "gtlsserver")))


@contextlib.contextmanager
def _running(node, *words):
    command = inside(node, *map(str, words))
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


@contextlib.contextmanager
def quic_server(sizes):
    """Serve a file of each size with ngtcp2, named after it."""
    with tempfile.TemporaryDirectory(prefix="nfvquic-") as folder:
        for size in (*sizes, LARGE_BYTES):
            with Path(folder, str(size)).open("wb") as file:
                file.truncate(size)
        key, certificate = f"{folder}/key", f"{folder}/certificate"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server"
        run(*request.split(), "-keyout", key, "-out", certificate)
        with _running("net", "gtlsserver", "-q", "-d", folder, SERVER, QUIC_PORT, key, certificate):
            wait_until(lambda: f":{QUIC_PORT}" in on("net", "ss -Huln"), "the QUIC server listens")
            yield


def _quic_client(size_bytes):
    return f"gtlsclient -q --exit-on-all-streams-close {SERVER} {QUIC_PORT} https://server/{size_bytes}"


def _quic_bytes():
    counters = (f"/sys/class/net/eth0/statistics/rx_{name}" for name in ("bytes", "packets"))
    size_bytes, count = map(int, run(*inside("host", "cat", *counters)).split())
    return size_bytes - QUIC_OVERHEAD_BYTES * count


def quic_fetch_s(size_bytes):
    before = _quic_bytes()
    with at("host"):
        began_s = time.monotonic()
        subprocess.run(_quic_client(size_bytes).split(), check=True, capture_output=True, timeout=60)
        elapsed_s = time.monotonic() - began_s
    assert _quic_bytes() - before > 0.9 * size_bytes, "the download is incomplete"
    return elapsed_s


@contextlib.contextmanager
def quic_downloads(count):
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(_running("host", *_quic_client(LARGE_BYTES).split()))
        yield _quic_bytes


@contextlib.contextmanager
def kernel_mptcp():
    """The gateway itself downloads over both lines, without tunnels."""
    for node in ("a-gw", "net"):
        on(node, "ip mptcp limits set subflows 2")
    on("a-gw", f"ip mptcp endpoint add {LTE} dev eth2 id 1 subflow")
    client = Host("a-gw").socket(socket.SOCK_STREAM, socket.AF_INET, socket.IPPROTO_MPTCP)
    client.bind((FIBER, 0))
    try:
        with (
            serving(MPTCP_PORT, socket.IPPROTO_MPTCP),
            downloading([client], (SERVER, MPTCP_PORT)) as count,
        ):
            yield count
    finally:
        on("a-gw", "ip mptcp endpoint delete id 1")


@contextlib.contextmanager
def glorytun(rates_bps):
    """The gateway downloads through glorytun 0.3, configured with the lines' mean rates."""
    with tempfile.NamedTemporaryFile("w") as key, contextlib.ExitStack() as stack:
        key.write(run("glorytun", "keygen"))
        key.flush()
        for node, other in (("net", "a-gw"), ("a-gw", "net")):
            device, peer = f"gt{node[0]}", ("to", SERVER, GLORYTUN_PORT) if node == "a-gw" else ()
            words = ("glorytun", "bind", "0.0.0.0", GLORYTUN_PORT, *peer, "dev", device, "keyfile", key.name)
            stack.enter_context(_running(node, *words))
            wait_until(lambda node=node, device=device: device in on(node, "ip link"), "glorytun runs")
            on(node, f"ip address add {TUNNEL_ENDS[node]} peer {TUNNEL_ENDS[other]} dev {device}")
            on(node, f"ip link set {device} up")
        for name, address in LINES.items():
            down, up = (bps // 1000 for bps in rates_bps[name])
            on("a-gw", f"glorytun path up {address} dev gta rate tx {up}kbit rx {down}kbit")
        time.sleep(3)  # it measures the paths and their MTU
        with downloading([open_socket("a-gw", "tcp")], (TUNNEL_ENDS["net"], BULK_PORT)) as count:
            yield count
