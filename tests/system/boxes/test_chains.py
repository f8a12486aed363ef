"""Chains as the manual sets them up: on one machine with two NICs in both modes, and on a branch's WAN gateway."""

import html
import json
import random
import re
import select
import signal
import sys
import time
from urllib.parse import urlencode

import pytest

from apps.wan.engine.pair_verdict import WORKING
from tests.bed.agents import TRAFFIC, SiteOperator, traffic, with_numba
from tests.bed.network import box_wire, dropped, inside, run, shop_wire
from tests.support.examples import repetitions
from tests.support.waiting import wait_until
from tests.system.boxes.held_connections import held_connections

WEB, VIP, HEADQUARTERS = "198.51.100.10", "192.0.2.80", "10.20.0.10"
OPEN, CLOSED = "8080", "8023"
DENY = {"action": "deny", "proto": "tcp", "dst_port": [int(CLOSED)]}
BOX = {"site": "shop", "name": "box", "lan_interface": "lan0", "wan_interface": "wan0"}


def on(device, *commands):
    for words in commands:
        run(*inside(device, *words.split()))


def seen_as(client, port=OPEN, server=WEB):
    return traffic(client, "who", server, port).communicate()[0]


def explain(operator, site, source, destination, port):
    """Return the verdict of the site's one device, and the subject of each kind of step."""
    packet = {"source": source, "destination": destination, "protocol": "tcp", "destination_port": int(port)}
    _, body = operator.post("/api/v1/interfaces/queries/inventory.explain_packet/", {"site": site, **packet})
    (entry,) = json.loads(body)["devices"]
    return entry["error"] or entry["verdict"], {step["kind"]: step["subject"] for step in entry["steps"]}


def submit(operator, path, **fields):
    body = urlencode({"runs_functions": "on", "offloads_flows": "on", **fields}).encode()
    status, _, page = operator.browser.request("POST", path, body, "application/x-www-form-urlencoded")
    assert status < 400
    assert "field-error" not in page.decode(), page.decode()
    return page.decode()


def wait_ready(operator, device):
    """Return the device's id once it has applied both roles."""
    (row,) = [row for row in operator.browser.rows("/api/v1/inventory/devices/") if row["name"] == device]

    def is_ready():
        answers = operator.browser.get_json(f"/api/v1/inventory/devices/{row['id']}/desired-states/")
        return [one["apply_state"] for one in answers if one["role"].startswith("chains.")] == ["applied"] * 2

    wait_until(is_ready, f"{device} is ready", every_s=0.3, within_s=300)
    return row["id"]


def deploy(operator, name, device, nfs, rate_pps=2000):
    nfs = [{"name": kind, "type": kind, "params": params} for kind, params in nfs.items()]
    operator.post(
        "/api/v1/chains/chains/", {"name": name, "attachment": device, "rate_pps": rate_pps, "nfs": nfs}
    )
    operator.run_job(f"chains/plans/{operator.run_job(f'chains/chains/{name}/plan')['plan']}/apply")


def enrol(operator, **fields):
    line = re.search(
        r'data-enrolment="[^"]+">([^<]+)<', submit(operator, "/chains/classifiers/add/", **fields)
    )
    operator.join(fields["name"], html.unescape(line[1]), *with_numba())


@pytest.fixture(scope="module")
def box(operator):
    box_wire()
    operator.start("box-web", sys.executable, str(TRAFFIC), "mirror")
    enrol(operator, **BOX)
    return wait_ready(operator, "box")


