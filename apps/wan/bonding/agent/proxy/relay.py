"""TCP connections carried from one socket to another, until both ends have ended; anything else is a reset."""

import asyncio
import contextlib
import socket
import struct
import sys
import time
from collections import Counter
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Final

from apps.wan.bonding.agent.proxy.pinning import Pin, Start
from apps.wan.shared.engine.site_prefixes import containing

IPPROTO_MPTCP: Final = 262
IP_TRANSPARENT, IPV6_TRANSPARENT = 19, 75
TCP_NOTSENT_LOWAT: Final = 25
TAKE_AGAIN_S: Final = 1.0
BIND_AGAIN_S: Final = 5.0
BACKLOG: Final = 512
# Five packets of a kernel that tries: a scan of empty networks must not pile up sockets for two minutes.
SERVER_WITHIN_S: Final = 20.0
SPARE_S: Final = 60.0
CHUNK_BYTES: Final = 1 << 18
# Bound early to a fast subflow, bytes would wait there after a failover; see agent/host.py.
UNSENT_BYTES: Final = 131_072
# Whatever the machine's default. With BBR, a failover left a transfer a fraction of the other links for seconds.
CONGESTION_CONTROL: Final = b"cubic"
# A transfer needs a window wider than what its sender holds; see engine/multipath_switches.py.
TRANSFER_BYTES, WINDOW_BYTES = 2 << 20, 16 << 20
# Idle connections stand a failure as long as busy ones do: the kernel sends data again for a quarter of an hour.
ASK_EVERY_S, ASK_COUNT = 60, 15
# A socket that is closed, or whose process dies, ends by a reset; only after both ends it does not.
_ABORT: Final = struct.pack("ii", 1, 0)
_LINGER: Final = struct.pack("ii", 0, 0)
# The proxy works without these, and Multipath TCP lacks some on older kernels. TCP_NOTSENT_LOWAT needs Linux 6.9; the
# subflows obey the sysctl of that name on all of them.
_TUNING: Final[dict[int, int | bytes]] = {
    socket.TCP_NODELAY: 1,
    socket.TCP_KEEPIDLE: ASK_EVERY_S,
    socket.TCP_KEEPINTVL: ASK_EVERY_S,
    socket.TCP_KEEPCNT: ASK_COUNT,
}
_MPTCP_TUNING: Final = _TUNING | {TCP_NOTSENT_LOWAT: UNSENT_BYTES, socket.TCP_CONGESTION: CONGESTION_CONTROL}

Address = tuple[str, int]
Serve = Callable[[socket.socket], Coroutine[Any, Any, None]]


class Carried:
    """Connections under way: how many for each site pair, and their tasks.

    Attributes:
        taking: the pairs that take more.
        listen_errors: why nobody listens at a place.
        starts: how each pair's transfers begin.
        has_news: set when a fault comes or goes.
    """

    def __init__(self) -> None:
        self.counts: Counter[int] = Counter()
        self.taking: set[int] = set()
        self.listen_errors: dict[Address, str] = {}
        self.starts: dict[int, Start] = {}
        self.has_news = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self._pumps: dict[_Pump, int] = {}
        self._buffer = memoryview(bytearray(CHUNK_BYTES))

    async def listen(self, place: Address, protocol: int, serve: Serve, priority: int = 0) -> None:
        """Serve every connection that comes to a place, which may come later than we.

        Args:
            priority: the packet priority of its SYN-ACKs.
        """
        loop = asyncio.get_running_loop()
        with await self._listener(place, protocol) as listener:
            with contextlib.suppress(OSError):
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
            # Not ``sock_accept``: cancelled at the wrong moment, it loses the connection that it has accepted.
            is_readable = asyncio.Event()
            try:
                while True:
                    loop.add_reader(listener, is_readable.set)
                    await is_readable.wait()
                    loop.remove_reader(listener)
                    is_readable.clear()
                    try:
                        self._accept_waiting(listener, serve)
                    except OSError as error:  # too many files, for example
                        sys.stderr.write(f"cannot accept a connection: {error}\n")
                        await asyncio.sleep(TAKE_AGAIN_S)
            finally:
                loop.remove_reader(listener)
                with contextlib.suppress(OSError):
                    self._accept_waiting(listener, serve)

    def _accept_waiting(self, listener: socket.socket, serve: Serve) -> None:
        with contextlib.suppress(BlockingIOError):
            for _ in range(BACKLOG + 1):
                connection, _ = listener.accept()
                connection.setblocking(False)
                self.start(serve(connection))

    async def _listener(self, place: Address, protocol: int) -> socket.socket:
        """Return a listening socket, however long that takes."""
        try:
            while True:
                try:
                    return _listening(place, protocol)
                except OSError as error:
                    self.listen_errors[place] = f"cannot listen at {place[0]}:{place[1]}: {error.strerror}"
                    self.has_news.set()
                await asyncio.sleep(BIND_AGAIN_S)
        finally:
            if self.listen_errors.pop(place, None):
                self.has_news.set()

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Do something for a connection beside all else."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def start_of(self, number: int) -> Start:
        """Return how a site pair's transfers begin."""
        return self.starts.get(number) or Start()

    async def relay(self, number: int, one: socket.socket, other: socket.socket) -> None:
        """Carry both ways until both have ended; an error resets both halves."""
        self.counts[number] += 1
        pin = next(
            (Pin(each, lambda: self.start_of(number)) for each in (one, other) if _is_multipath(each)), None
        )
        pumps = _Pump(one, other, self._buffer, pin), _Pump(other, one, self._buffer, pin)
        self._pumps |= dict.fromkeys(pumps, number)
        try:
            await asyncio.gather(*(pump.start() for pump in pumps))
            for each in (one, other):
                each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER)
        finally:
            self.counts[number] -= 1
            for pump in pumps:
                pump.stop()
                del self._pumps[pump]

    def reset(self, number: int) -> None:
        """Reset the connections of a site pair."""
        for pump, pair in self._pumps.items():
            if pair == number:
                pump.fail(ConnectionAbortedError("the other gateway is lost"))

    def reset_withdrawn(self, withdrawn: Sequence[str], routed: Sequence[str]) -> None:
        """Reset the connections with hosts that are no longer routed. We use their addresses as our own."""
        for pump in self._pumps:
            if containing(pump.own_address, withdrawn) and not containing(pump.own_address, routed):
                pump.fail(ConnectionAbortedError("the other host is no longer routed"))


