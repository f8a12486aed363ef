"""Switches the features of branch 1's gateway on and off, as an operator would."""

from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bed.internet import HOSTS
from tests.bed.network import inside, ip
from tests.support.lan_router import LanRouter
from tests.support.waiting import wait_until

GATEWAY, SLICE_HOST, BEHIND_ROUTER = "b1-gw", "10.20.0.11", "10.50.0.1"
SOURCES = (HOSTS["b1"], "10.11.2.10")
OPEN, DENIED, VOICE, CLOSED, PUBLISHED = 8505, 8523, 5060, 8524, 8525
MODES = ("local", "headquarters", "off")
SWITCHES = ("proxy", "qos", "disjoint", "chain", "slice", "block", "bgp", "cluster", "zones", "fallback")
SLICE = {
    "name": "video", "source": "b1", "destination": "hq", "matches": [{"destination_prefix": f"{SLICE_HOST}/32"}],
    "guaranteed_bps": "4 Mbit/s", "packet_bytes": 1200, "functions": [{"type": "monitor"}],
}  # fmt: skip


class Features:
    """Each feature that is more than a field of the site pair is a context, which is entered while it is on."""

    def __init__(self, operator):
        self.operator = operator
        self._entered = {}

    @contextmanager
    def available(self):
        """Give the gateway an attachment point; switch everything off afterwards."""
        fields = {"site": "b1", "name": GATEWAY, "mode": "routed", "lan_interface": "lan0"}
        self.operator.attach(**fields)
        device = self.operator.wait_attached(GATEWAY)
        try:
            yield self
        finally:
            self.switch("local", set())
            self.operator.detach(device)

    def switch(self, mode, enabled):
        """Make exactly these features the enabled ones, and wait until the gateway has applied them."""
        self.operator.change_pair(
            "b1",
            internet_access=mode,
            internet_fallback="fallback" in enabled,
            has_tcp_proxy="proxy" in enabled,
            has_disjoint_paths="disjoint" in enabled,
            traffic_classes=["voice", "interactive", "bulk"] if "qos" in enabled else [],
        )
        for name in SWITCHES:
            if name in self._entered and name not in enabled:
                self._entered.pop(name).close()
            elif name in enabled and name not in self._entered and hasattr(self, f"_{name}"):
                stack = ExitStack()
                stack.enter_context(getattr(self, f"_{name}")())
                self._entered[name] = stack
        self.operator.wait_applied(GATEWAY)

    def _row(self, table, name):
        return next((row for row in self.operator.rows(f"{table}/") if row["name"] == name), None)

    @contextmanager
    def _roles(self, *names):
        def change(how):
            roles = how(set(self.operator.row("inventory/devices", GATEWAY)["roles"]), names)
            self.operator.change("inventory/devices", {"name": GATEWAY}, roles=sorted(roles))

        change(set.union)
        yield
        change(set.difference)

    def _cluster(self):
        return self._roles("cluster.switch", "cluster.member")

    def _block(self):
        return self._roles("mptcp.enforcer")

    def _bgp(self):
        return lan_router(self.operator, "b1", BEHIND_ROUTER, "10.50.0.0/24")

    @contextmanager
    def _zones(self):
        """A network with DHCP and DNS, a zone policy, usage records and a port forward on the headquarters."""
        own = {"gateway": GATEWAY}
        rows = {
            "zone-policies": {"name": "shops", "rules": [f"deny zone:trusted to any tcp:{CLOSED} udp:{CLOSED}"]},
            "networks": {**own, "name": "staff", "interface": "lan0", "address": "10.11.1.1/24"},
            "lan-settings": {**own, "zone_policy": "shops"},
            "port-forwards": {
                **own, "name": "till", "via": "headquarters", "ports": str(PUBLISHED), "target": SOURCES[0],
            },
        }  # fmt: skip
        made = [
            f"wan/{table}/{self.operator.call(f'wan/{table}', **row)['id']}" for table, row in rows.items()
        ]
        yield
        for path in reversed(made):
            self.operator.delete(path)

    @contextmanager
    def _chain(self):
        rules = [{"action": "deny", "proto": proto, "dst_port": [DENIED]} for proto in ("tcp", "udp")]
        self.operator.deploy("site", GATEWAY, {"firewall": {"default": "allow", "rules": rules}})
        yield
        self.operator.run_job("chains/chains/site/remove")
        self.operator.delete("chains/chains/site")

    @contextmanager
    def _slice(self):
        def wait_state(state):
            wait_until(
                lambda: (self._row("slices/slices", "video") or {"state": "removed"})["state"] == state,
                f"the slice is {state}", every_s=0.3, within_s=200,
            )  # fmt: skip

        self.operator.wait_up()
        made = self.operator.call("slices/slices", **SLICE)
        wait_state("active")
        yield
        self.operator.delete(f"slices/slices/{made['id']}")
        wait_state("removed")


@contextmanager
def lan_router(operator, site, address, *prefixes):
    """Make a site's host a BGP neighbour with one more address."""
    ip(f"{site}-host", f"address replace {address}/32 dev lo")
    with (
        TemporaryDirectory() as folder,
        LanRouter(Path(folder), HOSTS[site].removesuffix("0")).running(
            inside(f"{site}-host"), *prefixes
        ) as router,
        operator.created(
            "wan/bgp-neighbours", gateway=f"{site}-gw", address=HOSTS[site], remote_as=65001
        ) as path,
    ):
        yield router, path
