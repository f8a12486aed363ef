"""The process that carries TCP of hosts without Multipath TCP between two gateways, over Multipath TCP.

The gateway on the host's side ends the connection of its host and hands the bytes to the other one, which opens the
other half to the server from the host's own address and port. Between them lies one Multipath TCP connection for each
that is carried, called a *way* here. The branch (side ``a``) opens all ways, since only its gateway has an address on
each link, and keeps some ready for either side, so that nobody waits for them. A gateway takes connections only while
it has ways: without a listener the kernel forwards them as ever, see ``interception.py``.

How a way begins: the headquarters sends ``NONCE_BYTES``, the branch answers with the number of the site pair, whose
hosts it is for, and their keyed digest, the headquarters with one byte. Later the side that needs it sends addresses
and ports of host and server, then come their bytes. An end is passed on as an end, everything else as a reset, also
when this process is killed: nobody may take half a file for a whole one.

Each side of that handshake also says whether it can confirm a connection. If it can, its peer sends ``_CONFIRM`` before
the addresses, and gets one byte back: whether the server has accepted. If it can also carry IPv6, ``_CONFIRM_IPV6``
announces such addresses.

Standard input is a listening socket for the agent, which sends an ``Order`` per line, and gets a ``Report`` whenever
one differs from the last. Without an agent or without ends, the process drains: it exits after its last connection.
"""

import asyncio
import contextlib
import hashlib
import hmac
import json
import os
import resource
import secrets
import socket
import struct
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from ipaddress import ip_address
from typing import Any, Final, Literal, NamedTuple, TypedDict
from weakref import WeakKeyDictionary

from apps.wan.bonding.agent.proxy.handshakes import Handshakes
from apps.wan.bonding.agent.proxy.pinning import Start, set_mark
from apps.wan.bonding.agent.proxy.relay import (
    IPPROTO_MPTCP,
    SERVER_WITHIN_S,
    SPARE_S,
    Address,
    Carried,
    Spare,
    connect_as,
    open_socket,
    read_exactly,
)
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.datapath.linux.confinement import Confinement
from nfvportal.datapath.linux.realtime import use_precedence

NONCE_BYTES: Final = 16
READY_COUNT: Final = 4
LOOK_EVERY_S: Final = 1.0
TELL_EVERY_S: Final = 1.0
ANSWER_WITHIN_S: Final = 3.0
# For a way that the branch opens next; a host is better off with one link than with waiting.
NEXT_WAY_WITHIN_S: Final = 0.2
CALL_WITHIN_S: Final = 2 * SPARE_S
MAX_LINE_BYTES: Final = 1 << 24
# It speaks with the addresses and ports of hosts.
CONFINEMENT: Final = Confinement("wan.proxy", 2048, ("net_raw", "net_bind_service"), ("inet",))
_PROOF: Final = struct.Struct("!IB16s")
_CALL: Final = struct.Struct("!4sH4sH")
_CALL_IPV6: Final = struct.Struct("!16sH16sH")
_CONFIRM, _CONFIRM_IPV6 = bytes(_CALL.size), (6).to_bytes(_CALL.size)
# What a gateway says that it can do; each includes those below. The first agents send 1.
_CAN_CONFIRM, _CAN_IPV6 = 2, 3
# What the other end of each connection has said.
_abilities: Final[WeakKeyDictionary[socket.socket, int]] = WeakKeyDictionary()


class End(NamedTuple):
    """One end of a site pair.

    Args:
        number: of the pair.
        takes_at: where the kernel hands us the hosts' connections.
        called_at: where the headquarters waits for the branch.
        peer_hosts: prefixes of the hosts for which the other gateway may speak.
        sources: own addresses. Side ``a`` calls from the first one, and side ``b`` waits at all.
        is_lost: whether the other gateway is gone. A change discards the idle connections to it.
        takes_ipv6_at: the address for IPv6 connections, with the port of ``takes_at``; empty if it takes none.
    """

    number: int
    side: str
    key: str
    takes_at: Address
    called_at: Address
    peer_hosts: tuple[str, ...]
    sources: tuple[str, ...] = ()
    is_lost: bool = False
    takes_ipv6_at: str = ""

    @property
    def places(self) -> list[Address]:
        """Where it takes connections."""
        return [(address, self.takes_at[1]) for address in (self.takes_at[0], self.takes_ipv6_at) if address]

    @property
    def waits_at(self) -> list[Address]:
        """Where it takes the calls of the branch."""
        addresses = {self.called_at[0], *self.sources} if self.side == "b" else set()
        return [(address, self.called_at[1]) for address in sorted(addresses)]


