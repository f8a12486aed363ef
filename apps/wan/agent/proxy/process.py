"""The process that carries TCP of hosts without Multipath TCP between two gateways, over Multipath TCP.

The gateway on the host's side ends the connection of its host and hands the bytes to the other one, which opens the
other half to the server from the host's own address and port. Between them lies one Multipath TCP connection for each
that is carried, called a *way* here. The branch (side ``a``) opens all ways, since only its gateway has an address on
each link, and keeps some ready for either side, so that nobody waits for them. A gateway takes connections only while
it has ways: without a listener the kernel forwards them as ever, see ``tcp_proxy.py``.

How a way begins: the headquarters sends ``NONCE_BYTES``, the branch answers with the number of the site pair, whose
hosts it is for, and their keyed digest, the headquarters with one byte. Later the side that needs it sends addresses
and ports of host and server, then come their bytes. An end is passed on as an end, everything else as a reset, also
when this process is killed: nobody may take half a file for a whole one.

Standard input brings lists of ``End``, a line each; when it ends, so does the process, and after an empty list once
nothing is carried any more. Standard output has a ``Report`` whenever one differs from the last.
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
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Address, IPv4Network
from typing import Any, Final, Literal, NamedTuple

from apps.wan.agent.proxy.relay import (
    IPPROTO_MPTCP,
    SPARE_S,
    Address,
    Carried,
    Spare,
    connect_as,
    open_socket,
    read_exactly,
)
from nfvportal.linux.confinement import Confinement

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
_PROOF: Final = struct.Struct("!I?16s")
_CALL: Final = struct.Struct("!4sH4sH")


class End(NamedTuple):
    """One end of a site pair.

    Args:
        number: of the pair.
        takes_at: where the kernel hands us the hosts' connections.
        called_at: where the headquarters waits for the branch.
        peer_hosts: prefixes of the hosts for which the other gateway may speak.
        sources: side ``a``: own addresses, of which the first one calls.
        is_lost: whether the other gateway is gone, so that hosts must learn that their connections are.
    """

    number: int
    side: str
    key: str
    takes_at: Address
    called_at: Address
    peer_hosts: tuple[str, ...]
    sources: tuple[str, ...] = ()
    is_lost: bool = False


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
    """

    def __init__(self, end: End, carried: Carried, find_way: Callable[[], Awaitable[socket.socket]]) -> None:
        self._end = end
        self._carried = carried
        self._find_way = find_way
        self._listener: asyncio.Task[None] | None = None

    def switch(self, is_on: bool) -> None:
        """Take new connections from now on, or none; those under way go on."""
        if is_on and self._listener is None:
            listening = self._carried.listen(self._end.takes_at, socket.IPPROTO_TCP, self._take)
            self._listener = asyncio.create_task(listening)
            self._carried.taking.add(self._end.number)
        elif not is_on and self._listener is not None:
            self._listener.cancel()
            self._listener = None
            self._carried.taking.discard(self._end.number)

    async def _take(self, host: socket.socket) -> None:
        """Carry a host's connection; alone and over one link when the other gateway does not answer any more."""
        with host, contextlib.suppress(OSError):
            source, target = host.getpeername(), host.getsockname()
            try:
                way = await self._find_way()
                await _call_over(way, source, target)
            except OSError:
                way = await connect_as(source, target)
            with way:
                await self._carried.relay(self._end.number, host, way)


class Branch:
    """Side ``a`` of a site pair: opens ways, for its own hosts and for those at the headquarters."""

    def __init__(self, end: End, carried: Carried) -> None:
        self._end = end
        self._carried = carried
        self._taker = Taker(end, carried, self._find_way)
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
                self._taker.switch(bool(self._ready))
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
        self._note(
            None if self._ready else Fault(f"cannot connect to {self._peer}: {_cause(answers[0])}", "peer")
        )

    def _note(self, fault: Fault | None) -> None:
        if fault != self.fault:
            self.fault = fault
            self._carried.has_news.set()

    def _bound(self) -> socket.socket:
        way = open_socket(IPPROTO_MPTCP)
        try:
            way.bind((self._end.sources[0], 0))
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
                await loop.sock_sendall(way, _PROOF.pack(self._end.number, is_lent, digest))
                await read_exactly(way, 1)
        except BaseException:
            way.close()
            raise
        return way


