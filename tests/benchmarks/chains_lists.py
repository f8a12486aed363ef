"""A gateway with a list of 1,000,000 names and one of 100,000 prefixes, beside dnsmasq with the same names.

A real portal and agent serve three networks, each with its own filter. For the rates, that of the staff gets ten
entries instead, and the two take turns.
Alone: ``python -m tests.benchmarks.chains_lists``.
"""

import json
import random
import re
import shutil
import string
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from ipaddress import IPv4Address
from itertools import count
from pathlib import Path
from statistics import median

from apps.wan.zones.agent.rules import TABLE as ZONES_TABLE
from nfvportal.server.bench.rows import BenchOptions, Row, format_table
from tests.bed.agents import new_bed
from tests.bed.internet import shop_company
from tests.bed.network import NAME_SERVER, inside, ip, on, pids_of
from tests.benchmarks.chains_bulk import median_row
from tests.support.waiting import wait_until
from tests.system.shop.two_networks import GATEWAY, PROVIDER, WEB, two_networks, upload_list

RESOLVERS = {"staff": "10.12.21.1", "guests": "10.12.22.1"}
OFFICE = {"name": "office", "interface": "lan23", "address": "10.12.23.1/24"}
RULES = ["deny any to list:feed", "deny list:feed to any"]
NEW_COUNT = 100_000  # more than one measurement asks for
DNSMASQ = "dnsmasq --keep-in-foreground --pid-file= --no-resolv --no-hosts --bind-interfaces"
# The request of a blocked connection never arrives.
SERVER = """
import select, socket
waiting = [listener := socket.create_server(("", 80), backlog=512)]
while True:
    for link in select.select(waiting, [], [])[0]:
        if link is listener:
            waiting.append(listener.accept()[0])
        else:
            link.recv(999), link.send(b"ok"), waiting.remove(link), link.close()
"""
# Prints how many connections have worked and failed within some seconds.
CLIENT = """
import socket, sys, time
counts, end_s = [0, 0], time.monotonic() + float(sys.argv[2])
while time.monotonic() < end_s:
    try:
        with socket.create_connection((sys.argv[1], 80), 3) as link:
            link.send(b"GET / HTTP/1.1\\r\\nHost: www.s%d.test\\r\\n\\r\\n" % counts[0])
            counts[link.recv(9) != b"ok"] += 1
    except OSError:
        counts[1] += 1
    time.sleep(float(sys.argv[3]))
print(*counts)
"""


def lists_rows(options: BenchOptions) -> list[Row]:
    """Return the time to live, the losses of an update, the memory, the rates and the size of the desired state."""
    if missing := [name for name in ("dnsperf", "unbound", "dig") if not shutil.which(name)]:
        return [Row("lists: not measured", None, "ratio", detail={"why": f"{missing[0]} is not installed"})]
    with new_bed(lambda bed: shop_company(bed, ["b2"])) as bed, two_networks(bed):
        return list(_Run(bed, 10 if options.quick else 1).rows())


