"""Targets for the parsers of chains, the WAN, clusters and the agent protocol. Each may raise only what it documents.

Imports are inside the functions, so that the fuzzer can instrument them first.
"""

import contextlib
import json
import struct

SEPARATOR = b"\xfe\xfd\xfc"
MODULES = (
    "apps.chains.engine.openflow.codec", "apps.chains.engine.packets.resolution", "apps.chains.engine.plane.shim",
    "apps.chains.engine.streams.reassembler", "apps.cluster.agent.raft.codec", "apps.cluster.engine.routes.adjacency",
    "apps.cluster.agent.raft.wire", "apps.cluster.engine.map_server", "nfvportal.datapath.linux.dns",
    "apps.wan.qos.engine.name_book", "apps.wan.pairs.engine.packet_repair", "apps.wan.bonding.engine.subflow_packets",
    "nfvportal.common.probe_codec", "nfvportal.portal.web.live.frames", "nfvportal.datapath.plane.bundles",
    "nfvportal.portal.fleet.southbound.session",
)  # fmt: skip
KEY, PEER = bytes(32), "127.0.0.1:1"


def chain_frames(data):
    """Frames of one connection: through the fabric's decoders, the packet parser and the reassembler."""
    from apps.chains.engine.fields import Field
    from apps.chains.engine.packets.packet import parse
    from apps.chains.engine.packets.resolution import resolution_of
    from apps.chains.engine.plane.shim import shim_decode
    from apps.chains.engine.streams.reassembler import Reassembler
    from nfvportal.datapath.plane.bundles import frames_of

    reassembler = Reassembler(is_inline=True)
    for at_us, frame in enumerate(data.split(SEPARATOR)):
        frames_of(frame), shim_decode(frame, 0), resolution_of(frame)
        packet = parse(frame)
        packet.flow_key(), packet.header_copy(), [packet.get(field) for field in Field]
        assert len(packet.data) == len(frame)
        assert parse(bytes(packet.data)).data == packet.data  # only the first parse may normalize a checksum
        reassembler.take(frame, at_us)


def wan_packets(data):
    """What a gateway reads of the packets that it forwards, of DNS replies, and of authentic probes."""
    from apps.wan.bonding.engine import subflow_packets
    from apps.wan.pairs.engine import packet_repair, unacknowledged
    from apps.wan.qos.engine.name_book import NameBook
    from nfvportal.common import probe_codec
    from nfvportal.datapath.linux import dns

    with contextlib.suppress(ValueError):
        dns.answered_addresses(dns.address_query("a", 4), data)
    subflow_packets.parse_packet(data)
    NameBook().hear(data, 0.0)
    for probe in (data, data + probe_codec._tag(KEY, data)):
        probe_codec.decode_probe(KEY, probe)
    if unacknowledged.acknowledgement_of(data):
        list(unacknowledged.blocks_of(data)), packet_repair.stamps_of(data)
    if unacknowledged.data_of(data):
        unacknowledged.is_delivered(data, [1]), packet_repair.stamped(data, 7), packet_repair.as_on_wire(data)


def control_messages(data):
    """OpenFlow, Raft and fallback routing, from a peer that has the key."""
    from apps.chains.engine.openflow import codec
    from apps.cluster.agent.raft.codec import decode_message
    from apps.cluster.engine.routes import adjacency
    from nfvportal.common.errors import InvalidInputError

    with contextlib.suppress(InvalidInputError):
        codec.decode(data[:2] + len(data).to_bytes(2) + data[4:])
    with contextlib.suppress(ValueError, struct.error, IndexError, RecursionError):
        decode_message("peer", data)
    _raft_datagram(data), _map_request(data)
    link = adjacency.Adjacency(KEY, "10.0.0.1", "10.0.0.2", 1)
    link.receive(data + adjacency._tag(link._receive_key, data), 0.0)
    link.messages(0.0)


def _raft_datagram(data):
    from apps.cluster.agent.raft.wire import Wire

    with contextlib.closing(Wire("127.0.0.1:0", KEY, 1)) as wire:
        wire.send = lambda *_: None
        for datagram in (data, data + wire._tag(int.from_bytes(data[3:4]), data, PEER, wire.name)):
            wire.take(datagram, PEER)


def _map_request(data):
    """A request that the leader accepts must be one that every member can apply."""
    from apps.cluster.engine.map_server import MapServer
    from apps.cluster.engine.raft.protocol import Entry, LogSnapshot, Propose
    from nfvportal.common.checks import object_of

    server = MapServer(LogSnapshot(0, 0, (PEER,), b""))
    list(server.apply([Entry(1, 1, b'"session"', None)], 0.0))
    try:
        wish = server.ask((PEER, 1), object_of("", json.loads(data)), 0.0)
    except (ValueError, RecursionError):
        return
    if isinstance(wish, Propose):
        list(server.apply([Entry(2, 1, wish.commands[0], None)], 0.0))
    list(server.readable([1])), server.ended(1e9), server.map.snapshot()


