"""The clients and servers of the walk."""

import asyncio
import contextlib
import itertools
import os
import random
import socket
import struct
import threading

from tests.system.walk.machines import socket_at
from tests.system.walk.state import (
    HOSTS,
    HTTP,
    PEER,
    SITES,
    SSH,
    TCP,
    TRANSLATED,
    UDP,
    WEB,
)


class Traffic:
    """All clients and servers, in one thread. A request has a serial number, under which its server notes it."""

    PAGE = bytes(1600)  # more than one packet
    RESETS = socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)
    QUERY = b"wk\1\0\0\1\0\0\0\0\0\0%s\0\0\1\0\1"
    NAMES = {"dns": b"\3www\7example", "blocked dns": b"\7blocked\4test"}

    def __init__(self):
        self.loop, self.serials = asyncio.new_event_loop(), itertools.count()
        self.arrived, self.steady, self.open, self.accepted, self.servers = {}, {}, {}, set(), []
        self.first_requests = {}  # a client's flow, or a server's connection -> a serial number
        self.ports = itertools.cycle(
            random.sample(range(33000, 40000), 7000)
        )  # in no class, and not used again soon
        threading.Thread(target=self.loop.run_forever, daemon=True).start()
        self.each(self.serve, [*HOSTS, "web", PEER, *SITES])

    def each(self, action, items, *more):
        """Run an action for all items, a few milliseconds apart; return the results by item."""

        async def one(at, item):
            await asyncio.sleep(at * 0.004)
            return item, await action(item, *more)

        async def together():
            return dict(await asyncio.gather(*itertools.starmap(one, enumerate(list(items)))))

        return asyncio.run_coroutine_threadsafe(together(), self.loop).result()

    async def serve(self, name):
        def record(request, peer):
            self.arrived[int(request.split()[1][1:])] = name, peer[0].removeprefix("::ffff:")

        async def stream(reader, writer):
            self.accepted.add(writer)
            with contextlib.closing(writer), contextlib.suppress(OSError, EOFError):
                for reply in itertools.chain([self.PAGE], itertools.repeat(b"")):
                    record(request := await reader.readuntil(b"\r\n\r\n"), writer.get_extra_info("peername"))
                    self.first_requests.setdefault(writer, int(request.split()[1][1:]))
                    writer.write(reply + request.split()[1] + b";")
            self.accepted.discard(writer)
            self.first_requests.pop(writer, None)

        def datagram(link):
            with contextlib.suppress(OSError):
                request, peer = link.recvfrom(2000)
                record(request, peer)
                link.sendto(request.split()[1] + b";", peer)

        for port in (SSH, TCP) if name in SITES else (HTTP, TCP, UDP, TRANSLATED):
            link = socket_at(name, socket.AF_INET6, socket.SOCK_DGRAM if port == UDP else socket.SOCK_STREAM)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            link.bind(("::", port))
            if port == UDP:
                self.loop.add_reader(link, datagram, link)
            self.servers.append(link if port == UDP else await asyncio.start_server(stream, sock=link))

    def end(self):
        async def close(server):
            if isinstance(server, socket.socket):
                self.loop.remove_reader(server)
            server.close()

        self.keep_only(())
        self.each(close, self.servers)
        self.loop.call_soon_threadsafe(self.loop.stop)

    async def connect(self, flow):
        family, icmp = (socket.AF_INET6, 58) if ":" in flow.source else (socket.AF_INET, 1)
        kind = socket.SOCK_STREAM if flow.protocol == "tcp" else socket.SOCK_DGRAM
        link = socket_at(flow.client, family, kind, icmp if flow.protocol == "icmp" else 0)
        try:
            link.setsockopt(*self.RESETS)  # nothing is sent again after the close
            link.bind(
                (
                    flow.source,
                    self.steady.setdefault(flow, 61000 + len(self.steady) % 4000)
                    if flow.kind == "steady"
                    else next(self.ports),
                )
            )
            if flow.protocol == "tcp":
                await self.loop.sock_connect(link, (flow.destination, flow.port))
            else:
                link.connect((flow.destination, flow.port))
        except BaseException:
            link.close()
            raise
        return link

    async def exchange(self, link, flow, serial):
        host = b"blocked.test" if flow.kind == "blocked" else b"allowed.test"
        request, expected, heard = (
            b"GET /%d HTTP/1.1\r\nHost: %s\r\n\r\n" % (serial, host),
            b"/%d;" % serial,
            b"",
        )
        if flow.protocol == "icmp":
            request = (b"\x80" if ":" in flow.source else b"\x08") + bytes(7) + expected
        elif flow.kind in self.NAMES:
            request, expected = self.QUERY % self.NAMES[flow.kind], socket.inet_aton(WEB)
        link.send(request)
        while expected not in heard:
            if not (more := await self.loop.sock_recv(link, 4096)):
                raise ConnectionAbortedError
            heard += more

    async def probe(self, flow, limit_s, keeps=False):
        """Return the error if no answer came, and who got the request from which address."""
        serial, error, link = next(self.serials), "", None
        try:
            async with asyncio.timeout(limit_s):
                await self.exchange(link := await self.connect(flow), flow, serial)
        except OSError as fault:
            error = os.strerror(fault.errno) if fault.errno else type(fault).__name__
        if keeps and not error:
            self.open[flow], self.first_requests[flow] = link, serial
        elif link:
            link.close()
        return error, *self.arrived.pop(serial, (None, None))

    async def use(self, flow, limit_s):
        """Return the error of an open connection, if it has one."""
        try:
            async with asyncio.timeout(limit_s):
                await self.exchange(self.open[flow], flow, next(self.serials))
        except OSError as fault:
            return type(fault).__name__
        return ""

    async def close(self, flow):
        self.open.pop(flow).close()

    async def push(self, writer):
        """Have the server of an idle connection speak first."""
        if writer.get_extra_info("sockname")[1] == TCP and not writer.is_closing():
            writer.write(b" ")

    def keep_only(self, flows):
        """Close all other connections at both ends. A proxy would keep those of a vanished host for minutes."""
        self.each(self.close, self.open.keys() - flows)
        kept = {self.first_requests[flow] for flow in self.open}
        self.each(
            self.hang_up, [each for each in list(self.accepted) if self.first_requests.get(each) not in kept]
        )

    async def hang_up(self, writer):
        """Reset a connection whose client's reset was filtered."""
        with contextlib.suppress(OSError):
            writer.get_extra_info("socket").setsockopt(*self.RESETS)
        writer.close()

    @contextlib.contextmanager
    def meanwhile(self, talking, denied):
        """Keep some open connections busy, and try denied flows; yield the set of those that arrive."""
        leaks, done = set(), threading.Event()

        def run():
            while not done.wait(0.3):
                self.each(self.use, talking, 0.1)
                leaks.update(flow for flow, seen in self.each(self.probe, denied, 0.2).items() if seen[1])

        (thread := threading.Thread(target=run)).start()
        try:
            yield leaks
        finally:
            done.set()
            thread.join()