class _Run:
    def __init__(self, bed, divisor):
        self.bed, self.operator, dice = bed, bed.operator, random.Random(1)
        words = (
            "".join(dice.choices(string.ascii_lowercase, k=dice.randint(6, 20)))
            for _ in range(10**6 // divisor)
        )
        self.names = [f"{word}.{dice.choice(('com', 'net', 'org'))}" for word in words]
        self.prefixes = [
            f"{IPv4Address(each << 8)}/24"
            for each in dice.sample(range(1 << 20, 100 << 16, 2), 10**5 // divisor)
        ]
        self.ports = count(20_000)
        self.batches = count()
        self._set_up()

    def _set_up(self):
        operator = self.operator
        ip(PROVIDER, f"address add {NAME_SERVER}/32 dev lo")
        ip(GATEWAY, "link add lan23 type veth peer name spare23")
        upstream = f"{DNSMASQ} --conf-file=/dev/null -a {NAME_SERVER} --address=/#/{WEB} --local-ttl=3600"
        self.bed.start(PROVIDER, *upstream.split())
        self.bed.start(PROVIDER, sys.executable, "-c", SERVER)
        for name, kind in (("names", "names"), ("feed", "addresses")):
            operator.call("block-lists", name=name, kind=kind)
        self.upload(self.names[:10], self.prefixes[:10])
        operator.call("wan/networks", gateway=GATEWAY, **OFFICE)
        operator.call("wan/zone-policies", name="feed", rules=RULES)
        operator.call("wan/lan-settings", gateway=GATEWAY, zone_policy="feed", name_servers=[NAME_SERVER])
        operator.attach(
            site="b2", name=GATEWAY, mode="routed", lan_interface="lan0", covers_all_networks="on"
        )
        operator.wait_attached(GATEWAY)
        time.sleep(5)
        self.bare_bytes = self.resolver_bytes()
        for network in ("staff", "guests", "office"):
            operator.post("chains/chains", _chain(network, "names"))
            operator.apply(network)
        self.wait_live(self.names[0])

    def upload(self, names, prefixes):
        upload_list(self.operator, "names", "".join(f"0.0.0.0 {name}\n" for name in names).encode())
        if prefixes:
            upload_list(self.operator, "feed", "\n".join(prefixes).encode())

    def wait_live(self, name):
        def is_reset():
            # The server keeps its half of a blocked connection, so no later one may have that port.
            flags = f"-s --noproxy * -m 2 --local-port {next(self.ports)} -H Host:{name} {WEB}"
            return (
                subprocess.run(inside("guests", "curl", *flags.split()), capture_output=True).returncode == 56
            )

        wait_until(lambda: "NXDOMAIN" in _dig("guests", RESOLVERS["guests"], name), "DNS blocks", every_s=0.3)
        wait_until(is_reset, "the filter blocks", every_s=0.3)
        self.operator.wait_applied(GATEWAY, "wan.gateway", "chains.server")

    def queries_sent(self, options, host="guests", name_count=NEW_COUNT):
        """Return the queries per second and how many have failed."""
        path = self.bed.portal.folder / "queries"
        batch = next(self.batches) if name_count == NEW_COUNT else "same"
        path.write_text("".join(f"www.s{batch}-{number}.test A\n" for number in range(name_count)))
        report = on(host, f"dnsperf -s {RESOLVERS[host]} -d {path} -t 3 {options}")
        sent, rate = (
            float(re.search(rf"Queries {word}: +([0-9.]+)", report)[1]) for word in ("sent", "per second")
        )
        return rate, sent - int(re.search(r"NOERROR (\d+)", report)[1])

    def connections(self, duration_s, pause_s=0, host="guests"):
        command = inside(host, sys.executable, "-c", CLIENT, WEB, str(duration_s), str(pause_s))
        good, failed = map(int, subprocess.check_output(command).split())
        return good / duration_s, failed

    def rate_rows(self):
        operator = self.operator
        operator.call("block-lists", name="ten", entries="\n".join(self.names[:10]))
        operator.call("block-lists", name="few", kind="addresses", entries="\n".join(self.prefixes[:10]))
        rules = ["deny network:staff to list:few", "allow network:staff to internet", *RULES]
        operator.change("wan/zone-policies", "feed", rules=rules)
        operator.send("PUT", "chains/chains/staff/", _chain("staff", "ten"))
        operator.apply("staff")
        wait_until(lambda: "NOERROR" in _dig("staff", RESOLVERS["staff"], self.names[-1]), "staff have ten")
        time.sleep(12)
        measures = {
            "DNS queries for 1,000 names": lambda host: self.queries_sent("-l 2 -q 20", host, 1000),
            "DNS queries for new names": lambda host: self.queries_sent("-l 2 -q 20", host),
            "new connections": lambda host: self.connections(2, host=host),
        }
        for what, measure in measures.items():
            rounds = [(measure("guests")[0], measure("staff")[0]) for _ in range(7)]
            ratios, per_s = [large / small for large, small in rounds], median(large for large, _ in rounds)
            yield median_row(
                f"lists: {what} per second / with ten", ratios, "ratio", 0.9, "higher", per_s=per_s
            )

    def resolver_bytes(self):
        """Return the PSS of the gateway's dnsmasq and Unbound."""
        return sum(_pss_bytes(pid) for pid in pids_of(GATEWAY) if _program_of(pid) in ("dnsmasq", "unbound"))

    def sizes(self):
        """Return the bytes of the gateway's desired state, and of the preview of a change to the site."""
        roles = self.operator.get(f"inventory/devices/{self.operator.device_id(GATEWAY)}/desired-states/")
        _, preview = self.operator.fill(
            "/chains/tasks/block-websites/",
            site="b2",
            lists="names",
            websites="a.example",
            on_failure="closed",
        )
        return len(json.dumps(roles)), len(preview)

    def peer(self):
        """Return the seconds in which dnsmasq starts with the names, and its PSS."""
        (path := self.bed.portal.folder / "peer.conf").write_text(
            "".join(f"local=/{name}/\n" for name in self.names)
        )
        started_s = time.monotonic()
        process = subprocess.Popen(inside("web", *f"{DNSMASQ} --conf-file={path} -a 127.0.0.1".split()))
        try:
            wait_until(
                lambda: "NXDOMAIN" in _dig("web", "127.0.0.1", self.names[-1]),
                "it blocks",
                every_s=0.2,
            )
            return time.monotonic() - started_s, _pss_bytes(process.pid)
        finally:
            process.kill()
            process.wait()

    def rows(self):
        small_sizes = self.sizes()
        peer_s, peer_bytes = self.peer()
        for what, names, prefixes in (("names", self.names, ()), ("prefixes", (), self.prefixes)):
            started_s = time.monotonic()
            if names:
                self.upload(names, ())
                self.wait_live(names[-1])
            else:
                upload_list(self.operator, "feed", "\n".join(prefixes).encode())
                lookup = inside(
                    GATEWAY, "nft", f"get element ip {ZONES_TABLE} list0_24 {{ {prefixes[-1][:-3]} }}"
                )
                wait_until(
                    lambda lookup=lookup: not subprocess.run(lookup, capture_output=True).returncode,
                    "it is live",
                    every_s=0.3,
                )
            detail = {"count": len(names or prefixes), **({"peer_start_s": peer_s} if names else {})}
            yield Row(
                f"lists: from upload to live, {what}", time.monotonic() - started_s, "s", 30, detail=detail
            )
        with ThreadPoolExecutor(2) as pool:
            loads = pool.submit(self.queries_sent, "-l 45 -Q 200"), pool.submit(self.connections, 45, 0.02)
            self.upload([*self.names, "added.com"], self.prefixes[1:])
            self.wait_live("added.com")
            assert not any(each.done() for each in loads), "the update took longer than its load"
            for what, load in zip(("queries", "connections"), loads, strict=True):
                yield Row(
                    f"lists: failed {what} during an update",
                    load.result()[1],
                    "count",
                    0,
                    detail={"per_s": load.result()[0]},
                )
        time.sleep(12)  # until the former version has ended
        table_bytes = 8 * len(self.names)
        added = self.resolver_bytes() - self.bare_bytes + table_bytes
        yield Row(
            "lists: added memory with three policies / dnsmasq with one",
            added / peer_bytes,
            "ratio",
            1.5,
            detail={"mb": added / 1e6, "peer_mb": peer_bytes / 1e6},
        )
        for what, small, large in zip(("desired state", "preview"), small_sizes, self.sizes(), strict=True):
            yield Row(
                f"lists: {what} / with ten names", large / small, "ratio", 1.01, detail={"bytes": large}
            )
        yield from self.rate_rows()


def _chain(network, list_name):
    params = {"lists": [list_name], "blocked": [f"{network}.example"]}
    nfs = [{"name": "filter", "type": "url_filter", "params": params}]
    return {
        "name": network,
        "attachment": GATEWAY,
        "rate_pps": 500,
        "match": {"networks": [network]},
        "nfs": nfs,
    }


def _dig(machine, server, name):
    return subprocess.run(
        inside(machine, "dig", "+tries=1", f"@{server}", name), capture_output=True, text=True
    ).stdout


def _program_of(pid):
    with suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text().strip()
    return ""


def _pss_bytes(pid):
    return 1024 * int(re.search(r"Pss: +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())[1])


if __name__ == "__main__":
    for row in (found := lists_rows(BenchOptions(quick="--quick" in sys.argv))):
        print(row.figure, row.detail)
    print(format_table(found))