class Changes:
    """What an operator does to two live chains: ``out`` with a NAT, and ``shop`` with a load balancer."""

    def __init__(self, operator, rng):
        self.operator, self.rng = operator, rng
        self.denied, self.backends, self.instances = [int(CLOSED)], [11, 12], {"out": 1, "shop": 1}
        for name in self.instances:
            operator.post("/api/v1/chains/chains/", self._definition(name))
            self.replan(name)

    def _definition(self, name):
        rules = [{"action": "deny", "dst_port": self.denied}, {"src": "10.1.0.0/24"}]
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
        body = json.dumps(self._definition(name)).encode()
        assert (
            self.operator.browser.request(
                "PUT", f"/api/v1/chains/chains/{name}/", body, "application/json", "*"
            )[0]
            == 200
        )
        self.operator.run_job(
            f"chains/plans/{self.operator.run_job(f'chains/chains/{name}/plan')['plan']}/apply"
        )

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
            return self.operator.portal.ask("SELECT session_id FROM inventory_device WHERE name = 'box'")[0][
                0
            ]

        before = session()
        self.operator.stop_agent("box", number)()
        wait_until(lambda: session() not in ("", before), "the agent has connected", every_s=0.2)
        wait_ready(self.operator, "box")

    def update(self, _):
        for note in self.operator.agent_folder("box").glob("state/*/forwarder.json"):
            note.write_text(json.dumps(json.loads(note.read_text()) | {"code": "older"}))
        self.restart(signal.SIGTERM)

    def connections(self, name):
        """Return the established connections of each instance of a chain's second NF."""
        hops = self.operator.browser.get_json(f"/api/v1/chains/chains/{name}/hops/")["hops"]
        counts = (hop.get("nf_counters") or {} for hop in hops if "/nf" in f"/{hop.get('nf')}")
        return [one["connections_established"] for one in counts if "connections_established" in one]


