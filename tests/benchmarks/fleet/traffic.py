"""The management traffic of a real gateway with two links and 50 busy hosts, behind nginx with TLS.

Its kernel counts the IP packets of both directions. The hosts talk to addresses that end in the simulated Internet.
"""

import json
import random
import socket
import subprocess
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from apps.wan.history.agent.links import AROUND_INCIDENT_S
from nfvportal.server.bench.rows import Row
from tests.bed.agents import new_bed
from tests.bed.internet import shop_company
from tests.bed.network import PORTAL_ADDRESS, Host, inside, nft
from tests.bed.processes import run
from tests.benchmarks.fleet.light_agents import DESTINATIONS
from tests.support import shop
from tests.support.waiting import wait_until

PORT, HOST_COUNT, MONTH_S = 18443, 50, 30 * 86_400
NGINX = """
daemon off; master_process off; pid nginx.pid; events {{}}
http {{ access_log off; server {{
    listen {address}:{port} ssl; ssl_certificate certificate.pem; ssl_certificate_key key.pem;
    ssl_protocols TLSv1.2 TLSv1.3;
    location / {{
        proxy_pass {portal}; proxy_http_version 1.1;
        proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
    }}
}} }}"""
COUNTER = f"""table inet management {{
    counter both {{}}
    chain up {{ type filter hook output priority 0; ip daddr {PORTAL_ADDRESS} counter name both; }}
    chain down {{ type filter hook input priority 0; ip saddr {PORTAL_ADDRESS} counter name both; }}
}}"""
ETHERNET_BYTES = 14


def switch_to_tls(bed, stack):
    folder = Path(stack.enter_context(TemporaryDirectory(prefix="nfvtls-")))
    certificate = (
        f"-out {folder}/certificate.pem -keyout {folder}/key.pem -addext subjectAltName=IP:{PORTAL_ADDRESS}"
    )
    run(*f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=portal {certificate}".split())
    (folder / "nginx.conf").write_text(NGINX.format(address=PORTAL_ADDRESS, port=PORT, portal=bed.portal.url))
    nginx = subprocess.Popen(["nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr"])
    stack.callback(stack.enter_context(nginx).terminate)
    start = bed.stop_agent("b1-gw")
    start("--portal", f"wss://{PORTAL_ADDRESS}:{PORT}", SSL_CERT_FILE=f"{folder}/certificate.pem")


def host_sockets(stack):
    host, sockets = Host("b1-host"), []
    leases = [shop.join(host, f"02:00:00:00:01:{n:02x}", f"desk-{n}", wait_until) for n in range(HOST_COUNT)]
    for lease in leases:
        host.run(f"ip address replace {lease.address}/24 dev eth0")
        sockets.append(stack.enter_context(host.socket(socket.SOCK_DGRAM)))
        sockets[-1].bind((lease.address, 0))
    return sockets


def talk(sockets, duration_s):
    until_s = time.monotonic() + duration_s
    while time.monotonic() < until_s:
        for each in sockets:
            with suppress(OSError):
                each.sendto(bytes(1200), (random.choice(DESTINATIONS), 9))
        time.sleep(0.25)


def traffic_rows(options):
    duration_s = 60 if options.quick else 900
    with new_bed(shop_company) as bed, ExitStack() as stack:
        switch_to_tls(bed, stack)
        sockets = host_sockets(stack)
        talk(sockets, AROUND_INCIDENT_S + 30)  # a start counts as an incident
        nft("b1-gw", COUNTER)
        talk(sockets, duration_s)
        counter = json.loads(run(*inside("b1-gw", "nft", "-j", "list counter inet management both")))[
            "nftables"
        ][1]["counter"]
        status = bed.operator.get("wan/lan-status/?gateway=b1-gw")
        assert status["is_online"]
        assert len(status["leases"]) == HOST_COUNT
        assert status["day_hosts"] or options.quick
    factor = MONTH_S / duration_s / 1e6
    detail = {
        "with_ethernet_headers": round((counter["bytes"] + ETHERNET_BYTES * counter["packets"]) * factor),
        "quick": options.quick,
    }
    return [Row("management_traffic", counter["bytes"] * factor, "MB/month", 250, detail=detail)]
