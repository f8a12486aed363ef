"""Reserved packets in a real kernel, beside the gateway's other features."""

import asyncio
import contextlib
import json
import socket
import struct
from ipaddress import ip_address

import pytest

from apps.wan.gateway.agent.role import Gateway
from apps.wan.pairs.agent.links.replay_ring import ReplayRing
from nfvportal.common.errors import InvalidInputError
from nfvportal.datapath.linux.netfilter import NETLINK_NETFILTER
from tests.bed.offline_wan import needs_root_and_wireguard, offline_wan
from tests.bed.wan_specs import ROLE, with_most_features
from tests.device.in_namespace import in_namespace, ip, ip_json
from tests.device.wan.agent.host_firewall import run
from tests.device.wan.agent.reserved_load import reservation
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until
from tests.unit.wan.agent.specs import CLASSES, DUAL, PROXY, Context, add_lan, add_wan_wires

PAYLOAD = b"reserved?"
MATCHES = [{"remote_ports": "5060", "dscp": 0}, {"protocol": "icmp", "branch_prefix": "fd00:1::/64"}]
PINNED = reservation(1, 2, ["dsl"], matches=MATCHES, requires_encryption=True)
# No peer answers, so the links must take long to fail.
SPEC = DUAL | {"reservations": [PINNED], "probe": DUAL["probe"] | {"interval_ms": 1000, "multiplier": 50}}


def with_gateway(folder, body):
    add_wan_wires()
    add_lan()
    for link in DUAL["links"]:
        for peer in (link["peer"], link["peer6"]):
            ip(f"neighbour replace {peer} lladdr 02:00:00:00:00:01 dev {link['interface']}")
    context, samples = Context(), []
    context.state_dir, context.sample = folder, samples.append

    async def main():
        gateway = Gateway(context)
        try:
            await body(gateway, samples)
        finally:
            await gateway.withdraw()
            await gateway.close()
        assert "fwmark" not in ip("rule") + ip("-6 rule")
        assert not run("nft", "list", "tables")

    asyncio.run(main())


def forwarded(port, protocol=socket.IPPROTO_UDP, ends=("10.1.1.10", "10.2.0.10")):
    """Return the interfaces by which a host's datagram or SYN leaves."""
    udp, syn = struct.pack("!4H", 9, port, 8 + len(PAYLOAD), 0), struct.pack("!2H8x2B6x", 9, port, 0x50, 2)
    body = (udp if protocol == socket.IPPROTO_UDP else syn) + PAYLOAD
    addresses = b"".join(ip_address(end).packed for end in ends)
    if ":" in ends[0]:
        kind, head = 0x86DD, struct.pack("!B3xH2B", 0x60, len(body), protocol, 64)
    else:
        kind, head = 0x0800, struct.pack("!BxH4x2B", 0x45, 20 + len(body), 64, protocol)
        head += (-int.from_bytes(head + addresses) % 0xFFFF).to_bytes(2)
    mac = bytes.fromhex(ip_json("link show lan0")[0]["address"].replace(":", ""))
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(kind)) as wire:
        wire.settimeout(0.1)
        wire.sendto(head + addresses + body, ("lan0-far", kind, 0, 0, mac))
        found = set()
        try:
            while True:
                data, (name, *_) = wire.recvfrom(2048)
                if data.endswith(PAYLOAD) and name.startswith("wan"):
                    found.add(name.removesuffix("-far"))
        except TimeoutError:
            return found


@in_namespace
def test_reserved_traffic_never_reaches_another_link(tmp_path):
    async def body(gateway, _):
        spec = SPEC | {"proxy": PROXY, "classes": [CLASSES[0] | {"copies": "always"}, *CLASSES[1:]]}
        await gateway.apply(spec)
        assert "wan1" in forwarded(5061)
        assert forwarded(5060) == {"wan2"}
        ipv6 = "fd00:1::10", "fd00:9::10"
        assert (forwarded(5060, ends=ipv6), forwarded(80, ends=ipv6)) == ({"wan2"}, {"wan1"})
        assert forwarded(5060, ends=("10.1.1.10", "10.3.0.10")) == set()

        ring = ReplayRing("wan2", 10**6)
        assert forwarded(5060, socket.IPPROTO_TCP) == {"wan2"}
        assert forwarded(22, socket.IPPROTO_TCP, ("10.1.2.10", "10.2.0.10")) == {"wan2"}
        wait_until(ring.newest, "the ring has a packet")
        assert [int.from_bytes(each[22:24]) for each in ring.newest()] == [22]

        for damage in ("rule delete priority 9400", "route flush proto 201 table all"):
            ip(damage)
            assert forwarded(5060) == set()
            run("nft", "flush", "ruleset")
            await gateway.apply(spec)
            assert forwarded(5060) == {"wan2"}

    with_gateway(tmp_path, body)


