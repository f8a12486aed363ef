"""The classifier on a real kernel: routed and transparent, working and failing."""

import os
import re
import signal
from pathlib import Path
from typing import Any

from nfvportal.datapath.linux.commands import run_command
from tests.bed.faults import unplugged
from tests.bed.inline import (
    CLIENT,
    CLIENT_6,
    DENIED_PORT,
    ROLE,
    ROUTER,
    ROUTER_6,
    SERVER,
    SERVER_6,
    SERVER_ROLE,
    UPLINK,
    Box,
    running_box,
)
from tests.bed.network import HERE, ip
from tests.device.chains.agent.attachment.inline_chain import (
    FIREWALL,
    NAT,
    PUBLIC,
    machine,
    nft,
)
from tests.device.chains.agent.rack_chains import ONE, chain_of
from tests.device.in_namespace import in_namespace, ip_json
from tests.support.chain_specs import NO_CHAIN, specs_of
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until


def chain_install(box: Box) -> dict[str, Any]:
    """Give the server role a firewall and a NAT; return the classifier's spec for them."""
    server, spec = specs_of(chain_of(FIREWALL, NAT), ONE)
    box.agent.want(SERVER_ROLE, server)
    return {**spec, "addresses": [{"path": spec["return_rules"][0]["path"], "address": PUBLIC}]}


def is_up(name: str) -> bool:
    return "UP" in ip_json(f"link show {name}")[0]["flags"]


@in_namespace
def test_a_router_forwards_only_through_its_chain(tmp_path: Path) -> None:
    with running_box(tmp_path, is_router=True) as box:
        nft("add table inet operator")
        run_command(["tc", "qdisc", "add", "dev", "lan0", "clsact"])
        run_command(["tc", "-batch", "-"], "filter add dev lan0 ingress u32 match u32 0 0 classid 1:1\n")
        before = machine()
        box.agent.want(ROLE, {**chain_install(box), "mode": "routed"})
        box.start()
        box.wait_passes()
        box.wait_passes(SERVER_6)
        assert (box.transfer(), box.transfer(SERVER_6)) == (PUBLIC, CLIENT_6)
        assert box.arrivals(SERVER, DENIED_PORT) == box.arrivals(SERVER_6, DENIED_PORT) == []
        assert box.arrivals(CLIENT, is_inbound=True) == box.arrivals(CLIENT_6, is_inbound=True) == []
        box.wait_passes(ROUTER, DENIED_PORT)
        ip(
            box.server, f"address add {ROUTER_6}/128 dev eth0 nodad"
        )  # now its preferred source for the client
        assert box.arrivals(CLIENT_6, is_inbound=True) == []
        ip(box.server, f"address delete {ROUTER_6}/128 dev eth0")

        # Path MTU discovery: the router's own ICMP error is addressed to the NAT.
        ip(HERE, f"route add {SERVER} dev wan0 mtu 1300")
        assert box.transfer() == PUBLIC
        assert "mtu 1300" in ip(box.client, f"route get {SERVER}")
        ip(HERE, f"route delete {SERVER}")

        box.agent.stop()
        ip(HERE, "neighbour flush all")
        wait_until(lambda: not box.arrivals(SERVER), "the forwarder has ended")
        assert box.arrivals(SERVER_6) == box.arrivals(CLIENT, is_inbound=True) == []
        assert [box.transfer(own) for own in (ROUTER, UPLINK, ROUTER_6)] == [CLIENT, CLIENT, CLIENT_6]

        box.agent.want(ROLE, None)
        box.agent.start()
        box.agent.wait_withdrawn()
        assert machine() == before
        box.wait_passes(SERVER, DENIED_PORT)


@in_namespace
def test_a_fail_closed_router_stays_closed_without_its_rules(tmp_path: Path) -> None:
    with running_systemd(tmp_path), running_box(tmp_path / "state", is_router=True) as box:
        routed = {**NO_CHAIN, "mode": "routed"}
        box.agent.want(ROLE, routed)
        box.start()
        ways = ((SERVER, False), (SERVER_6, False), (CLIENT, True), (CLIENT_6, True))
        for target, is_inbound in ways:
            wait_until(lambda: box.arrivals(target, is_inbound=is_inbound), target)  # noqa: B023
        box.agent.stop()
        # A flush removes them in this order. With the other one, packets pass in between.
        assert re.findall(r"(\w+) nfvportal_attachment", nft("list tables")) == ["inet", "netdev"]
        nft("flush ruleset")
        ip(HERE, "neighbour flush all")
        assert [box.arrivals(target, is_inbound=is_inbound) for target, is_inbound in ways] == [[]] * 4
        assert [box.transfer(own) for own in (ROUTER, ROUTER_6)] == [CLIENT, CLIENT_6]

        box.agent.want(ROLE, {**routed, "on_failure": "open"})
        box.start()
        box.agent.stop()
        nft("flush ruleset")
        assert nft("list ruleset") == ""
        box.wait_passes()