def _listening(place: Address, protocol: int) -> socket.socket:
    with contextlib.ExitStack() as closing:
        listener = closing.enter_context(open_socket(protocol, place[0]))
        if protocol == socket.IPPROTO_TCP:  # what the kernel hands to us was meant for a server
            _make_transparent(listener)
        listener.bind(place)
        listener.listen(BACKLOG)
        closing.pop_all()
    return listener


def _make_transparent(opened: socket.socket) -> None:
    is_ipv6 = opened.family == socket.AF_INET6
    opened.setsockopt(
        *((socket.IPPROTO_IPV6, IPV6_TRANSPARENT) if is_ipv6 else (socket.SOL_IP, IP_TRANSPARENT)), 1
    )


def _is_multipath(opened: socket.socket) -> bool:
    return opened.getsockopt(socket.SOL_SOCKET, socket.SO_PROTOCOL) == IPPROTO_MPTCP


def open_socket(protocol: int, address: str = "") -> socket.socket:
    """Return a socket for an address's IP version that ends by a reset, and notices when the other end is gone."""
    kind = socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM
    # asyncio looks addresses up for a socket's protocol, and nobody knows them for 262.
    made = socket.socket(*kind, socket.IPPROTO_TCP, fileno=socket.socket(*kind, protocol).detach())
    made.setblocking(False)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _ABORT)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (_MPTCP_TUNING if protocol == IPPROTO_MPTCP else _TUNING).items():
        with contextlib.suppress(OSError):
            made.setsockopt(socket.IPPROTO_TCP, option, value)
    return made


async def connect_as(source: Address, target: Address) -> socket.socket:
    """Return a connection from a host's own address and port: servers, logs and filters see whom they always saw."""
    made = open_socket(socket.IPPROTO_TCP, source[0])
    try:
        _make_transparent(made)
        made.bind(source)
        async with asyncio.timeout(SERVER_WITHIN_S):
            await asyncio.get_running_loop().sock_connect(made, target)
    except BaseException:
        made.close()
        raise
    return made