@in_namespace
@pytest.mark.parametrize("side", "ab")
def test_traffic_that_requires_encryption_takes_no_other_link_after_a_firewall_reload(tmp_path, side):
    ends = ("10.1.1.10", "10.2.0.10")[:: 1 if side == "a" else -1]
    pinned = PINNED | {"matches": [{"protocol": "udp"}]}

    async def body(gateway, _):
        if side == "b":
            ip("-4 address flush dev lan0")
            ip("address add 10.2.0.1/24 dev lan0")
        await gateway.apply(SPEC | {"side": side, "reservations": [pinned]})
        assert (forwarded(5060, ends=ends), forwarded(80, socket.IPPROTO_TCP, ends)) == ({"wan2"}, {"wan1"})
        run("nft", "flush", "ruleset")  # the agent cannot repair it before this task waits
        assert (forwarded(5060, ends=ends), forwarded(80, socket.IPPROTO_TCP, ends)) == (set(), {"wan1"})

    netfilter = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)
    with running_systemd(tmp_path / "service", netfilter) as systemd:
        folder = systemd.service.state_dir / "wan.gateway"
        folder.mkdir()
        with_gateway(folder, body)


@in_namespace
def test_other_reservations_keep_their_queues_and_problems_are_reported(tmp_path):
    async def body(gateway, samples):
        def qdiscs():
            return {each["handle"] for each in json.loads(run("tc", "-json", "qdisc", "show", "dev", "wan2"))}

        await gateway.apply(SPEC)
        before = qdiscs()
        await gateway.apply(SPEC | {"reservations": [PINNED, reservation(2, 5, ["dsl"], matches=[{}])]})
        assert before < qdiscs()
        assert forwarded(80) == {"wan2"}
        await gateway.apply(SPEC)
        assert qdiscs() == before
        run("tc", "qdisc", "replace", "dev", "wan2", "root", "handle", "1:", "htb")
        with pytest.raises(InvalidInputError):
            await gateway.apply(SPEC)
        assert (
            "tc qdisc delete dev wan2 root"
            in [each for each in samples if "problem" in each][-1]["problem"][0]
        )

    with_gateway(tmp_path, body)


@needs_root_and_wireguard
def test_probes_pass_both_queues_of_a_wireguard_link():
    def has_sent(agent):
        return any(row["sent_bytes"] and row["link"] == "lte" for row in reserved(agent, "sent_bytes"))

    def reserved(agent, column):
        return [row for row in agent.rows(ROLE, column) if "reservation" in row]

    entries = {"reservations": [PINNED | {"links": ["lte"]}]}
    with offline_wan(has_nat=True) as wan:
        wan.configure(has_proxy=True, edit=lambda spec: with_most_features(spec) | entries)
        wait_until(lambda: all(map(has_sent, wan.agents.values())), "both gateways send probes")
        wait_until(lambda: any(row["histogram"] for row in reserved(wan.branch, "histogram")), "they return")


def relayed(port):
    """Return the interfaces by which a SYN leaves that the proxy sends for a host of another branch."""
    with (
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(0x0800)) as wire,
        socket.socket() as proxy,
    ):
        proxy.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        proxy.bind(("10.3.1.10", 0))
        proxy.setblocking(False)
        proxy.connect_ex(("10.1.1.10", port))
        wire.settimeout(0.1)
        found = set()
        with contextlib.suppress(TimeoutError):
            while True:
                data, (name, *_) = wire.recvfrom(2048)
                if data[12:16] == ip_address("10.3.1.10").packed:
                    found.add(name.removesuffix("-far"))
        return found


@in_namespace
def test_a_connection_that_the_proxy_passes_to_another_branch_keeps_to_its_reservation(tmp_path):
    pinned = PINNED | {"matches": [{"protocol": "tcp", "branch_ports": "22"}]}

    async def body(gateway, _):
        ip("-4 address flush dev lan0")
        ip("address add 10.2.0.1/24 dev lan0")
        await gateway.apply(SPEC | {"side": "b", "reservations": [pinned]})
        assert (relayed(22), relayed(80)) == ({"wan2"}, {"wan1"})

    with_gateway(tmp_path, body)