def test_connections_outlive_random_edits_scaling_and_restarts(operator: SiteOperator, box):
    on(
        "box-web",
        "ip address add 10.1.0.1/24 dev eth0",
        *(f"ip route add {one} dev eth0" for one in ("203.0.113.1", VIP)),
    )
    on("box-web", "ip address add 198.51.100.0/24 dev lo")
    changes = Changes(operator, rng := random.Random(repetitions(1, long=time.time_ns())))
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
            wait_until(
                lambda name=name: len(changes.connections(name)) == 2,
                "both instances have connections",
                every_s=0.3,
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
    on(
        "box-web",
        "ip address flush dev eth0",
        "ip address delete 198.51.100.0/24 dev lo",
        "ip route flush dev eth0",
    )


@pytest.mark.parametrize(("mode", "public"), [("transparent", "203.0.113.1"), ("routed", "192.0.2.9")])
def test_one_machine_filters_translates_and_inspects(operator: SiteOperator, box, mode, public):
    if mode == "transparent":
        on("box-web", "ip address add 10.1.0.1/24 dev eth0", f"ip route add {public} dev eth0")
    else:
        on("box-web", "ip address flush dev eth0", "ip address add 192.0.2.1/24 dev eth0")
        on("box", "ip address add 10.1.0.1/24 dev lan0", "ip address add 192.0.2.2/24 dev wan0")
        on("box", "ip route add default via 192.0.2.1", "sysctl -w net.ipv4.ip_forward=1")
        for client in ("box-client", "box-client2"):
            on(client, "ip neighbour flush all")
        submit(operator, f"/chains/classifiers/{box}/", **BOX, mode=mode)
        wait_ready(operator, "box")
    nfs = {
        "firewall": {"default": "deny", "rules": [DENY, {"action": "allow", "src": "10.1.0.0/24"}]},
        "nat": {"inside": "10.1.0.0/24", "public": public},
        "ids": {"signatures": [{"name": "marker", "pattern": "one-box-marker"}]},
    }
    deploy(operator, mode, "box", nfs)

    for client in ("box-client", "box-client2"):
        assert wait_until(lambda client=client: seen_as(client), f"{client} gets an answer") == public
    assert seen_as("box-client", CLOSED) == ""
    verdict, subjects = explain(operator, "shop", "10.1.0.10", WEB, OPEN)
    assert (verdict, subjects.get("chain"), subjects.get("nat")) == ("forwarded", mode, public)
    assert explain(operator, "shop", "10.1.0.10", WEB, CLOSED)[0] == "dropped"
    wait_until(
        lambda: [
            row for row in operator.browser.rows("/api/v1/events/?type=chains.nf_alert") if mode in str(row)
        ],
        "the IDS reports its signature",
        every_s=0.3,
    )
    operator.run_job(f"chains/chains/{mode}/remove")


def test_a_chain_on_a_gateway_filters_through_a_failover(operator: SiteOperator):
    operator.start("hq-host", sys.executable, str(TRAFFIC), "mirror")
    submit(operator, "/chains/classifiers/add/", site="b2", name="b2-gw", mode="routed", lan_interface="lan0")
    gateway = wait_ready(operator, "b2-gw")
    wait_until(lambda: seen_as("b2-host", CLOSED, HEADQUARTERS), "the port is open without a chain")
    deploy(operator, "branch", "b2-gw", {"firewall": {"default": "allow", "rules": [DENY]}})
    # Starting NFs can stall the userspace tunnels, which then count as pausing for a minute.
    wait_until(lambda: set(operator.states().values()) <= set(WORKING), "all links work", every_s=0.2)

    verdict, subjects = explain(operator, "b2", "10.12.1.10", HEADQUARTERS, OPEN)
    assert (verdict, subjects.get("chain"), "link" in subjects) == ("forwarded", "branch", True)
    assert explain(operator, "b2", "10.12.1.10", HEADQUARTERS, CLOSED)[0] == "dropped"
    verdict, subjects = explain(operator, "hq", HEADQUARTERS, "10.12.1.10", OPEN)
    assert (verdict, subjects.get("interface"), subjects.get("link", "")[:3]) == ("forwarded", "lan0", "b2-")
    verdict, subjects = explain(operator, "hq", "10.12.1.10", HEADQUARTERS, OPEN)
    assert (verdict, subjects.get("route")) == ("forwarded", "lan0")

    filling = traffic("b2-host", "fill", HEADQUARTERS, "6")
    time.sleep(2)  # traffic before, during and after
    with dropped("isp-a", "bridge", "forward", "iifname b2", "oifname b2"):
        assert filling.wait() == 0, "the transfer ends over the other link"
        wait_until(lambda: operator.states()["b2-fiber"] == "down", "the link is down", every_s=0.2)
        wait_until(lambda: seen_as("b2-host", OPEN, HEADQUARTERS), "the open port answers")
        assert seen_as("b2-host", CLOSED, HEADQUARTERS) == ""
    latest = operator.browser.get_json("/api/v1/chains/chains/branch/latency/")["newest"]
    assert latest["counters"]["out"] > 1000, "the transfer went through the chain"
    assert latest["counters"]["offloaded"] > 1000, "the kernel forwarded it"

    operator.run_job("chains/chains/branch/remove")
    submit(operator, f"/chains/classifiers/{gateway}/remove/")
    wait_until(lambda: "nfv-" not in run(*inside("b2-gw", "ip", "-br", "link")), "the gateway is as before")
    wait_until(lambda: seen_as("b2-host", CLOSED, HEADQUARTERS), "the gateway routes by itself again")


def test_a_rollout_filters_at_every_site(operator: SiteOperator):
    shops = {}
    for number in range(repetitions(2, long=20)):
        name, public = f"shop{number}", f"203.0.113.{number + 1}"
        shop_wire(name, number)
        on(f"{name}-web", f"ip route add {public} dev eth0", f"ip address add {WEB}/32 dev eth0")
        on(f"{name}-client", "ip route add default via 10.1.0.20")
        operator.start(f"{name}-web", sys.executable, str(TRAFFIC), "mirror")
        enrol(operator, **BOX | {"site": name, "name": name}, variables=f"public={public}")
        shops[name] = public, wait_ready(operator, name)
    nfs = {
        "firewall": {"default": "allow", "rules": [DENY]},
        "nat": {"inside": "10.1.0.0/24", "public": "203.0.113.1"},
    }
    deploy(operator, "shops", "shop0", nfs)
    operator.run_job("chains/chains/shops/rollout", {"devices": ["shop*"], "stage_size": 5, "pause_s": 1})
    for name, (public, device) in shops.items():
        assert wait_until(lambda name=name: seen_as(f"{name}-client"), f"{name} gets a response") == public
        assert seen_as(f"{name}-client", CLOSED) == ""
        operator.run_job(f"chains/chains/{'shops' if name == 'shop0' else f'shops-{name}'}/remove")
        submit(operator, f"/chains/classifiers/{device}/remove/")
