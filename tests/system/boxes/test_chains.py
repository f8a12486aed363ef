"""Chains as the manual sets them up: on one machine with two NICs in both modes, and rolled out to sites."""

import json
import random
import select
import signal
import time

import pytest

from tests.bed.boxes import box_form, cable_box, enrol_box
from tests.bed.client import Operator
from tests.bed.network import add_machines, connect_management, ip, on, wire
from tests.bed.traffic import mirrored
from tests.support.examples import repetitions
from tests.support.waiting import wait_until
from tests.system.boxes.held_connections import held_connections
from tests.system.chain_checks import CLOSED, DENY, OPEN, explain

WEB, VIP = "198.51.100.10", "192.0.2.80"


def box_wire() -> None:
    """Cable the machine ``box``: two clients and a switch at its ``lan0``, and a router and server at its ``wan0``."""
    add_machines("box", "box-lan", "box-client", "box-client2", "box-web")
    connect_management("box")
    ip("box-lan", "link add br0 up type bridge")
    for port, (device, interface) in enumerate(
        (("box", "lan0"), ("box-client", "eth0"), ("box-client2", "eth0"))
    ):
        wire(device, interface, "box-lan", f"port{port}")
        ip("box-lan", f"link set port{port} master br0")
    wire("box", "wan0", "box-web", "eth0")
    ip("box-web", "address add 198.51.100.10/32 dev lo")
    for number, client in enumerate(("box-client", "box-client2"), 10):
        ip(client, f"address add 10.1.0.{number}/24 dev eth0")
        ip(client, "route add default via 10.1.0.1")


@pytest.fixture
def box(bed, operator):
    box_wire()
    bed.serve("box-web", "mirror")
    enrol_box(bed, "box", site="shop")
    return operator.wait_attached("box")


class Changes:
    """What an operator does to two live chains: ``out`` with a NAT, and ``shop`` with a load balancer."""

    def __init__(self, bed, rng):
        self.bed, self.operator, self.rng = bed, bed.operator, rng
        self.denied, self.backends, self.instances = [int(CLOSED)], [11, 12], {"out": 1, "shop": 1}
        for name in self.instances:
            self.operator.post("chains/chains/", self._definition(name))
            self.replan(name)

    def _definition(self, name):
        rules = [{"action": "deny", "dst_port": self.denied}, {"action": "allow", "src": "10.1.0.0/24"}]
        backends = [{"address": f"198.51.100.{last}"} for last in self.backends]
        address, type_, params = {
            "out": (WEB, "nat", {"inside": "10.1.0.0/24", "public": "203.0.113.1"}),
            "shop": (VIP, "load_balancer", {"vip": VIP, "backends": backends, "checks_backends": True}),
        }[name]
        nfs = [
            {"name": "wall", "type": "firewall", "params": {"rules": rules}},
            {"name": "nf", "type": type_, "params": params},
        ]
        fixed = {"attachment": "box", "rate_pps": 1000, "replan": "off", "match": {"dst": address}}
        return {"name": name, "nfs": nfs, "instances": self.instances[name], **fixed}

    def replan(self, name):
        self.operator.send("PUT", f"chains/chains/{name}", self._definition(name), status=200)
        self.operator.apply(name)

    def edit_rules(self, name):
        self.denied.append(self.rng.randrange(100, 1000))
        self.replan(name)

    def add_backend(self, _):
        self.backends.insert(0, max(self.backends) + 1)
        self.replan("shop")

    def scale(self, name):
        self.instances[name] = 3 - self.instances[name]
        self.replan(name)

    def restart(self, number):
        def session():
            return self.bed.portal.ask("SELECT session_id FROM inventory_device WHERE name = 'box'")[0][0]

        before = session()
        self.bed.stop_agent("box", number)()
        wait_until(lambda: session() not in ("", before), "the agent has connected", every_s=0.2)
        self.operator.wait_attached("box")

    def update(self, _):
        for note in self.bed.agent_folder("box").glob("state/*/forwarder.json"):
            note.write_text(json.dumps(json.loads(note.read_text()) | {"code": "older"}))
        self.restart(signal.SIGTERM)

    def connections(self, name):
        """Return the established connections of each instance of a chain's second NF."""
        hops = self.operator.get(f"chains/chains/{name}/hops/")["hops"]
        counts = (hop.get("nf_counters") or {} for hop in hops if "/nf" in f"/{hop.get('nf')}")
        return [one["connections_established"] for one in counts if "connections_established" in one]


