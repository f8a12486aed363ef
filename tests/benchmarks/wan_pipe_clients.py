"""The QUIC clients and the other bonding products of ``wan_pipe.py``. Downloads yield a counter of bytes."""

import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from tests.bed.processes import run
from tests.device.wan.agent.internet_bed import FIBER, LTE, SERVER
from tests.device.wan.agent.lines_bed import BULK_PORT, LINES
from tests.support.waiting import wait_until

QUIC_PORT, MPTCP_PORT, GLORYTUN_PORT, LARGE_BYTES = 4433, 8101, 5000, 10**9
# Ethernet, IP and UDP; QUIC's short header, stream frame and tag.
QUIC_OVERHEAD_BYTES = 42 + 45
TUNNEL_ENDS = {"a": "10.77.0.1", "net": "10.77.0.2"}


def has_quic():
    return all(map(shutil.which, ("gtlsclient", "gtlsserver")))


@contextlib.contextmanager
def _running(bed, node, *words):
    command = ["ip", "netns", "exec", bed.namespace(node), *map(str, words)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process
        finally:
            process.terminate()


@contextlib.contextmanager
def quic_server(bed, sizes):
    """Serve a file of each size with ngtcp2, named after it."""
    with tempfile.TemporaryDirectory(prefix="nfvquic-") as folder:
        for size in (*sizes, LARGE_BYTES):
            with Path(folder, str(size)).open("wb") as file:
                file.truncate(size)
        key, certificate = f"{folder}/key", f"{folder}/certificate"
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=server"
        run(*request.split(), "-keyout", key, "-out", certificate)
        with _running(bed, "net", "gtlsserver", "-q", "-d", folder, SERVER, QUIC_PORT, key, certificate):
            wait_until(lambda: f":{QUIC_PORT}" in bed.run("net", "ss -Huln"), "the QUIC server listens")
            yield


def _quic_client(size_bytes):
    return f"gtlsclient -q --exit-on-all-streams-close {SERVER} {QUIC_PORT} https://server/{size_bytes}"


def _quic_bytes(bed):
    counters = (f"/sys/class/net/eth0/statistics/rx_{name}" for name in ("bytes", "packets"))
    size_bytes, count = map(int, bed.run("host", "cat", *counters).split())
    return size_bytes - QUIC_OVERHEAD_BYTES * count


def quic_fetch_s(bed, size_bytes):
    before = _quic_bytes(bed)
    with bed.inside("host"):
        began_s = time.monotonic()
        subprocess.run(_quic_client(size_bytes).split(), check=True, capture_output=True, timeout=60)
        elapsed_s = time.monotonic() - began_s
    assert _quic_bytes(bed) - before > 0.9 * size_bytes, "the download is incomplete"
    return elapsed_s


@contextlib.contextmanager
def quic_downloads(bed, count):
    with contextlib.ExitStack() as stack:
        for _ in range(count):
            stack.enter_context(_running(bed, "host", *_quic_client(LARGE_BYTES).split()))
        yield lambda: _quic_bytes(bed)


@contextlib.contextmanager
def kernel_mptcp(bed):
    """The gateway itself downloads over both lines, without tunnels."""
    for node in ("a", "net"):
        bed.run(node, "ip mptcp limits set subflows 2")
    bed.run("a", f"ip mptcp endpoint add {LTE} dev eth2 id 1 subflow")
    client = bed.new_socket("a", socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_MPTCP)
    client.bind((FIBER, 0))
    try:
        with (
            bed.serving(MPTCP_PORT, socket.IPPROTO_MPTCP),
            bed.downloading([client], (SERVER, MPTCP_PORT)) as count,
        ):
            yield count
    finally:
        bed.run("a", "ip mptcp endpoint delete id 1")


@contextlib.contextmanager
def glorytun(bed, rates_bps):
    """The gateway downloads through glorytun 0.3, configured with the lines' mean rates."""
    with tempfile.NamedTemporaryFile("w") as key, contextlib.ExitStack() as stack:
        key.write(run("glorytun", "keygen"))
        key.flush()
        for node, other in (("net", "a"), ("a", "net")):
            device, peer = f"gt{node}", ("to", SERVER, GLORYTUN_PORT) if node == "a" else ()
            words = ("glorytun", "bind", "0.0.0.0", GLORYTUN_PORT, *peer, "dev", device, "keyfile", key.name)
            stack.enter_context(_running(bed, node, *words))
            wait_until(lambda node=node, device=device: device in bed.run(node, "ip link"), "glorytun runs")
            bed.run(node, f"ip address add {TUNNEL_ENDS[node]} peer {TUNNEL_ENDS[other]} dev {device}")
            bed.run(node, f"ip link set {device} up")
        for name, (_, address) in LINES.items():
            down, up = (bps // 1000 for bps in rates_bps[name])
            bed.run("a", f"glorytun path up {address} dev gta rate tx {up}kbit rx {down}kbit")
        time.sleep(3)  # it measures the paths and their MTU
        with bed.downloading([bed.open("a", socket.SOCK_STREAM)], (TUNNEL_ENDS["net"], BULK_PORT)) as count:
            yield count
