"""The kernel's part of a routed attachment point behind the WAN's download shaper. The test plays the forwarder."""

import socket
from pathlib import Path

import pytest

from apps.chains.agent.classifier.attachment import veths
from apps.chains.agent.classifier.attachment.kernel import AttachmentKernel
from apps.chains.agent.classifier.attachment.spec import Attachment
from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from nfvportal.datapath.linux.nftables import chain, nft
from nfvportal.datapath.linux.numbers import QUEUE_INGRESS
from tests.device.in_namespace import add_wire, in_namespace, ip, ip_json
from tests.support.waiting import PATIENCE_S

ALL_PROTOCOLS = 3


def next_ipv4(opened):
    while (frame := opened.recv(2000))[12:14] != b"\x08\x00":
        pass
    return frame


def tap(interface):
    opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)
    opened.bind((interface, ALL_PROTOCOLS))
    opened.settimeout(PATIENCE_S)
    return opened


@pytest.mark.parametrize("lan", [0, 1])
@in_namespace
def test_a_shaped_download_reaches_the_lan_only_through_the_forwarder(tmp_path, lan):
    for number, name in enumerate(("lan0", "lan1", "wan0")):
        add_wire(name, f"10.0.{number}.1/24")
    Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
    ip(f"neighbour add 10.0.{lan}.7 lladdr 02:00:00:00:00:07 dev lan{lan}")
    ip("link add shaper up type ifb")
    shaping = chain("download", QUEUE_INGRESS.on("wan0"), 'meta protocol ip fwd to "shaper"')
    nft("-f", "-", text=f"table netdev qos {{\n{shaping}\n}}\n")
    AttachmentKernel(tmp_path / "record.json").install(
        Attachment("lan0", "", is_routed=True, others=("lan1",))
    )
    provider, egress, ingress, host = map(tap, ("wan0-far", veths.EGRESS, veths.INGRESS, f"lan{lan}-far"))
    uplink = bytes.fromhex(ip_json("link show wan0")[0]["address"].replace(":", ""))

    for payload in (b"denied", b"passed"):
        parts = FrameParts(bytes((10, 0, 2, 9)), bytes((10, 0, lan, 7)), UDP, payload, 5, 9000)
        provider.send(uplink + build_frame(parts)[6:])
        frame = next_ipv4(egress)
        assert payload in frame
    ingress.send(frame)

    assert b"passed" in next_ipv4(host)
    assert ip_json("-stats link show shaper")[0]["stats64"]["rx"]["packets"] >= 2
