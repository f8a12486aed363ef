"""The compiled form of ``engine/nfs/connections``, with the mappings that end with a NAT's connections.

A *connection* is the address of an entry, and ``table`` that of a ``ConnectionTable``.
"""

from apps.chains.engine.nfs import connections as reference
from apps.chains.engine.nfs.connections import DATA_BYTES, ESTABLISHED, EXPIRED_AT_ONCE, HOST_SHARE
from apps.chains.engine.packets.protocols import ACK, SYN, TCP
from nfvportal.datapath.plane.flow_table import (
    KEY,
    KEY_BYTES,
    OLDEST,
    VALUE,
    flow_add,
    flow_count,
    flow_find,
    flow_remove,
    flow_touch,
)
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load8, load32, load64, net16, store8, store64
from nfvportal.datapath.plane.records import Record, room, word

_next_state, _has_ended = inlined(reference.next_state), inlined(reference.has_ended)
_is_lasting, _timeout_us = inlined(reference.is_lasting), inlined(reference.timeout_us)
_is_from_client = inlined(reference.is_from_client)


class ConnectionTable(Record):
    """The tables and limits of one NF instance. Only a NAT has ``mappings`` and ``owners``."""

    transitory = word()
    tcp = word()
    udp = word()
    hosts = word()
    mappings = word()
    owners = word()
    limit = word()
    host_weight = word()
    asked = room(KEY_BYTES)


class Connection(Record):
    """An entry of the first three tables."""

    head = room(VALUE)
    seen_us = word()
    state = word()
    data = room(DATA_BYTES)


class Owner(Record):
    """An entry of ``owners``."""

    head = room(VALUE)
    endpoint = word()
    count = word()


@inlined
def short_key(table: int, first: int, second: int, size: int) -> int:
    """Return the address of a key of up to two words. It lasts until the next call."""
    key = table + ConnectionTable.asked
    store64(key, first)
    store64(key + 8, second)
    store8(key + KEY_BYTES - 1, size)
    return key


@inlined
def find_owner(table: int, port: int) -> int:
    """Return the entry of a public port; 0 if it is free."""
    return flow_find(load64(table + ConnectionTable.owners), port_key(table, port))


@inlined
def port_key(table: int, port: int) -> int:
    """Return the key of a port, as ``short_key`` does."""
    return short_key(table, port >> 8 | (port & 0xFF) << 8, 0, 2)


@inlined
def _end_of(key: int) -> int:
    return key + load8(key + KEY_BYTES - 1)


@inlined
def is_from_client(key: int, flags: int) -> bool:
    """Whether the sender of an unknown flow has opened it."""
    end = _end_of(key)
    return _is_from_client(load8(end - 1), flags, net16(end - 5), net16(end - 3))


@inlined
def _host_key(table: int, key: int) -> int:
    if _end_of(key) - key == 13:
        return short_key(table, load32(key), 0, 4)
    return short_key(table, load64(key), load64(key + 8), 16)


@inlined
def _flows_of(table: int, key: int, state: int) -> int:
    if not state & ESTABLISHED:
        return load64(table + ConnectionTable.transitory)
    return load64(table + (ConnectionTable.tcp if load8(_end_of(key) - 1) == TCP else ConnectionTable.udp))


@inlined
def _established_count(table: int) -> int:
    return flow_count(load64(table + ConnectionTable.tcp)) + flow_count(load64(table + ConnectionTable.udp))


@compiled
def _has_share(table: int, key: int) -> int:
    host = flow_find(load64(table + ConnectionTable.hosts), _host_key(table, key))
    own = load64(host + VALUE) * load64(table + ConnectionTable.host_weight) if host else 0
    return 1 if own < HOST_SHARE * (load64(table + ConnectionTable.limit) - _established_count(table)) else 0


@compiled
def _count_host(journal: int, table: int, key: int, change: int) -> None:
    hosts, address = load64(table + ConnectionTable.hosts), _host_key(table, key)
    host = flow_find(hosts, address)
    count = (load64(host + VALUE) if host else 0) + change
    if count > 0:
        put64(journal, (host or flow_add(journal, hosts, address)) + VALUE, count)
    elif host:
        flow_remove(journal, hosts, host)


