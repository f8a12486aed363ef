"""Switches the features of branch 1's gateway on and off, as an operator would."""

import json
from contextlib import ExitStack, contextmanager

from tests.bed.internet import HOSTS
from tests.support.waiting import wait_until
from tests.system.boxes.test_chains import deploy, submit, wait_ready
from tests.system.internet.test_site_routing import lan_router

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
        self._operator = operator
        self._entered = {}
        self._path = f"/api/v1/inventory/devices/{self._row('inventory/devices', GATEWAY)['id']}/"

    @contextmanager
    def available(self):
        """Give the gateway an attachment point; switch everything off afterwards."""
        fields = {"site": "b1", "name": GATEWAY, "mode": "routed", "lan_interface": "lan0"}
        submit(self._operator, "/chains/classifiers/add/", **fields)
        device = wait_ready(self._operator, GATEWAY)
        try:
            yield self
        finally:
            self.switch("local", set())
            submit(self._operator, f"/chains/classifiers/{device}/remove/")

    def switch(self, mode, enabled):
        """Make exactly these features the enabled ones, and wait until the gateway has applied them."""
        self._operator.change_pair(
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
        self.wait_applied()

    def wait_applied(self):
        def states():
            return self._operator.browser.get_json(f"{self._path}desired-states/")

        try:
            wait_until(
                lambda: {row["word"] for row in states()} == {"applied"}, "all is applied", every_s=0.3
            )
        except AssertionError as error:
            raise AssertionError(
                f"{error}: {[(row['role'], row['word'], row['reason']) for row in states()]}"
            ) from None

    def call(self, path, **body):
        return json.loads(self._operator.post(f"/api/v1/{path}/", body)[1])

    def _row(self, table, name):
        return next(
            (row for row in self._operator.browser.rows(f"/api/v1/{table}/") if row["name"] == name), None
        )

    def _delete(self, path):
        status, _, answer = self._operator.browser.request("DELETE", f"/api/v1/{path}/", etag="*")
        assert status < 300, answer

    @contextmanager
    def _roles(self, *names):
        def change(how):
            roles = how(set(self._operator.browser.get_json(self._path)["roles"]), names)
            self._operator.change("inventory/devices", {"name": GATEWAY}, roles=sorted(roles))

        change(set.union)
        yield
        change(set.difference)

    def _cluster(self):
        return self._roles("cluster.switch", "cluster.member")

    def _block(self):
        return self._roles("mptcp.enforcer")

    def _bgp(self):
        return lan_router(self._operator, "b1", BEHIND_ROUTER, "10.50.0.0/24")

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
        made = [f"wan/{table}/{self.call(f'wan/{table}', **row)['id']}" for table, row in rows.items()]
        yield
        for path in reversed(made):
            self._delete(path)

    @contextmanager
    def _chain(self):
        rules = [{"action": "deny", "proto": proto, "dst_port": [DENIED]} for proto in ("tcp", "udp")]
        deploy(self._operator, "site", GATEWAY, {"firewall": {"default": "allow", "rules": rules}})
        yield
        self._operator.run_job("chains/chains/site/remove")
        self._delete("chains/chains/site")

    @contextmanager
    def _slice(self):
        def wait_state(state):
            wait_until(
                lambda: (self._row("slices/slices", "video") or {"state": "removed"})["state"] == state,
                f"the slice is {state}", every_s=0.3, within_s=200,
            )  # fmt: skip

        self._operator.wait_up()
        made = self.call("slices/slices", **SLICE)
        wait_state("active")
        yield
        self._delete(f"slices/slices/{made['id']}")
        wait_state("removed")