class Order(TypedDict, total=False):
    """What the agent wants. Later versions send it to a draining process too, so a key never changes its meaning.

    Attributes:
        ends: each an ``End``.
        starts: a ``Start`` for each site pair, by its number as text.
        lost: the site pairs whose connections are reset.
        withdrawn: reset the connections with hosts in these prefixes, except for those in ``routed``.
        aborts: reset all connections, and exit.
    """

    ends: Sequence[Sequence[Any]]
    starts: Mapping[str, Sequence[Any]]
    lost: Sequence[int]
    withdrawn: Sequence[str]
    routed: Sequence[str]
    aborts: bool


class Fault(NamedTuple):
    """Why an end does not work.

    Args:
        words: continue the sentence "The TCP proxy ...".
        place: of the cause: ``here``, ``peer`` (also the way to it), or ``process`` while that does not run.
    """

    words: str
    place: Literal["here", "peer", "process"] = "here"


class Report(NamedTuple):
    """What the process says after following ``line_count`` lines. Keys are the numbers of site pairs, as text.

    Args:
        counts: of the connections that are carried, for each pair that takes some.
    """

    line_count: int
    counts: dict[str, int]
    faults: dict[str, Fault]


class Taker:
    """Takes the connections of one side's hosts while it is switched on.

    Args:
        find_way: returns a way to the other gateway, or raises ``OSError``.

    Attributes:
        peer_ability: what the other gateway last said that it can do. The kernel forwards what it cannot carry.
    """

    def __init__(
        self,
        end: End,
        carried: Carried,
        handshakes: Handshakes,
        find_way: Callable[[], Awaitable[socket.socket]],
    ) -> None:
        self._end = end
        self._carried = carried
        self._handshakes = handshakes
        self._find_way = find_way
        self.peer_ability = 0
        self._priority = 0
        self._listeners: dict[Address, asyncio.Task[None]] = {}

    async def follow(self, has_peer: bool) -> None:
        """Take connections while the other gateway answers."""
        if self._listeners and not has_peer:
            await self._handshakes.finish(self._end.number)
        self.switch(has_peer)

    def switch(self, is_on: bool) -> None:
        """Take new connections from now on, or none; those under way go on."""
        number = self._end.number
        places = self._end.places[: 2 if self.peer_ability >= _CAN_IPV6 else 1] if is_on else []
        if is_on and not self._listeners:
            self._priority = self._handshakes.start(number, self._connect)
            self._carried.taking.add(number)
        elif not is_on and self._listeners:
            self._handshakes.stop(number)
            self._carried.taking.discard(number)
        for place in self._listeners.keys() - places:
            self._listeners.pop(place).cancel()
        for place in set(places) - self._listeners.keys():
            listening = self._carried.listen(place, socket.IPPROTO_TCP, self._take, self._priority)
            self._listeners[place] = asyncio.create_task(listening)

    async def _take(self, host: socket.socket) -> None:
        with host, contextlib.suppress(OSError):
            ends = host.getpeername()[:2], host.getsockname()[:2]
            with self._handshakes.take(*ends) or await self._connect(*ends) as way:
                await self._carried.relay(self._end.number, host, way)

    async def _connect(self, source: Address, target: Address) -> socket.socket:
        """Return a connection that leads to a server; a direct one if the other gateway does not respond.

        Raises:
            OSError: the server refuses, or does not respond.
        """
        try:
            way = await self._find_way()
            set_mark(way, self._carried.start_of(self._end.number).mark)
            is_accepted = await _call_over(way, source, target)
        except OSError:
            return await connect_as(source, target)
        if not is_accepted:
            way.close()
            raise ConnectionRefusedError
        return way


