"""What the two ends of a relayed connection see: their bytes, half-close, resets and back pressure."""

import asyncio
import contextlib
import random
import socket
import tracemalloc
from collections.abc import AsyncIterator, Callable, Coroutine
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from apps.wan.bonding.agent.proxy import relay
from apps.wan.bonding.agent.proxy.relay import CHUNK_BYTES, IPPROTO_MPTCP, Carried, open_socket, read_exactly
from tests.device.in_namespace import in_namespace, ip
from tests.support.waiting import PATIENCE_S

PAIR = 7
# Small buffers make the relay's writes partial.
BUFFER_BYTES = 16_384


class Connection(NamedTuple):
    """The outer ends, and the task that relays between a TCP socket and a Multipath TCP one."""

    tcp: socket.socket
    mptcp: socket.socket
    task: asyncio.Task[None]

    def ends(self, first: str) -> tuple[socket.socket, socket.socket]:
        return (self.tcp, self.mptcp) if first == "tcp" else (self.mptcp, self.tcp)


def run(body: Callable[[Carried], Coroutine[Any, Any, None]]) -> None:
    """Run a scenario, which must leave no connection, descriptor or logged error behind."""

    async def checked() -> None:
        carried, errors = Carried(), []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        before = descriptor_count()
        async with asyncio.timeout(PATIENCE_S):
            await body(carried)
        assert (carried.counts.total(), descriptor_count(), errors) == (0, before, [])

    ip("link set lo mtu 1500")  # a send buffer below two segments would wait for delayed acknowledgements
    asyncio.run(checked())


def descriptor_count() -> int:
    return len(list(Path("/proc/self/fd").iterdir()))


def held_bytes() -> int:
    """Return the memory that the relay has allocated since tracing began, and still holds."""
    own = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, relay.__file__)])
    return sum(trace.size for trace in own.traces)


async def socket_pair(protocol: int) -> tuple[socket.socket, socket.socket]:
    loop, outer = asyncio.get_running_loop(), open_socket(protocol)
    with open_socket(protocol) as listener:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, BUFFER_BYTES)
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        await loop.sock_connect(outer, listener.getsockname())
        return outer, (await loop.sock_accept(listener))[0]


@contextlib.asynccontextmanager
async def connection(carried: Carried) -> AsyncIterator[Connection]:
    (tcp, one), (mptcp, other) = await socket_pair(socket.IPPROTO_TCP), await socket_pair(IPPROTO_MPTCP)

    async def serve() -> None:
        with one, other, contextlib.suppress(OSError):
            await carried.relay(PAIR, one, other)

    with tcp, mptcp:
        task = asyncio.create_task(serve())
        await asyncio.sleep(0)
        try:
            yield Connection(tcp, mptcp, task)
        finally:
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)


async def send_and_end(end: socket.socket, data: bytes) -> None:
    await asyncio.get_running_loop().sock_sendall(end, data)
    end.shutdown(socket.SHUT_WR)


async def read_to_end(end: socket.socket) -> bytes:
    data = bytearray()
    while more := await asyncio.get_running_loop().sock_recv(end, 1 << 16):
        data += more
    return bytes(data)


async def fill(end: socket.socket) -> int:
    """Send until nothing more is taken although the relay has had its turns; return how much was taken."""
    sent_bytes = idle_count = 0
    while idle_count < 100:
        try:
            sent_bytes, idle_count = sent_bytes + end.send(bytes(CHUNK_BYTES)), 0
        except BlockingIOError:
            idle_count += 1
        assert sent_bytes < 1 << 27, "no back pressure"
        await asyncio.sleep(0)
    return sent_bytes


@in_namespace
def test_concurrent_connections_keep_their_own_bytes_in_both_directions() -> None:
    async def exchange(each: Connection, seed: int) -> None:
        up, down = (random.Random(2 * seed + at).randbytes(2 * CHUNK_BYTES + seed) for at in (0, 1))
        async with asyncio.TaskGroup() as group:
            group.create_task(send_and_end(each.tcp, up))
            group.create_task(send_and_end(each.mptcp, down))
            received = [group.create_task(read_to_end(end)) for end in (each.mptcp, each.tcp)]
        assert [task.result() for task in received] == [up, down]
        await each.task

    async def body(carried: Carried) -> None:
        async with contextlib.AsyncExitStack() as stack:
            before = descriptor_count()
            connections = [await stack.enter_async_context(connection(carried)) for _ in range(20)]
            assert (carried.counts[PAIR], descriptor_count() - before) == (20, 20 * 4)
            await asyncio.gather(*(exchange(each, seed) for seed, each in enumerate(connections)))

    run(body)


@pytest.mark.parametrize("first", ["tcp", "mptcp"])
@in_namespace
def test_a_response_follows_a_half_close(first: str) -> None:
    async def body(carried: Carried) -> None:
        async with connection(carried) as relayed:
            client, server = relayed.ends(first)
            await send_and_end(client, b"request")
            assert await read_to_end(server) == b"request"
            assert carried.counts[PAIR] == 1
            await send_and_end(server, b"response")
            await relayed.task
            assert await read_to_end(client) == b"response"

    run(body)


@pytest.mark.parametrize("first", ["tcp", "mptcp"])
@in_namespace
def test_a_stalled_receiver_stops_its_sender_and_costs_one_chunk_until_it_reads(first: str) -> None:
    async def body(carried: Carried) -> None:
        loop = asyncio.get_running_loop()
        async with connection(carried) as relayed:
            sender, receiver = relayed.ends(first)
            tracemalloc.start()
            waiting_bytes = await fill(sender)
            assert held_bytes() < CHUNK_BYTES + 4096
            await loop.sock_sendall(receiver, b"back")
            assert await read_exactly(sender, 4) == b"back"
            while waiting_bytes:
                waiting_bytes -= len(await loop.sock_recv(receiver, CHUNK_BYTES))
            assert held_bytes() < 4096

    run(body)


@pytest.mark.parametrize("is_stalled", [False, True])
@pytest.mark.parametrize("first", ["tcp", "mptcp"])
@in_namespace
def test_a_reset_reaches_the_other_end_and_the_descriptors_can_be_reused(
    first: str, is_stalled: bool
) -> None:
    async def body(carried: Carried) -> None:
        for _ in range(2):
            async with connection(carried) as relayed:
                sender, receiver = relayed.ends(first)
                await asyncio.get_running_loop().sock_sendall(sender, b"1")
                assert await read_exactly(receiver, 1) == b"1"
                if is_stalled:
                    await fill(sender)
                receiver.close()
                await relayed.task
                with pytest.raises(ConnectionResetError):
                    await read_to_end(sender)

    run(body)


@in_namespace
def test_a_connection_that_is_cancelled_as_its_stream_ends_is_reset() -> None:
    async def body(carried: Carried) -> None:
        async with connection(carried) as relayed:
            relayed.tcp.shutdown(socket.SHUT_WR)
            await asyncio.sleep(0)  # the relay's turn comes next
            relayed.task.cancel()
            with pytest.raises(ConnectionResetError):
                await read_to_end(relayed.mptcp)

    run(body)
