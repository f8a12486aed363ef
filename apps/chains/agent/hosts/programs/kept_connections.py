"""Gives a client's connection to an HTTP proxy its own connection to the server, which NTLM and Negotiate log in.

nginx can only share its connections to servers among all clients, or close each after one request. So it sends such a
request here, on a connection that it closes once it has the response. The header ``Nfvportal-Connection`` has the
number of the client's connection, the client's address, and the server's address and port. While a connection is kept,
the folder ``kept`` has a file with its number, so that the proxy sends the client's later requests here too.
"""

import asyncio
import contextlib
import re
import shutil
import socket
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from nfvportal.datapath.linux.descriptors import readable

ADDRESS: Final = ("127.0.0.1", 3)
FOLDER: Final = "kept"
# With two descriptors each, within the usual limit of 1,024.
KEPT_MAX: Final = 400
# nginx closes a client's idle connection after 75 s.
IDLE_S: Final = 80.0
_HEAD_BYTES_MAX, _CHUNK_BYTES = 1 << 19, 1 << 16
_TARGET: Final = re.compile(rb"\r\nNfvportal-Connection: (\d+) (\S+) \[?([^\s\]]+)\]?:(\d+)(?=\r\n)")
_BODY_LENGTH: Final = re.compile(rb"\r\nContent-Length: (\d+)\r\n", re.IGNORECASE)


class _Target(NamedTuple):
    client: str
    server: str
    port: int


@dataclass(slots=True)
class _Kept:
    """``lock`` is held from a request to the end of its response."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    request_count: int = 0  # that hold the lock or wait for it
    link: socket.socket | None = None
    expiry: asyncio.TimerHandle | None = None


class ConnectionKeeper(threading.Thread):
    """Create it in the proxy's namespace. Raises ``OSError`` if it cannot listen."""

    def __init__(self, directory: Path) -> None:
        super().__init__(daemon=True)
        self._folder = directory / FOLDER
        shutil.rmtree(self._folder, ignore_errors=True)
        self._folder.mkdir()
        self._listener = socket.create_server(ADDRESS)
        self._kept: dict[str, _Kept] = {}  # by number, least recently used first

    def run(self) -> None:
        """Serve until the process ends."""
        asyncio.run(self._serve())

    async def _serve(self) -> None:
        server = await asyncio.start_server(self._take, sock=self._listener, limit=_HEAD_BYTES_MAX)
        await server.serve_forever()

    async def _take(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """After a failure, the proxy sees its connection closed, and responds with an error."""
        with contextlib.closing(writer), contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError):
            head = await reader.readuntil(b"\r\n\r\n")
            if not (found := _TARGET.search(head)):
                return
            number, client, server, port = (part.decode() for part in found.groups())
            kept = self._use(number)
            try:
                async with kept.lock:
                    link = await _link_of(kept, _Target(client, server, int(port)))
                    await _exchange(head[: found.start()] + head[found.end() :], reader, writer, link)
            finally:
                kept.request_count -= 1
                if not kept.request_count:
                    kept.expiry = asyncio.get_running_loop().call_later(IDLE_S, self._forget, number)

    def _use(self, number: str) -> _Kept:
        if number not in self._kept:
            self._make_room()
            (self._folder / number).touch()
        kept = self._kept[number] = self._kept.pop(number, _Kept())
        kept.request_count += 1
        if kept.expiry:
            kept.expiry.cancel()
        return kept

    def _make_room(self) -> None:
        """The client of a forgotten connection is asked to log in again."""
        if len(self._kept) < KEPT_MAX:
            return
        idle = next((number for number, kept in self._kept.items() if not kept.request_count), None)
        if idle is None:
            raise ConnectionRefusedError("all kept connections are in use")
        self._forget(idle)

    def _forget(self, number: str) -> None:
        kept = self._kept.pop(number)
        if kept.expiry:
            kept.expiry.cancel()
        if kept.link:
            kept.link.close()
        (self._folder / number).unlink(missing_ok=True)


async def _link_of(kept: _Kept, target: _Target) -> socket.socket:
    """Return the connection to the server; a new one if the server has closed it, or has sent more than was asked."""
    if kept.link and not readable([kept.link], 0):
        return kept.link
    if kept.link:
        kept.link.close()
    kept.link = None
    link = socket.socket(socket.AF_INET6 if ":" in target.server else socket.AF_INET)
    try:
        link.setblocking(False)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.bind((target.client, 0))
        await asyncio.get_running_loop().sock_connect(link, (target.server, target.port))
    except OSError:
        link.close()
        raise
    kept.link = link
    return link


async def _exchange(
    head: bytes, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, link: socket.socket
) -> None:
    """Carry a request and its response, until the proxy or the server closes."""
    loop = asyncio.get_running_loop()
    length = _BODY_LENGTH.search(head)
    left_bytes = int(length[1]) if length else 0
    # The whole body goes first: after an early 401, nginx would send no more of it, and the server would wait.
    with contextlib.suppress(ConnectionError):  # the server may have responded before it closed
        await loop.sock_sendall(link, head)
        while left_bytes and (data := await reader.read(min(left_bytes, _CHUNK_BYTES))):
            await loop.sock_sendall(link, data)
            left_bytes -= len(data)

    async def upload() -> None:
        while data := await reader.read(_CHUNK_BYTES):
            with contextlib.suppress(ConnectionError):
                await loop.sock_sendall(link, data)

    async def download() -> None:
        while data := await loop.sock_recv(link, _CHUNK_BYTES):
            writer.write(data)
            await writer.drain()

    tasks = [asyncio.create_task(download()), asyncio.create_task(upload())]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
