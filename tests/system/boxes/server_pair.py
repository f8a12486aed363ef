"""An attachment point with two chain servers on a fabric, and the faults that take a server away."""

import contextlib
import re
from collections.abc import Iterator
from typing import Any, Final

from tests.bed.agents import Bed, with_numba
from tests.bed.boxes import cable_box, enrol_box
from tests.bed.faults import unplugged, without_management
from tests.bed.network import add_machines, inside, ip, kill_all, on, wire
from tests.bed.processes import run
from tests.bed.traffic import traffic

SITE: Final = "shop40"
CLIENT, WEB, FABRIC = f"{SITE}-client", f"{SITE}-web", f"{SITE}-fabric"
SERVERS: Final = ("shop41", "shop42")
ALLOWED, DENIED = "10.1.0.20", "10.1.0.21"


class ServerPair:
    """Wires and enrols the devices."""

    def __init__(self, bed: Bed) -> None:
        self.bed, self.operator = bed, bed.operator
        add_machines(FABRIC)
        ip(FABRIC, "link add br0 up type bridge")
        for device in (SITE, *SERVERS):
            cable_box(device)
            wire(device, "fabric", FABRIC, device)
            ip(FABRIC, f"link set {device} mtu 1600 master br0")
        on(WEB, f"ip address add {DENIED}/24 dev eth0")
        bed.serve(WEB, "echo")
        enrol_box(bed, SITE, runs_functions="")
        for server in SERVERS:
            command = self.operator.add_device("/chains/servers/add/", site=SITE, name=server)
            bed.enrol(server, command, *with_numba())
        self.wait_ready()

    def wait_ready(self) -> None:
        """Wait until all three devices have applied their configuration."""
        self.operator.wait_applied(SITE, "chains.classifier")
        for server in SERVERS:
            self.operator.wait_applied(server, "chains.server")

    def deploy(self, name: str, nfs: dict[str, Any]) -> None:
        """Deploy a chain with failover; ``nfs`` maps types to their parameters."""
        rows = [{"name": kind.replace("_", "-"), "type": kind, "params": nfs[kind]} for kind in nfs]
        body = {"name": name, "attachment": SITE, "rate_pps": 200, "fails_over": True, "replan": "off"}
        self.operator.post("chains/chains/", {**body, "nfs": rows})
        self.operator.apply(name)

    def server_of(self, chain: str) -> str:
        """Return the one server that runs a chain."""
        (server,) = self.operator.get(f"chains/chains/{chain}/")["deployment"]["servers"]
        return str(server)

    def remove(self) -> None:
        """Take the roles from the devices."""
        for server in SERVERS:
            self.operator.change("inventory/devices", {"name": server}, roles=[])
        self.operator.detach(self.operator.device_id(SITE))

    @contextlib.contextmanager
    def killed(self, server: str) -> Iterator[None]:
        """Kill all processes of a server, and start its agent again afterwards."""
        kill_all(server)
        yield
        self.bed.start_agent(server)

    @contextlib.contextmanager
    def cut_off(self, server: str) -> Iterator[None]:
        """Pull all cables of a server. As after a power cut, its connection to the portal is not closed."""
        with without_management(server), self.fabric_unplugged(server):
            yield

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
