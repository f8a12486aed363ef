"""The compiled form of ``engine/nfs/nat``. ``nat`` is the address of a ``NatRecord``."""

from apps.chains.agent.fast.connections import (
    Connection,
    ConnectionTable,
    Owner,
    add_connection,
    expire,
    find_connection,
    find_owner,
    make_room,
    port_key,
    remove_connection,
    short_key,
    track,
)
from apps.chains.engine.nfs.connections import ANSWERED
from apps.chains.engine.nfs.nat import EVICTIONS_MAX, PORT_STRIDE, PORT_TRIES
from nfvportal.datapath.plane.flow_table import KEY_BYTES, OLDEST, VALUE, flow_add, flow_find, key_crc
from nfvportal.datapath.plane.headers import ASKED, ICMP, PROTO, tcp_flags, write_address, write_port
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import (
    load8,
    load16,
    load32,
    load64,
    net16,
    net32,
    store32,
    store64,
    store_net16,
)
from nfvportal.datapath.plane.records import Record, room, word


class NatRecord(Record):
    """The parameters of a NAT."""

    first_port = word()  # of its part of the pool
    port_count = word()
    inside = word()
    inside_mask = word()
    public = room(4)


@inlined
def is_outbound(nat: int, seen: int) -> bool:
    """Whether an IPv4 packet leaves the inside."""
    mask, network = load64(nat + NatRecord.inside_mask), load64(nat + NatRecord.inside)
    return net32(seen) & mask == network and net32(seen + 4) & mask != network


@inlined
def _is_own(nat: int, port: int) -> bool:
    return 0 <= port - load64(nat + NatRecord.first_port) < load64(nat + NatRecord.port_count)


@inlined
def _free_port(journal: int, table: int, nat: int, endpoint: int) -> int:
    start = key_crc(short_key(table, endpoint, 0, 7))
    for step in range(PORT_TRIES):
        offset = (start + step * PORT_STRIDE) % load64(nat + NatRecord.port_count)
        if not find_owner(table, load64(nat + NatRecord.first_port) + offset):
            return load64(nat + NatRecord.first_port) + offset
    for _ in range(EVICTIONS_MAX):
        oldest = load64(load64(table + ConnectionTable.transitory) + OLDEST)
        if oldest:
            port = load64(oldest + Connection.data)
            remove_connection(journal, table, oldest)
            if _is_own(nat, port) and not find_owner(table, port):
                return port
    return 0


@compiled
def _map(journal: int, table: int, nat: int, endpoint: int) -> int:
    mappings = load64(table + ConnectionTable.mappings)
    mapping = flow_find(mappings, short_key(table, endpoint, 0, 7))
    port = load64(mapping + VALUE) if mapping else 0
    if not _is_own(nat, port):
        port = _free_port(journal, table, nat, endpoint)
        if not port:
            return 0
        key = short_key(table, endpoint, 0, 7)
        put64(journal, (flow_find(mappings, key) or flow_add(journal, mappings, key)) + VALUE, port)
    owner = find_owner(table, port)
    count = load64(owner + Owner.count) if owner else 0
    owner = owner or flow_add(journal, load64(table + ConnectionTable.owners), port_key(table, port))
    put64(journal, owner + Owner.endpoint, endpoint)
    put64(journal, owner + Owner.count, count + 1)
    return port


@compiled
def translate_inbound(journal: int, table: int, frame: int, seen: int, at_us: int) -> None:
    """Translate a packet to the public address, if its port is mapped."""
    is_current, key = expire(journal, table, at_us), seen + ASKED
    owner = find_owner(table, net16(seen + 10))
    endpoint = owner + Owner.endpoint
    if not owner or load8(endpoint + 6) != load64(seen + PROTO):
        return
    store64(key, load32(endpoint) | load32(seen) << 32)
    store64(key + 8, load16(endpoint + 4) | load16(seen + 8) << 16 | load64(seen + PROTO) << 32)
    for at in range(16, KEY_BYTES, 8):
        store64(key + at, load64(seen + at))
    connection = find_connection(journal, table, key, at_us, 0)
    if connection:
        track(journal, table, connection, at_us, tcp_flags(frame, seen), 1)
    if connection or is_current:
        write_address(journal, frame, seen, 1, endpoint)
        write_port(journal, frame, seen, 1, net16(endpoint + 4))


@compiled
def translate_outbound(journal: int, table: int, nat: int, frame: int, seen: int, at_us: int) -> int:
    """Translate a packet from inside; return whether it goes on."""
    flags = tcp_flags(frame, seen)
    connection = find_connection(journal, table, seen, at_us, flags)
    if (
        connection
        and not load64(connection + Connection.state) & ANSWERED
        and not _is_own(nat, load64(connection + Connection.data))
    ):
        remove_connection(journal, table, connection)
        connection = 0
    if not connection:
        endpoint = load32(seen) | load16(seen + 8) << 32 | load64(seen + PROTO) << 48
        port = _map(journal, table, nat, endpoint) if make_room(journal, table, seen, at_us) else 0
        if not port:
            return 0
        connection = add_connection(journal, table, seen, port)
    connection = track(journal, table, connection, at_us, flags, 0)
    write_address(journal, frame, seen, 0, nat + NatRecord.public)
    write_port(journal, frame, seen, 0, load64(connection + Connection.data))
    if load32(seen + 4) == load32(nat + NatRecord.public) and load64(seen + PROTO) != ICMP:
        store32(seen, load32(nat + NatRecord.public))
        store_net16(seen + 8, load64(connection + Connection.data))
        translate_inbound(journal, table, frame, seen, at_us)
    return 1
