"""The explanation of a real gateway with all its features, against real packets."""

import asyncio
import json
import os
import shutil
import socket

import pytest

from apps.mptcp.agent.enforcer import EnforcedVerdict, table_text
from apps.wan.bonding.agent.proxy.interception import listens_at
from apps.wan.gateway.agent.role import Gateway
from nfvportal.datapath.linux.nftables import nft
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.datapath.linux.tracer import trace_packet
from nfvportal.portal.inventory.models import Device, Site
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.device.wan.agent.reserved_load import reservation
from tests.support.explained import answer_of, answering, explained, predicted, really, subjects
from tests.unit.wan.agent.specs import CLASSES, GATEWAY, PROXY, Context, add_lan, add_wan_wires

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not shutil.which("wg"), reason="needs root and wireguard-tools"
)
LTE = {
    "name": "lte", "interface": "wg40001a", "local": "169.254.0.0", "peer": "169.254.0.1", "rate_bps": 10**7,
    "tunnel": {"underlay": "wan3", "port": 40_001, "endpoint": "203.0.113.10", "peer_key": "A" * 42 + "E="},
}  # fmt: skip
# No peer answers, so the links must take long to fail.
SPEC = GATEWAY | {
    "number": 1,
    "name": "branch-hq",
    "links": [*GATEWAY["links"], LTE],
    "probe": GATEWAY["probe"] | {"interval_ms": 1000, "multiplier": 50},
    "classes": CLASSES,
    "proxy": PROXY,
    "disjoint_paths": True,
    "reservations": [reservation(1, 2, ["dsl"])],
    "internet": {
        "mode": "local",
        "adds_default_route": True,
        "classes": [{"mode": "headquarters", "match": ["udp:123"]}, {"mode": "off", "match": ["udp:69"]}],
    },
}
HOST, SERVER, WEB = "10.1.1.10", "10.2.0.10", "198.51.100.80"
CASES = {
    "voice": Packet(HOST, SERVER, "udp", 40_000, 5060),
    "second subnet": Packet("10.1.2.10", SERVER, "icmp"),
    "reserved": Packet(HOST, SERVER, "tcp", 40_000, 7001),
    "proxied": Packet(HOST, SERVER, "tcp", 40_000, 80),
    "blocked": Packet(HOST, SERVER, "tcp", 40_000, 22),
    "break-out": Packet(HOST, WEB, "tcp", 40_000, 873),
    "backhaul": Packet(HOST, WEB, "udp", 40_000, 123),
    "off": Packet(HOST, WEB, "udp", 40_000, 69),
    "unsolicited": Packet(WEB, "192.168.3.2", "tcp", 40_000, 22),
    "inbound": Packet(SERVER, HOST, "udp", 40_000, 53),
    "from the other proxy": Packet(SERVER, HOST, "tcp", 40_000, 8080),
}


@in_namespace
def record_answers(folder):
    add_wan_wires()
    add_lan()
    add_wire("wan3", "192.168.3.2/24")
    ip("route add default via 192.168.3.1")
    for name, neighbour in (
        ("wan1", "192.0.2.2"),
        ("wan2", "192.0.2.6"),
        ("wan3", "192.168.3.1"),
        ("lan0", HOST),
    ):
        ip(f"neighbour replace {neighbour} lladdr 02:00:00:00:00:01 dev {name}")
    nft("-f", "-", text=table_text([EnforcedVerdict(7, ((HOST, 40_000, SERVER, 22),), (5,), 2**32)]) + "\n")
    nft(
        "table ip own { chain own { type filter hook forward priority 0; tcp dport 8080 drop; mark 0x4e440001; }; }"
    )
    context, answers = Context(), {}
    context.state_dir = folder

    async def main():
        gateway, listener = Gateway(context), socket.socket()
        try:
            await gateway.apply({"pairs": [SPEC]})
            # The proxy listens only while the other gateway answers, so a socket stands in for it.
            listener.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
            listener.bind((listens_at(1), SPEC["probe"]["port"]))
            listener.listen()
            for name, packet in CASES.items():
                trace = trace_packet(packet)
                assert really(trace.packet) == predicted(trace), (name, trace)
                answers[name] = answer_of(trace, {"wan.gateway": gateway.explain(trace)})
        finally:
            listener.close()
            await gateway.withdraw()
            await gateway.close()

    asyncio.run(main())
    (folder / "answers.json").write_text(json.dumps(answers))


@pytest.mark.django_db
def test_each_feature_names_its_part(tmp_path):
    record_answers(tmp_path)
    answers = json.loads((tmp_path / "answers.json").read_text())
    device = Device.objects.create(name="gw", site=Site.objects.create(name="branch"), roles=["wan.gateway"])
    entries = {}
    for name, packet in CASES.items():
        with answering(lambda _, name=name: answers[name]):
            entries[name] = explained(device, packet)
    found = {
        name: (
            entry["verdict"],
            entry["interface"],
            *(each for _, each in subjects(entry, "class", "internet", "link", "nat")),
        )
        for name, entry in entries.items()
    }
    assert found == {
        "voice": ("forwarded", "wan1", "voice", "fiber"),
        "second subnet": ("forwarded", "wan2", "other", "dsl"),
        "reserved": ("forwarded", "wan2", "dsl"),
        "proxied": ("proxied", "", "other", "fiber", "dsl", "lte"),
        "blocked": ("dropped", ""),
        "break-out": ("forwarded", "wan3", "backup", "local", "lte", "192.168.3.2"),
        "backhaul": ("forwarded", "wan1", "other", "headquarters", "fiber"),
        "off": ("dropped", ""),
        "unsolicited": ("dropped", ""),
        "inbound": ("forwarded", "lan0"),
        "from the other proxy": ("depends", ""),
    }
    assert answers["reserved"]["facts"]["wan.gateway"]["reservation"] == 1
    assert entries["blocked"]["steps"][-1]["subject"] == "block rule 7"
    assert "Internet access is off" in entries["off"]["steps"][-1]["message"]
    assert "unsolicited" in entries["unsolicited"]["steps"][-1]["message"]
    stages = [step["stage"] for step in entries["break-out"]["steps"]]
    assert list(dict.fromkeys(stages)) == [
        "arrival",
        "classification",
        "steering",
        "policy",
        "translation",
        "queueing",
    ]