@in_namespace
def test_a_masquerading_router_is_repaired_and_fails_open(tmp_path: Path) -> None:
    with running_box(tmp_path, is_router=True) as box:
        box.agent.want(ROLE, {**NO_CHAIN, "mode": "routed", "egress": ""})
        box.start()
        nft("flush ruleset")
        wait_until(lambda: "from_lan" in nft("list ruleset"), "the rules are back")
        nft(
            "table ip operator { chain out { type nat hook postrouting priority 100; oif wan0 masquerade; }; }"
        )
        ip(HERE, "link delete lan0")
        box.wait_for(error="lan0 does not exist")
        box.plug("lan0")
        box.wait_for(error="")
        ip(HERE, "link delete nfvc-ingress")
        box.wait_passes()
        assert box.transfer() == UPLINK
        for side in ("nfvc-ingress", "nfvc-egress"):
            assert ip_json(f"-s link show {side}")[0]["stats64"]["rx"]["bytes"] > 1_000_000

        box.agent.want(ROLE, {**NO_CHAIN, "mode": "routed", "on_failure": "open"})
        box.wait_for(is_bypass_armed=True, is_bypassing=False)
        box.agent.stop(signal.SIGTERM, keeps_children=True)  # without a chain, the forwarder does not wait
        assert "expires" not in nft("list ruleset")
        box.wait_passes()
        assert box.transfer() == UPLINK


@in_namespace
def test_a_transparent_box_fails_open_without_duplicates(tmp_path: Path) -> None:
    with running_box(tmp_path, is_router=False) as box:
        before = machine()
        box.agent.want(ROLE, {**NO_CHAIN, "mode": "transparent", "on_failure": "open"})
        box.start()
        box.wait_for(is_bypass_armed=True, is_bypassing=False)
        box.wait_passes()

        # The agent hangs while its forwarder works on.
        box.agent.process.send_signal(signal.SIGSTOP)
        wait_until(lambda: "expires" not in nft("list ruleset"), "the lease has expired")
        box.wait_passes()
        os.kill(forwarder := box.forwarder_pid(), signal.SIGSTOP)
        box.wait_passes()
        assert box.transfer(SERVER_6) == CLIENT_6
        box.agent.process.send_signal(signal.SIGCONT)
        box.wait_for(is_bypassing=True)
        os.kill(forwarder, signal.SIGCONT)
        box.wait_for(is_bypassing=False)
        box.wait_passes()

        box.agent.want(ROLE, {**NO_CHAIN, "mode": "routed"})
        box.wait_for(mode="routed")
        wait_until(lambda: not box.arrivals(SERVER), "the interfaces are no longer connected")
        box.agent.want(ROLE, {**NO_CHAIN, "on_failure": "closed"})
        wait_until(
            lambda: not nft("list ruleset") and "nfvc" not in ip(HERE, "link"), "rules and veths are gone"
        )
        box.wait_passes()
        box.agent.withdraw(ROLE)
        assert machine() == before
        assert box.arrivals(SERVER) == []


@in_namespace
def test_link_state_is_propagated_and_a_recreated_interface_is_used(tmp_path: Path) -> None:
    with running_box(tmp_path, is_router=False) as box:
        box.agent.want(ROLE, {**NO_CHAIN, "propagates_link_state": True})
        box.start()
        for host, other in ((box.client, "wan0"), (box.server, "lan0")):
            box.wait_passes()
            box.wait_for(held_down="")
            with unplugged(host, "eth0"):
                box.wait_for(held_down=other)
                assert [name for name in ("lan0", "wan0") if not is_up(name)] == [other]
            ip(host, "route add default dev eth0")
        box.wait_passes()
        ip(HERE, "link delete wan0")
        box.wait_for(error="wan0 does not exist")
        box.plug("wan0")
        box.wait_for(error="", held_down="")
        assert box.transfer() == CLIENT
        wait_until(lambda: "nfvc" not in ip(HERE, "link"), "no veth is left")