@pytest.mark.long
def test_connections_outlive_random_edits_scaling_and_restarts(bed, operator: Operator, box):
    on(
        "box-web",
        "ip address add 10.1.0.1/24 dev eth0",
        *(f"ip route add {one} dev eth0" for one in ("203.0.113.1", VIP)),
    )
    on("box-web", "ip address add 198.51.100.0/24 dev lo")
    changes = Changes(bed, rng := random.Random(repetitions(1, long=time.time_ns())))
    steps = [(changes.scale, name) for name in ("out", "out", "shop", "shop")]
    steps += [(changes.edit_rules, "out"), (changes.add_backend, None), (changes.update, None)]
    steps += [(changes.restart, number) for number in (signal.SIGKILL, signal.SIGINT)]
    with held_connections(WEB, int(CLOSED)) as held:
        for address in (WEB, VIP):
            held.open(address, 8505, 100)
        for step, argument in rng.sample(steps, len(steps), counts=[repetitions(1, long=5)] * len(steps)):
            print(step.__name__, argument)
            step(argument)
            held.check()
            for address in (WEB, VIP):
                held.open(address, 8505, 20)
        for name in changes.instances:
            operator.wait(
                lambda name=name: len(changes.connections(name)) == 2, "both instances have connections"
            )
            assert sum(changes.connections(name)) >= 100
        (ended,) = held.open(WEB, 8506, 1)
        changes.denied.append(8506)
        changes.replan("out")
        held.pairs.remove(ended)
        poller = select.poll()
        for end in ended:
            end.sendall(b"denied")
            poller.register(end, select.POLLIN)
        held.check()
        assert poller.poll(300) == []
    for name in changes.instances:
        operator.run_job(f"chains/chains/{name}/remove")


@pytest.mark.parametrize(("mode", "public"), [("transparent", "203.0.113.1"), ("routed", "192.0.2.9")])
@pytest.mark.long(unless=["routed"])
def test_one_machine_filters_translates_and_inspects(operator: Operator, box, mode, public):
    if mode == "transparent":
        on("box-web", "ip address add 10.1.0.1/24 dev eth0", f"ip route add {public} dev eth0")
    else:
        on("box-web", "ip address add 192.0.2.1/24 dev eth0")
        on("box", "ip address add 10.1.0.1/24 dev lan0", "ip address add 192.0.2.2/24 dev wan0")
        on("box", "ip route add default via 192.0.2.1", "sysctl -w net.ipv4.ip_forward=1")
        operator.fill(f"/chains/classifiers/{box}/", **box_form("box") | {"site": "shop"}, mode=mode)
        operator.wait_attached("box")
    nfs = {
        "firewall": {"default": "deny", "rules": [DENY, {"action": "allow", "src": "10.1.0.0/24"}]},
        "nat": {"inside": "10.1.0.0/24", "public": public},
        "ids": {"signatures": [{"name": "marker", "pattern": "one-box-marker"}]},
    }
    operator.deploy(mode, "box", nfs)

    for client in ("box-client", "box-client2"):
        assert wait_until(lambda client=client: mirrored(client, WEB), f"{client} gets an answer") == public
    assert mirrored("box-client", WEB, CLOSED) == ""
    verdict, subjects = explain(operator, "shop", "10.1.0.10", WEB, OPEN)
    assert (verdict, subjects.get("chain"), subjects.get("nat")) == ("forwarded", mode, public)
    assert explain(operator, "shop", "10.1.0.10", WEB, CLOSED)[0] == "dropped"
    operator.wait(
        lambda: [row for row in operator.rows("events/?type=chains.nf_alert") if mode in str(row)],
        "the IDS reports its signature",
    )
    operator.run_job(f"chains/chains/{mode}/remove")


@pytest.mark.long
def test_a_rollout_filters_at_every_site(bed, operator: Operator):
    shops = {}
    for number in range(repetitions(2, long=20)):
        name, public = f"shop{number}", f"203.0.113.{number + 1}"
        cable_box(name)
        on(f"{name}-web", f"ip route add {public} dev eth0", f"ip address add {WEB}/32 dev eth0")
        on(f"{name}-client", "ip route add default via 10.1.0.20")
        bed.serve(f"{name}-web", "mirror")
        enrol_box(bed, name, variables=f"public={public}")
        shops[name] = public, operator.wait_attached(name)
    nfs = {
        "firewall": {"default": "allow", "rules": [DENY]},
        "nat": {"inside": "10.1.0.0/24", "public": "203.0.113.1"},
    }
    operator.deploy("shops", "shop0", nfs)
    operator.run_job("chains/chains/shops/rollout", {"devices": ["shop*"], "stage_size": 5, "pause_s": 1})
    for name, (public, device) in shops.items():
        assert (
            wait_until(lambda name=name: mirrored(f"{name}-client", WEB), f"{name} gets a response") == public
        )
        assert mirrored(f"{name}-client", WEB, CLOSED) == ""
        operator.run_job(f"chains/chains/{'shops' if name == 'shop0' else f'shops-{name}'}/remove")
        operator.detach(device)