class Headquarters:
    """Side ``b`` of a site pair: uses the ways that the branch has opened for it."""

    def __init__(self, end: End, carried: Carried) -> None:
        self.end = end
        self._taker = Taker(end, carried, self.find_way)
        self._lent = Spare()
        self._has_way = asyncio.Event()
        self._empty_count = 2  # looks that found no way since the last one came

    async def run(self) -> None:
        """Take connections while the branch lends ways; one that hosts use up soon has a successor."""
        try:
            while True:
                self._lent.sort_out()
                self._empty_count = 0 if self._lent else self._empty_count + 1
                self._taker.switch(self._empty_count < 2)
                await asyncio.sleep(LOOK_EVERY_S)
        finally:
            self._taker.switch(False)
            self._lent.close()

    def lend(self, way: socket.socket) -> None:
        """Take over a way for a host that will need one."""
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
        self.carried = Carried()
        self._headquarters: dict[int, Headquarters] = {}
        self._branches: dict[int, Branch] = {}
        self._tasks: dict[End | Address, asyncio.Task[None]] = {}

    def reconcile(self, ends: set[End]) -> None:
        """Take connections for these ends, and no others; what is under way goes on."""
        wanted: set[End | Address] = {*ends, *(end.called_at for end in ends if end.side == "b")}
        for gone in self._tasks.keys() - wanted:
            self._tasks.pop(gone).cancel()
            if isinstance(gone, End):
                self._headquarters.pop(gone.number, None)
                self._branches.pop(gone.number, None)
        for new in wanted - self._tasks.keys():
            if isinstance(new, End) and new.is_lost:
                self.carried.reset(new.number)
            if not isinstance(new, End):
                work = self.carried.listen(new, IPPROTO_MPTCP, self._answer)
            elif new.side == "a":
                self._branches[new.number] = Branch(new, self.carried)
                work = self._branches[new.number].run()
            else:
                self._headquarters[new.number] = Headquarters(new, self.carried)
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
        if words := errors.get(end.takes_at) or (end.side == "b" and errors.get(end.called_at)):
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
                number, is_lent, proof = _PROOF.unpack(await read_exactly(way, _PROOF.size))
                asked = self._headquarters.get(number)
                if asked is None or not hmac.compare_digest(proof, _digest(asked.end.key, is_lent, nonce)):
                    return
                await loop.sock_sendall(way, b"\1")
            if is_lent:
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


async def _call_over(way: socket.socket, source: Address, target: Address) -> None:
    """Tell the other gateway whose connection this way carries, and to whom."""
    call = _CALL.pack(socket.inet_aton(source[0]), source[1], socket.inet_aton(target[0]), target[1])
    try:
        await asyncio.get_running_loop().sock_sendall(way, call)
    except BaseException:
        way.close()
        raise


async def _hear_call(way: socket.socket) -> bytes:
    """Return whose connection a way shall carry, once the other gateway needs it."""
    async with asyncio.timeout(CALL_WITHIN_S):
        return await read_exactly(way, _CALL.size)


async def _deliver(carried: Carried, end: End, way: socket.socket, call: bytes) -> None:
    """Carry a connection that the other gateway has taken to its server, unless it speaks for hosts not its own."""
    host, host_port, server, server_port = _CALL.unpack(call)
    with way, contextlib.suppress(OSError):
        if not any(IPv4Address(host) in IPv4Network(prefix) for prefix in end.peer_hosts):
            return
        source, target = (socket.inet_ntoa(host), host_port), (socket.inet_ntoa(server), server_port)
        with await connect_as(source, target) as to_server:
            await carried.relay(end.number, way, to_server)


async def main() -> None:
    """Follow standard input until it ends."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    CONFINEMENT.apply()
    proxy, told, is_needed, line_count = Proxy(), None, True, 0
    reader = asyncio.StreamReader(limit=MAX_LINE_BYTES)
    loop = asyncio.get_running_loop()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(reader), sys.stdin)
    line = asyncio.create_task(reader.readline())
    while is_needed or proxy.carried.counts.total():
        news = asyncio.create_task(proxy.carried.has_news.wait())
        await asyncio.wait((line, news), timeout=TELL_EVERY_S, return_when=asyncio.FIRST_COMPLETED)
        news.cancel()
        if line.done():
            if not line.result():
                return
            ends = set(map(_end, json.loads(line.result())))
            proxy.reconcile(ends)
            is_needed, line_count = bool(ends), line_count + 1
            line = asyncio.create_task(reader.readline())
            await asyncio.sleep(0)  # the new ends open their sockets
        proxy.carried.has_news.clear()
        if (report := proxy.report(line_count)) != told:
            print(json.dumps(report), flush=True)
            told = report


def _end(values: list[Any]) -> End:
    """Return an end as JSON brings it."""
    return End._make(tuple(value) if isinstance(value, list) else value for value in values)


if __name__ == "__main__":
    asyncio.run(main())
