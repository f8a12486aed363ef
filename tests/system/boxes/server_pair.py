"""An attachment point with two chain servers on a fabric, and the faults that take a server away."""

import contextlib
import os
import re
import signal
import sys
from collections.abc import Iterator
from html import unescape
from typing import Any, Final

from tests.bed.agents import TRAFFIC, SiteOperator, traffic, with_numba
from tests.bed.network import PREFIX, inside, ip, run, shop_wire, unplugged, wire
from tests.support.waiting import wait_until
from tests.system.boxes.test_chains import BOX, enrol, on, submit

SITE: Final = "shop40"
CLIENT, WEB, FABRIC = f"{SITE}-client", f"{SITE}-web", f"{SITE}-fabric"
SERVERS: Final = ("shop41", "shop42")
ALLOWED, DENIED = "10.1.0.20", "10.1.0.21"


class ServerPair:
    """Wires and enrols the devices."""

    def __init__(self, operator: SiteOperator) -> None:
        self.operator = operator
        run("ip", "netns", "add", f"{PREFIX}{FABRIC}")
        ip(FABRIC, "link add br0 up type bridge")
        for number, device in enumerate((SITE, *SERVERS), 40):
            shop_wire(device, number)
            wire(device, "fabric", FABRIC, device)
            ip(FABRIC, f"link set {device} mtu 1600 master br0")
        on(WEB, f"ip address add {DENIED}/24 dev eth0")
        operator.start(WEB, sys.executable, str(TRAFFIC), "echo")
        enrol(operator, **BOX | {"site": SITE, "name": SITE, "runs_functions": ""})
        for server in SERVERS:
            page = submit(operator, "/chains/servers/add/", site=SITE, name=server)
            (command,) = re.findall(r'data-enrolment="[^"]+">([^<]+)<', page)
            operator.join(server, unescape(command), *with_numba())
        self.wait_ready()

    def _devices(self) -> dict[str, Any]:
        rows = self.operator.browser.rows("/api/v1/inventory/devices/")
        return {row["name"]: row for row in rows if row["name"] in (SITE, *SERVERS)}

    def wait_ready(self) -> None:
        """Wait until all three devices have applied their configuration."""

        def is_ready(device: int) -> bool:
            rows = self.operator.browser.get_json(f"/api/v1/inventory/devices/{device}/desired-states/")
            return [row["apply_state"] for row in rows if row["role"].startswith("chains.")] == ["applied"]

        ids = [row["id"] for row in self._devices().values()]
        wait_until(lambda: all(map(is_ready, ids)), "the devices are ready", every_s=0.3, within_s=300)

    def deploy(self, name: str, nfs: dict[str, Any]) -> None:
        """Deploy a chain with failover; ``nfs`` maps types to their parameters."""
        rows = [{"name": kind.replace("_", "-"), "type": kind, "params": nfs[kind]} for kind in nfs]
        body = {"name": name, "attachment": SITE, "rate_pps": 200, "fails_over": True, "replan": "off"}
        self.operator.post("/api/v1/chains/chains/", {**body, "nfs": rows})
        plan = self.operator.run_job(f"chains/chains/{name}/plan")["plan"]
        self.operator.run_job(f"chains/plans/{plan}/apply")

    def server_of(self, chain: str) -> str:
        """Return the one server that runs a chain."""
        (server,) = self.operator.browser.get_json(f"/api/v1/chains/chains/{chain}/")["deployment"]["servers"]
        return str(server)

    def remove(self) -> None:
        """Take the roles from the devices, so that later tests do not plan with them."""
        for server in SERVERS:
            self.operator.change("inventory/devices", {"name": server}, roles=[])
        submit(self.operator, f"/chains/classifiers/{self._devices()[SITE]['id']}/remove/")

    @contextlib.contextmanager
    def killed(self, server: str) -> Iterator[None]:
        """Kill all processes of a server, and start its agent again afterwards."""
        pids = [int(pid) for pid in run("ip", "netns", "pids", f"{PREFIX}{server}").split()]
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        yield
        self.operator.agent_start(self._devices()[server])

    @contextlib.contextmanager
    def cut_off(self, server: str) -> Iterator[None]:
        """Pull all cables of a server. As after a power cut, its connection to the portal is not closed."""
        run("ip", "link", "set", f"nfv{server}", "down")
        try:
            with self.fabric_unplugged(server):
                yield
        finally:
            run("ip", "link", "set", f"nfv{server}", "up")

    def fabric_unplugged(self, server: str) -> contextlib.AbstractContextManager[None]:
        """Pull only the fabric cable of a server."""
        return unplugged(FABRIC, server)


def received_count(address: str) -> int:
    """Return how many packets for an address have reached the web host since the first call."""
    table = f"count{address.replace('.', '_')}"
    if table not in run(*inside(WEB, "nft", "list", "tables")):
        chain = f"chain input {{ type filter hook input priority 0; ip daddr {address} counter; }}"
        run(*inside(WEB, "nft", f"table ip {table} {{ {chain}; }}"))
    (count,) = re.findall(r"packets (\d+)", run(*inside(WEB, "nft", "list", "table", "ip", table)))
    return int(count)


@contextlib.contextmanager
def sending(address: str) -> Iterator[None]:
    """Send 100 datagrams per second from the client to an address."""
    with traffic(CLIENT, "gap", address, "600") as sender:
        try:
            yield
        finally:
            sender.kill()
