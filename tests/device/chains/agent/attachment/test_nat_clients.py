"""What real clients expect of a NAT behind a firewall: hairpinning, and fragments in any order."""

import socket
from contextlib import ExitStack

from apps.chains.engine.packets.frame_builder import FrameParts, build_frame
from apps.chains.engine.packets.protocols import UDP
from tests.bed.inline import CLIENT, SERVER, running_box, socket_to
from tests.bed.network import at, ip
from tests.device.chains.agent.attachment.inline_chain import NAT, PUBLIC
from tests.device.chains.agent.foreign_bed import with_tool
from tests.device.chains.agent.rack_chains import chain_of

NEIGHBOUR, PORT = "10.1.0.11", 4000
RULES = [{"action": "deny", "proto": "udp", "dst_port": 137}, {"action": "allow", "src": "10.1.0.0/24"}]


def fragments(port, payload):
    """Return the IP packets of a datagram from the client's port. The kernel fills in their checksums."""
    ends = socket.inet_aton(CLIENT), socket.inet_aton(SERVER)
    whole = build_frame(FrameParts(*ends, UDP, payload, port, PORT, ip_id=7))[14:]
    starts = range(0, len(whole) - 20, 1200)
    return [
        whole[:6]
        + ((start != starts[-1]) << 13 | start // 8).to_bytes(2)
        + whole[8:20]
        + whole[20 + start :][:1200]
        for start in starts
    ]


@with_tool("nft")
def test_hosts_reach_their_public_ports_and_fragments_may_be_reordered(tmp_path):
    with running_box(tmp_path, is_router=True) as box, ExitStack() as stack:
        with at(box.client):
            ip(box.client, f"address add {NEIGHBOUR}/24 dev eth0")
            raw = stack.enter_context(socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_RAW))
        box.deploy(chain_of(("firewall", "firewall", {"default": "deny", "rules": RULES}), NAT))
        box.wait_passes()
        server, one, other = (
            stack.enter_context(socket_to(host, SERVER)) for host in (box.server, box.client, box.client)
        )
        server.bind((SERVER, PORT))
        public = {}
        for host, address in ((one, CLIENT), (other, NEIGHBOUR)):
            host.bind((address, 0))
            host.sendto(b"who", (SERVER, PORT))
            public[host] = server.recvfrom(99)[1]
        assert {address for address, _ in public.values()} == {PUBLIC}

        one.sendto(b"opens the firewall", public[other])
        other.sendto(b"hello", public[one])
        assert one.recvfrom(99) == (b"hello", public[other])
        one.sendto(b"hello back", public[other])
        while (answer := other.recvfrom(99))[0] != b"hello back":
            pass
        assert answer[1] == public[one]

        payload = bytes(range(250)) * 12
        for packet in reversed(fragments(one.getsockname()[1], payload)):
            raw.sendto(packet, (SERVER, 0))
        assert server.recvfrom(9000) == (payload, public[one])