@inlined
def _release_port(journal: int, table: int, port: int) -> None:
    owner, mappings = find_owner(table, port), load64(table + ConnectionTable.mappings)
    if owner and load64(owner + Owner.count) > 1:
        put64(journal, owner + Owner.count, load64(owner + Owner.count) - 1)
    elif owner:
        flow_remove(journal, load64(table + ConnectionTable.owners), owner)
        mapping = flow_find(mappings, short_key(table, load64(owner + Owner.endpoint), 0, 7))
        if mapping and load64(mapping + VALUE) == port:
            flow_remove(journal, mappings, mapping)


@compiled
def remove_connection(journal: int, table: int, connection: int) -> None:
    """Forget a connection."""
    state = load64(connection + Connection.state)
    flow_remove(journal, _flows_of(table, connection + KEY, state), connection)
    if state & ESTABLISHED:
        _count_host(journal, table, connection + KEY, -1)
    if load64(table + ConnectionTable.owners):
        _release_port(journal, table, load64(connection + Connection.data))


@inlined
def _is_expired(connection: int, at_us: int) -> bool:
    allowed_us = _timeout_us(load64(connection + Connection.state), load8(_end_of(connection + KEY) - 1))
    return at_us - load64(connection + Connection.seen_us) > allowed_us


@compiled
def find_connection(journal: int, table: int, key: int, at_us: int, flags: int) -> int:
    """Return the connection that a flow began, or 0."""
    connection = flow_find(_flows_of(table, key, ESTABLISHED), key) or flow_find(
        _flows_of(table, key, 0), key
    )
    if not connection:
        return 0
    is_reopened = flags & (SYN | ACK) == SYN and _has_ended(load64(connection + Connection.state))
    if is_reopened or _is_expired(connection, at_us):
        remove_connection(journal, table, connection)
        return 0
    return connection


@compiled
def expire(journal: int, table: int, at_us: int) -> int:
    """Remove some expired connections; return whether none is left."""
    is_done = 1
    for place in range(table + ConnectionTable.transitory, table + ConnectionTable.hosts, 8):
        for count in range(EXPIRED_AT_ONCE + 1):
            oldest = load64(load64(place) + OLDEST)
            if not oldest or not _is_expired(oldest, at_us):
                break
            if count == EXPIRED_AT_ONCE:
                is_done = 0
            else:
                remove_connection(journal, table, oldest)
    return is_done


@compiled
def make_room(journal: int, table: int, key: int, at_us: int) -> int:
    """Return whether a flow may begin a connection."""
    expire(journal, table, at_us)
    if not _has_share(table, key):
        return 0
    transitory = load64(table + ConnectionTable.transitory)
    is_full = flow_count(transitory) + _established_count(table) >= load64(table + ConnectionTable.limit)
    if is_full and load64(transitory + OLDEST):
        remove_connection(journal, table, load64(transitory + OLDEST))
    return 1


@compiled
def add_connection(journal: int, table: int, key: int, number: int) -> int:
    """Return a new connection whose data begins with a number."""
    connection = flow_add(journal, load64(table + ConnectionTable.transitory), key)
    for at in range(Connection.state, Connection.BYTES, 8):
        put64(journal, connection + at, number if at == Connection.data else 0)
    return connection


@compiled
def track(journal: int, table: int, connection: int, at_us: int, flags: int, is_reply: int) -> int:
    """Account for a packet; return the connection, which may have moved."""
    key, before = connection + KEY, load64(connection + Connection.state)
    state, was_established = _next_state(before, flags, is_reply), before & ESTABLISHED != 0
    is_established = _is_lasting(state, load8(_end_of(key) - 1), net16(_end_of(key) - 3)) and (
        was_established or _has_share(table, key) != 0
    )
    if is_established == was_established:
        flow_touch(journal, _flows_of(table, key, state), connection)
    else:
        flow_remove(journal, _flows_of(table, key, state), connection)
        _count_host(journal, table, key, 1 if is_established else -1)
        state ^= ESTABLISHED
        old, connection = connection, flow_add(journal, _flows_of(table, key, state), key)
        for at in range(Connection.data, Connection.BYTES, 8):
            put64(journal, connection + at, load64(old + at))
    if state != before:
        put64(journal, connection + Connection.state, state)
    put64(journal, connection + Connection.seen_us, at_us)
    return connection
