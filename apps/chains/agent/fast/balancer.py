"""The compiled form of ``engine/nfs/load_balancer``. It leaves repeated SYNs and refusals to that."""

from apps.chains.agent.fast.connections import (
    Connection,
    add_connection,
    find_connection,
    make_room,
    short_key,
    track,
)
from apps.chains.engine.nfs.connections import ANSWERED, CONFIRMED
from apps.chains.engine.nfs.load_balancer import BACKENDS_MAX, TRIAL_US, backend_score, is_down
from apps.chains.engine.packets.protocols import ACK, RST, SYN, TCP
from nfvportal.datapath.plane.flow_table import KEY_BYTES, VALUE, flow_add, flow_find, flow_remove, key_crc
from nfvportal.datapath.plane.headers import ASKED, BACK, PROTO, VERSION, tcp_flags, write_address
from nfvportal.datapath.plane.jit.kernels import compiled, inlined
from nfvportal.datapath.plane.journal import put64
from nfvportal.datapath.plane.memory import load32, load64, net16, store32, store64
from nfvportal.datapath.plane.records import Record, room, word

_score, _is_down = inlined(backend_score), inlined(is_down)
_GENERATION = Connection.data + 16


class Backend(Record):
    """One backend."""

    address = room(16)
    crc = word()
    weight = word()


class Balancer(Record):
    """The parameters of a load balancer."""

    generation = word()
    health = word()  # a table; 0 if backends are not checked
    address_bytes = word()
    proto = word()  # -1 for any
    port = word()
    vip = room(16)
    backend_count = word()
    backends = room(BACKENDS_MAX * Backend.BYTES)


class _Health(Record):
    head = room(VALUE)
    attempts = word()
    first_us = word()
    tried_us = word()


@inlined
def _is_same(one: int, other: int, size: int) -> int:
    is_same = 1
    for at in range(0, size, 4):
        is_same &= load32(one + at) == load32(other + at)
    return is_same


@inlined
def _backend_key(table: int, balancer: int, address: int) -> int:
    return short_key(table, load64(address), load64(address + 8), load64(balancer + Balancer.address_bytes))


@inlined
def _health_of(table: int, balancer: int, address: int) -> int:
    health = load64(balancer + Balancer.health)
    return flow_find(health, _backend_key(table, balancer, address)) if health else 0


@inlined
def _has_failed(health: int, at_us: int) -> bool:
    return health != 0 and _is_down(
        load64(health + _Health.attempts), load64(health + _Health.first_us), at_us
    )


@inlined
def _choose(table: int, balancer: int, seen: int, at_us: int) -> int:
    first, flow_crc = balancer + Balancer.backends, key_crc(seen)
    best, best_score, is_best_usable = first, 0.0, False
    for backend in range(
        first, first + load64(balancer + Balancer.backend_count) * Backend.BYTES, Backend.BYTES
    ):
        score = _score(flow_crc, load64(backend + Backend.crc), load64(backend + Backend.weight))
        health = _health_of(table, balancer, backend + Backend.address)
        is_usable = not _has_failed(health, at_us) or at_us - load64(health + _Health.tried_us) >= TRIAL_US
        if score > best_score if is_usable == is_best_usable else is_usable:
            best, best_score, is_best_usable = backend, score, is_usable
    return best + Backend.address


@compiled
def _open(journal: int, table: int, balancer: int, seen: int, at_us: int, is_attempt: int) -> int:
    address = _choose(table, balancer, seen, at_us)
    connection = add_connection(journal, table, seen, load64(address))
    put64(journal, connection + Connection.data + 8, load64(address + 8))
    put64(journal, connection + _GENERATION, load64(balancer + Balancer.generation))
    if is_attempt:
        health = _health_of(table, balancer, address)
        attempts = load64(health + _Health.attempts) if health else 0
        if not health:
            health = flow_add(
                journal, load64(balancer + Balancer.health), _backend_key(table, balancer, address)
            )
            put64(journal, health + _Health.first_us, at_us)
        put64(journal, health + _Health.attempts, attempts + 1)
        put64(journal, health + _Health.tried_us, at_us)
    return connection


@inlined
def _forward(journal: int, table: int, balancer: int, frame: int, seen: int, at_us: int) -> int:
    flags, is_tcp = tcp_flags(frame, seen), load64(seen + PROTO) == TCP
    is_attempt = load64(balancer + Balancer.health) != 0 and (not is_tcp or flags & (SYN | ACK) == SYN)
    connection = find_connection(journal, table, seen, at_us, flags)
    if not connection:
        if not make_room(journal, table, seen, at_us):
            return 1
        connection = _open(journal, table, balancer, seen, at_us, 1 if is_attempt else 0)
    elif load64(connection + _GENERATION) != load64(balancer + Balancer.generation) or (
        is_attempt
        and not load64(connection + Connection.state) & ANSWERED
        and (is_tcp or _has_failed(_health_of(table, balancer, connection + Connection.data), at_us))
    ):
        return 0
    write_address(
        journal, frame, seen, 1, track(journal, table, connection, at_us, flags, 0) + Connection.data
    )
    return 1


@inlined
def _reply(journal: int, table: int, balancer: int, frame: int, seen: int, at_us: int) -> int:
    size, key, flags = load64(balancer + Balancer.address_bytes), seen + ASKED, tcp_flags(frame, seen)
    for at in range(0, KEY_BYTES, 8):
        store64(key + at, load64(seen + BACK + at))
    for at in range(0, size, 4):
        store32(key + size + at, load32(balancer + Balancer.vip + at))
    connection = find_connection(journal, table, key, at_us, 0)
    if not connection or not _is_same(connection + Connection.data, seen, size):
        return 1
    if load64(balancer + Balancer.health) and not load64(connection + Connection.state) & (
        ANSWERED | CONFIRMED
    ):
        if flags & RST:
            return 0
        health = _health_of(table, balancer, connection + Connection.data)
        if health:
            flow_remove(journal, load64(balancer + Balancer.health), health)
    track(journal, table, connection, at_us, flags, 1)
    write_address(journal, frame, seen, 0, balancer + Balancer.vip)
    return 1


@compiled
def balance(journal: int, table: int, balancer: int, frame: int, seen: int, at_us: int) -> int:
    """Handle a plain packet; return 0 if the reference implementation must."""
    size, proto = load64(balancer + Balancer.address_bytes), load64(balancer + Balancer.proto)
    port, ports = load64(balancer + Balancer.port), seen + 2 * size
    if (load64(seen + VERSION) == 4) != (size == 4) or (proto >= 0 and proto != load64(seen + PROTO)):
        return 1
    if _is_same(balancer + Balancer.vip, seen + size, size) and (port == 0 or port == net16(ports + 2)):
        return _forward(journal, table, balancer, frame, seen, at_us)
    if port == 0 or port == net16(ports):
        return _reply(journal, table, balancer, frame, seen, at_us)
    return 1