class Branch:
    """Side ``a`` of a site pair: opens ways, for its own hosts and for those at the headquarters."""

    def __init__(self, end: End, carried: Carried, handshakes: Handshakes) -> None:
        self._end = end
        self._carried = carried
        self._taker = Taker(end, carried, handshakes, self._find_way)
        self._ready = Spare()
        self._is_short = asyncio.Event()
        self._peer = f"the headquarters at {end.called_at[0]}, TCP port {end.called_at[1]}"
        self.fault: Fault | None = Fault(f"has no answer from {self._peer}", "peer")

    async def run(self) -> None:
        """Keep ways ready, and take connections while there are some."""
        lending = [asyncio.create_task(self._lend()) for _ in range(READY_COUNT)]
        try:
            while True:
                await self._refill()
                await self._taker.follow(self.fault is None)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LOOK_EVERY_S):
                        await self._is_short.wait()
                self._is_short.clear()
        finally:
            self._taker.switch(False)
            for task in lending:
                task.cancel()
            self._ready.close()

    async def _refill(self) -> None:
        self._ready.sort_out()
        if self.fault:
            try:
                self._bound().close()
            except OSError as error:
                self._note(Fault(f"cannot connect from {self._end.sources[0]}: {_cause(error)}"))
                return
        ways = [self._open(is_lent=False) for _ in range(READY_COUNT - len(self._ready))]
        answers = await asyncio.gather(*ways, return_exceptions=True)
        for way in answers:
            if isinstance(way, socket.socket):
                self._ready.add(way)
        if self._ready or answers:  # else hosts have just taken all
            cause = "" if self._ready else _cause(answers[0])
            self._note(Fault(f"cannot connect to {self._peer}: {cause}", "peer") if cause else None)

    def _note(self, fault: Fault | None) -> None:
        if fault != self.fault:
            self.fault = fault
            self._carried.has_news.set()

    def _bound(self) -> socket.socket:
        way = open_socket(IPPROTO_MPTCP)
        try:
            way.bind((self._end.sources[0], 0))
            set_mark(way, self._carried.start_of(self._end.number).mark)
        except OSError:
            way.close()
            raise
        return way

    async def _find_way(self) -> socket.socket:
        self._is_short.set()
        return self._ready.take() if self._ready else await self._open(is_lent=False)

    async def _lend(self) -> None:
        """Keep a way ready for the headquarters' hosts; once one needs it, carry that and open the next."""
        while True:
            try:
                way = await self._open(is_lent=True)
            except OSError:
                await asyncio.sleep(LOOK_EVERY_S)
                continue
            try:
                call = await _hear_call(way)
            except OSError:
                way.close()
                continue
            except BaseException:
                way.close()
                raise
            self._carried.start(_deliver(self._carried, self._end, way, call))

    async def _open(self, *, is_lent: bool) -> socket.socket:
        """Return a new way that the headquarters has accepted."""
        loop = asyncio.get_running_loop()
        way = self._bound()
        try:
            async with asyncio.timeout(ANSWER_WITHIN_S):
                await loop.sock_connect(way, self._end.called_at)
                nonce = await read_exactly(way, NONCE_BYTES)
                digest = _digest(self._end.key, is_lent, nonce)
                await loop.sock_sendall(way, _PROOF.pack(self._end.number, _CAN_IPV6 * is_lent, digest))
                _abilities[way] = self._taker.peer_ability = (await read_exactly(way, 1))[0]
        except BaseException:
            way.close()
            raise
        return way


class Headquarters:
    """Side ``b`` of a site pair: uses the ways that the branch has opened for it."""

    def __init__(self, end: End, carried: Carried, handshakes: Handshakes) -> None:
        self.end = end
        self._taker = Taker(end, carried, handshakes, self.find_way)
        self._lent = Spare()
        self._has_way = asyncio.Event()
        self._empty_count = 2  # looks that found no way since the last one came

    async def run(self) -> None:
        """Take connections while the branch lends ways; one that hosts use up soon has a successor."""
        try:
            while True:
                self._lent.sort_out()
                self._empty_count = 0 if self._lent else self._empty_count + 1
                await self._taker.follow(self._empty_count < 2)
                await asyncio.sleep(LOOK_EVERY_S)
        finally:
            self._taker.switch(False)
            self._lent.close()

    def lend(self, way: socket.socket) -> None:
        """Take over a way for a host that will need one."""
        self._taker.peer_ability = _abilities.get(way, 0)
        self._lent.add(way)
        self._empty_count = 0
        self._has_way.set()

    async def find_way(self) -> socket.socket:
        """Return a way that the branch has lent, or lends soon.

        Raises:
            TimeoutError: more hosts need one than it lends.
        """
        async with asyncio.timeout(NEXT_WAY_WITHIN_S):
            while not self._lent:
                self._has_way.clear()
                await self._has_way.wait()
        return self._lent.take()