class _Pump:
    """Copies one direction of a connection, at most one chunk per turn of the event loop.

    It waits either for the source, or for the sink while that has not taken all of the last chunk. The socket stays
    registered between chunks: ``sock_recv`` and ``sock_sendall`` register it for each, which costs more than the copy.
    ``splice`` would save little, and for Multipath TCP Linux 6.1 implements it by copying.

    Args:
        buffer: shared by all pumps of the event loop, so it holds nothing between turns.
    """

    def __init__(
        self, source: socket.socket, sink: socket.socket, buffer: memoryview, pin: Pin | None
    ) -> None:
        self._source, self._sink, self._buffer, self._pin = source, sink, buffer, pin
        self._loop = asyncio.get_running_loop()
        self._ended: asyncio.Future[None] = self._loop.create_future()
        self._unsent: memoryview | None = None
        self._carried_bytes = 0

    @property
    def own_address(self) -> str:
        """The local address of its source."""
        return str(self._source.getsockname()[0])

    def start(self) -> asyncio.Future[None]:
        """Return a future that is done when the end of the stream is passed on, or that has the error."""
        self._loop.add_reader(self._source.fileno(), self._turn)
        return self._ended

    def stop(self) -> None:
        """Stop copying. Call it before either socket is closed."""
        self._unregister()
        self._ended.cancel()

    def fail(self, error: OSError) -> None:
        """End with an error, unless the stream has ended."""
        if not self._ended.done():
            self._ended.set_exception(error)

    def _unregister(self) -> None:
        self._loop.remove_reader(self._source.fileno())
        self._loop.remove_writer(self._sink.fileno())

    def _turn(self) -> None:
        if self._ended.done():  # failed or cancelled, and about to be stopped
            return
        try:
            was_blocked = self._unsent is not None
            if was_blocked and self._pin:
                self._pin.count(0)
            if self._unsent is not None:
                self._unsent = self._unsent[self._send(self._unsent) :] or None
            if self._unsent is None and not self._copy():
                self._sink.shutdown(socket.SHUT_WR)
                self._unregister()
                self._ended.set_result(None)
            elif was_blocked and self._unsent is None:
                self._loop.remove_writer(self._sink.fileno())
                self._loop.add_reader(self._source.fileno(), self._turn)
            elif not was_blocked and self._unsent is not None:
                self._loop.remove_reader(self._source.fileno())
                self._loop.add_writer(self._sink.fileno(), self._turn)
        except Exception as error:  # the event loop would only log it, and the stream would go on with a gap
            self._ended.set_exception(error)

    def _copy(self) -> bool:
        """Pass on a chunk if there is one; return whether the stream goes on."""
        try:
            size_bytes = self._source.recv_into(self._buffer)
        except BlockingIOError:
            return True
        if not size_bytes:
            return False
        if self._carried_bytes < TRANSFER_BYTES <= self._carried_bytes + size_bytes:
            _widen(self._source)
        self._carried_bytes += size_bytes
        if self._pin:
            self._pin.count(size_bytes)
        chunk = self._buffer[:size_bytes]
        if rest := chunk[self._send(chunk) :]:
            self._unsent = memoryview(bytes(rest))
        return True

    def _send(self, data: memoryview) -> int:
        try:
            return self._sink.send(data)
        except BlockingIOError:
            return 0


def _widen(source: socket.socket) -> None:
    """Give a connection from the other gateway room for ``WINDOW_BYTES``, as far as ``tcp_rmem`` allows.

    The kernel makes room for what a reader says it waits for, and leaves it there. Unlike ``SO_RCVBUF`` this needs no
    privilege, and the buffer can still grow. Linux 6.1 makes no room, and widens the window as the transfer speeds up.
    """
    if _is_multipath(source):
        with contextlib.suppress(OSError):
            for size_bytes in (WINDOW_BYTES, 1):
                source.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size_bytes)


async def read_exactly(source: socket.socket, size: int) -> bytes:
    """Return exactly so many bytes."""
    data = b""
    while len(data) < size:
        more = await asyncio.get_running_loop().sock_recv(source, size - len(data))
        if not more:
            raise ConnectionResetError("the other gateway closed the connection")
        data += more
    return data


class Spare:
    """Connections that wait until somebody needs one.

    The other end may lose them without a word, by a power cut for example. So none waits for longer than ``SPARE_S``,
    and who waits to be called by one for twice as long is alone.
    """

    def __init__(self) -> None:
        self._until_s: dict[socket.socket, float] = {}  # the oldest first

    def __len__(self) -> int:
        return len(self._until_s)

    def add(self, way: socket.socket) -> None:
        """Keep a connection."""
        self._until_s[way] = time.monotonic() + SPARE_S

    def take(self) -> socket.socket:
        """Return the youngest connection, which is no longer kept."""
        return self._until_s.popitem()[0]

    def sort_out(self) -> None:
        """Close what has ended, and the oldest one if its time has come: never all at once."""
        oldest = next(iter(self._until_s), None)
        for way in [way for way in self._until_s if not _is_open(way)]:
            self._close(way)
        if oldest in self._until_s and self._until_s[oldest] < time.monotonic():
            self._close(oldest)

    def close(self) -> None:
        """Close all."""
        for way in list(self._until_s):
            self._close(way)

    def _close(self, way: socket.socket) -> None:
        del self._until_s[way]
        way.close()


def _is_open(way: socket.socket) -> bool:
    """Whether a connection that waits still stands: nothing comes before something was sent."""
    try:
        way.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return True
    except OSError:
        pass
    return False