def websocket_frames(data):
    """What agents, the portal and browsers send each other."""
    from nfvportal.common import wire
    from nfvportal.common.errors import InvalidInputError
    from nfvportal.portal.fleet.southbound.session import Identity, Session
    from nfvportal.portal.web.live import frames

    session = Session(Identity("gw", frozenset({"wan.gateway"})), 0.0)
    session.start()
    session.received(json.dumps(_HELLO), 0.0)
    session.received(text := data.decode(errors="replace"), 0.0)
    with contextlib.suppress(InvalidInputError):
        wire.decode(data, wire.FROM_PORTAL)
    with contextlib.suppress(InvalidInputError):
        frames.decode_request(text)


TARGETS = {one.__name__: one for one in (chain_frames, wan_packets, control_messages, websocket_frames)}
_HELLO = {
    "type": "hello", "protocol": 2, "device": "gw", "version": "1", "roles": [], "capabilities": {}, "boot_id": "b",
}  # fmt: skip


def seeds(name):
    """Return a few good inputs of a target."""
    from tests.support import mptcp_packets as packets
    from tests.support.mptcp_scene import whole

    segments = whole(subflow_count=2, data_count=2)
    segments += [segments[-1].but(src="2001:db8::1", dst="2001:db8::2")]
    if name == "chain_frames":
        frames = list(map(packets.frame, segments))
        arp = bytes(12) + bytes.fromhex("0806 0001 0800 0604 0001 020000000001") + bytes(14)
        return [SEPARATOR.join(frames), arp, *frames]
    if name == "wan_packets":
        return [*map(packets.ip_bytes, segments), *_wan_messages()]
    return _control_messages() if name == "control_messages" else _websocket_frames()


def _wan_messages():
    from nfvportal.common.probe_codec import TAG_BYTES, Probe, encode_probe

    dns = bytes.fromhex(
        "0001 8180 0001 0001 0000 0000 016100 0001 0001 c00c 0001 0001 00000009 0004 0a000001"
    )
    return dns, encode_probe(KEY, Probe(1, 2, 3, 4, 5))[:-TAG_BYTES]


def _control_messages():
    from apps.chains.engine.openflow import messages, structs
    from apps.cluster.agent.raft.codec import encode_message
    from apps.cluster.engine.raft.protocol import AppendEntries, Entry, InstallSnapshot, LogSnapshot
    from tests.support.openflow_peer import encode

    actions = (structs.Output(1),)
    flow = messages.FlowEntry(0, 1, 2, (structs.eth_dst("03:00:00:00:00:01"),), (structs.Actions(actions),))
    replies = (
        messages.Hello(frozenset({4})),
        messages.FlowStatsReply((flow,)),
        messages.GroupDescReply((messages.GroupEntry(1, 0, (structs.Bucket(actions),)),)),
        messages.PortDescReply((structs.Port(1, bytes(6), "eth0"),)),
    )
    entries = (Entry(1, 1, b"x", None), Entry(2, 1, None, ("a", "b")))
    raft = (
        AppendEntries("a", 1, 0, 0, entries, 0, (0.0, 0)),
        InstallSnapshot("a", 1, LogSnapshot(1, 1, ("a",), b""), (0.0, 0)),
    )
    return [
        *(encode(reply, 1) for reply in replies),
        *map(encode_message, raft),
        struct.pack("!QdQd", 2, 0, 1, 0),
        struct.pack("!HBBQQQQHH", 0x4E52, 1, 1, 1, 1, 1, 1, 0, 1),
        b'{"id": 1, "write": [1, 1, "key", "text", null, 1.5]}',
        b'{"id": 1, "read": "key", "unlike": 0}',
        b'{"id": 1, "prefix": "k", "known": "", "members": ["a"]}',
    ]


def _websocket_frames():
    role = {"role": "wan.gateway"}
    frames = (
        _HELLO,
        {"type": "event", "id": 1, "boot_id": "b", "event": "wan.x", "at_s": 1.5, "data": {"a": [1]}} | role,
        {"type": "samples", "columns": {"at_s": [1.0], "link": ["a"]}} | role,
        {"type": "applied", "revision": 1, "ok": True, "error": None} | role,
        {"type": "desired", "revision": 1, "spec": {}} | role,
        {"type": "ping", "at_s": int("9" * 300)},
        {"subscribe": ["wan_pair:a"], "unsubscribe": []},
    )
    return [json.dumps(frame).encode() for frame in frames]
