"""What the option MPTCP-aware costs: one connection with two subflows through an IPS, with and without it."""

import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from nfvportal.lab.traffic.split_message import connect
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.network import at
from tests.benchmarks.chains_bulk import isolated, median_row, served_box, transfer
from tests.device.chains.agent.streams.inspecting import chain_with, hosts_of
from tests.support.foreign import missing_tool

DURATION_S = 2


def stream_rows(options: BenchOptions) -> list[Row]:
    """Return the throughput with the option, and its share of that without."""
    return isolated("reassembly", _measure, options)


def _measure(options):
    rows = []
    for type_ in ("ips", "suricata_ips") if not missing_tool("suricata") else ("ips",):
        rates = {(kind, is_on): [] for kind in ("MPTCP", "TCP") for is_on in (True, False)}
        with served_box(is_router=True) as box, hosts_of(box) as hosts:
            for is_on in (True, False) * (1 if options.quick else 3):
                box.deploy(chain_with(type_, is_mptcp_aware=is_on))
                rates["MPTCP", is_on].append(_multipath_gbps(hosts))
                rates["TCP", is_on].append(transfer(box)[0])
        for kind in ("MPTCP", "TCP"):
            shares = [on / off for on, off in zip(rates[kind, True], rates[kind, False], strict=True)]
            name = f"reassembly: {type_}, {kind}"
            rows.append(median_row(f"{name}, throughput", rates[kind, True], "Gbit/s", better="higher"))
            rows.append(median_row(f"{name}, share of the option off", shares, "ratio", better="higher"))
    return rows


def _multipath_gbps(hosts):
    with at(hosts.client):
        client = connect(*hosts.listener.getsockname(), hosts.sources[0])
    with client, hosts.listener.accept()[0] as server, ThreadPoolExecutor() as pool:
        server.settimeout(30)
        received = pool.submit(sum, map(len, iter(lambda: server.recv(1 << 20), b"")))
        data, began_s = hosts.rng.randbytes(1 << 18), time.monotonic()
        while time.monotonic() < began_s + DURATION_S:
            client.sendall(data)
        client.shutdown(socket.SHUT_WR)
        return received.result() * 8 / 1e9 / (time.monotonic() - began_s)


if __name__ == "__main__":
    print(format_table(stream_rows(BenchOptions(quick="--quick" in sys.argv))))