class Proxy:
    """Everything that this process does."""

    def __init__(self) -> None:
        self.carried, self.handshakes = Carried(), Handshakes()
        self._headquarters: dict[int, Headquarters] = {}
        self._branches: dict[int, Branch] = {}
        self._tasks: dict[End | Address, asyncio.Task[None]] = {}

    def reconcile(self, ends: set[End]) -> None:
        """Take connections for these ends, and no others; what is under way goes on."""
        wanted: set[End | Address] = {*ends, *(place for end in ends for place in end.waits_at)}
        for gone in self._tasks.keys() - wanted:
            self._tasks.pop(gone).cancel()
            if isinstance(gone, End):
                self._headquarters.pop(gone.number, None)
                self._branches.pop(gone.number, None)
        for new in wanted - self._tasks.keys():
            if not isinstance(new, End):
                work = self.carried.listen(new, IPPROTO_MPTCP, self._answer)
            elif new.side == "a":
                self._branches[new.number] = Branch(new, self.carried, self.handshakes)
                work = self._branches[new.number].run()
            else:
                self._headquarters[new.number] = Headquarters(new, self.carried, self.handshakes)
                work = self._headquarters[new.number].run()
            self._tasks[new] = asyncio.create_task(work)

    def report(self, line_count: int) -> Report:
        """Return how the ends stand."""
        carried = self.carried
        counts = {str(number): carried.counts[number] for number in sorted(carried.taking)}
        ends = (each for each in self._tasks if isinstance(each, End))
        faults = {str(end.number): fault for end in ends if (fault := self._fault_of(end))}
        return Report(line_count, {key: counts[key] for key in counts if key not in faults}, faults)

    def _fault_of(self, end: End) -> Fault | None:
        errors = self.carried.listen_errors
        places = [*end.places, *end.waits_at]
        if words := next(filter(None, map(errors.get, places)), ""):
            return Fault(words)
        return self._branches[end.number].fault if end.side == "a" else None

    async def _answer(self, way: socket.socket) -> None:
        """Have the caller prove itself; then the way is for our hosts, or waits for one of the branch."""
        loop = asyncio.get_running_loop()
        with contextlib.ExitStack() as closing, contextlib.suppress(OSError):
            closing.enter_context(way)
            async with asyncio.timeout(ANSWER_WITHIN_S):
                nonce = secrets.token_bytes(NONCE_BYTES)
                await loop.sock_sendall(way, nonce)
                number, lent, proof = _PROOF.unpack(await read_exactly(way, _PROOF.size))
                asked = self._headquarters.get(number)
                if asked is None or not hmac.compare_digest(proof, _digest(asked.end.key, bool(lent), nonce)):
                    return
                await loop.sock_sendall(way, bytes([_CAN_IPV6]))
            _abilities[way] = lent
            if lent:
                closing.pop_all()
                asked.lend(way)
            else:
                call = await _hear_call(way)
                await _deliver(self.carried, asked.end, way, call)


def _cause(error: object) -> str:
    if isinstance(error, OSError) and error.errno:
        return os.strerror(error.errno)  # asyncio replaces ``strerror`` with the address
    return str(error) or f"no answer within {ANSWER_WITHIN_S:g} s"


def _digest(key: str, is_lent: bool, nonce: bytes) -> bytes:
    text = nonce + bytes([is_lent])
    return hashlib.blake2s(text, key=bytes.fromhex(key), digest_size=16, person=b"tcpproxy").digest()


async def _call_over(way: socket.socket, source: Address, target: Address) -> bool:
    """Ask the other gateway for a connection; return false if it reports that there is none."""
    ends = ip_address(source[0]).packed, source[1], ip_address(target[0]).packed, target[1]
    ability, is_ipv6 = _abilities.get(way, 0), ":" in source[0]
    confirms = ability >= _CAN_CONFIRM
    call = _CONFIRM_IPV6 + _CALL_IPV6.pack(*ends) if is_ipv6 else _CONFIRM * confirms + _CALL.pack(*ends)
    try:
        if is_ipv6 and ability < _CAN_IPV6:
            raise OSError("the other gateway's agent carries no IPv6")
        await asyncio.get_running_loop().sock_sendall(way, call)
        async with asyncio.timeout(SERVER_WITHIN_S + ANSWER_WITHIN_S):
            return not confirms or await read_exactly(way, 1) == b"\1"
    except BaseException:
        way.close()
        raise


async def _hear_call(way: socket.socket, size: int = _CALL.size) -> bytes:
    """Return whose connection a way shall carry, once the other gateway needs it."""
    async with asyncio.timeout(CALL_WITHIN_S):
        return await read_exactly(way, size)


async def _deliver(carried: Carried, end: End, way: socket.socket, call: bytes) -> None:
    """Carry a connection that the other gateway has taken to its server, unless it speaks for hosts not its own."""
    with way, contextlib.suppress(OSError):
        set_mark(way, carried.start_of(end.number).mark)
        confirms, layout = call in (_CONFIRM, _CONFIRM_IPV6), _CALL_IPV6 if call == _CONFIRM_IPV6 else _CALL
        server = await _server_of(
            end, *layout.unpack(await _hear_call(way, layout.size) if confirms else call)
        )
        with server or contextlib.nullcontext():
            if confirms:
                await asyncio.get_running_loop().sock_sendall(way, bytes([server is not None]))
            if server:
                await carried.relay(end.number, way, server)
            elif confirms:  # until the peer closes: our reset could overtake the answer
                await _hear_call(way)


async def _server_of(end: End, host: bytes, host_port: int, server: bytes, port: int) -> socket.socket | None:
    source, target = (str(ip_address(host)), host_port), (str(ip_address(server)), port)
    if containing(source[0], end.peer_hosts):
        with contextlib.suppress(OSError):
            return await connect_as(source, target)
    return None


class Control:
    """Follows the agent that started this process, and later ones while it drains."""

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy
        self._agent: asyncio.StreamWriter | None = None
        self._line_count, self._has_ends, self._is_aborted = 0, True, False

    async def run(self, listener: socket.socket) -> None:
        """Report, until there is nothing left to do."""
        carried, reported = self._proxy.carried, None
        server = await asyncio.start_server(self._follow, sock=listener, limit=MAX_LINE_BYTES)
        while not self._is_aborted and (self._has_ends or carried.counts.total()):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(TELL_EVERY_S):
                    await carried.has_news.wait()
            await asyncio.sleep(0)  # new ends open their sockets
            carried.has_news.clear()
            if self._agent and (report := self._proxy.report(self._line_count)) != reported:
                self._agent.write(json.dumps(report).encode() + b"\n")
                reported = report
        server.close()

    async def _follow(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._agent = writer
        with contextlib.suppress(OSError, ValueError, asyncio.CancelledError):
            while line := await reader.readline():
                self._obey(json.loads(line))
        # Only an agent notices when a new firewall makes interception unsafe.
        self._obey({})
        self._proxy.handshakes.close()
        self._agent = None
        writer.close()

    def _obey(self, order: Order) -> None:
        ends = set(map(_end, order.get("ends", ())))
        self._proxy.reconcile(ends)
        if "starts" in order:
            self._proxy.carried.starts = {
                int(number): Start(*each) for number, each in order["starts"].items()
            }
        for number in order.get("lost", ()):
            self._proxy.carried.reset(number)
        if "withdrawn" in order:
            self._proxy.carried.reset_withdrawn(order["withdrawn"], order["routed"])
        self._has_ends, self._line_count = bool(ends), self._line_count + 1
        self._is_aborted |= order.get("aborts", False)
        self._proxy.carried.has_news.set()


async def main() -> None:
    """Run the proxy."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    proxy = Proxy()
    try:
        proxy.handshakes.open()
    except OSError as error:
        sys.stderr.write(
            f"clients of the TCP proxy connect before their servers respond: no packet log ({error})\n"
        )
    use_precedence()
    CONFINEMENT.apply()
    await Control(proxy).run(socket.socket(fileno=os.dup(sys.stdin.fileno())))


def _end(values: Sequence[Any]) -> End:
    """Return an end as JSON brings it."""
    return End._make(tuple(value) if isinstance(value, list) else value for value in values)


if __name__ == "__main__":
    asyncio.run(main())
