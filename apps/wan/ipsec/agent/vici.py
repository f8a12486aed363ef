"""A client of strongSwan's control socket. Source: src/libcharon/plugins/vici/README.md of strongSwan.

Debian's AppArmor profile keeps ``swanctl`` from any socket but the system's own.
"""

import select
import socket
import struct
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Self

from nfvportal.datapath.linux.detached import socket_address

Message = dict[str, Any]
TIMEOUT_S: Final = 10.0
_REQUEST, _RESPONSE, _REGISTER, _CONFIRM, _EVENT = 0, 1, 3, 5, 7
_SECTION, _SECTION_END, _VALUE, _LIST, _ITEM, _LIST_END = range(1, 7)


class Vici:
    """One connection. All calls block, and raise ``OSError`` if strongSwan is gone or rejects them."""

    def __init__(self, path: Path, timeout_s: float = TIMEOUT_S) -> None:
        self._events: list[Message] = []
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.settimeout(timeout_s)
        try:
            with socket_address(path) as address:
                self._socket.connect(address)
        except OSError:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def call(self, command: str, message: Mapping[str, Any] | None = None) -> Message:
        """Return the response to a command."""
        response = self._exchange(bytes([_REQUEST]) + _name(command) + encode(message or {}), _RESPONSE)
        if response.get("success") == "no":
            raise OSError(f"strongSwan rejected {command}: {response.get('errmsg')}")
        return response

    def subscribe(self, event: str) -> None:
        """Have strongSwan send the events of one kind."""
        self._exchange(bytes([_REGISTER]) + _name(event), _CONFIRM)

    def events(self) -> list[Message]:
        """Return those that have arrived since the last call, without waiting."""
        waiting = select.poll()
        waiting.register(self._socket, select.POLLIN)
        while waiting.poll(0):
            self._receive()
        found, self._events = self._events, []
        return found

    def _exchange(self, packet: bytes, expected: int) -> Message:
        self._socket.sendall(struct.pack("!I", len(packet)) + packet)
        while True:
            kind, body = self._receive()
            if kind == expected:
                return decode(body)
            if kind != _EVENT:
                raise OSError("strongSwan does not know a command or an event")

    def _receive(self) -> tuple[int, bytes]:
        packet = self._read(int.from_bytes(self._read(4)))
        if packet[0] == _EVENT:
            self._events.append(decode(packet[2 + packet[1] :]))
        return packet[0], packet[1:]

    def _read(self, size_bytes: int) -> bytes:
        data = b""
        while len(data) < size_bytes:
            if not (more := self._socket.recv(size_bytes - len(data))):
                raise OSError("strongSwan closed its control socket")
            data += more
        return data


def encode(message: Mapping[str, Any]) -> bytes:
    """Return the bytes of nested mappings, lists, texts and numbers."""
    return b"".join(_elements(message))


def _elements(message: Mapping[str, Any]) -> Iterator[bytes]:
    for key, value in message.items():
        if isinstance(value, Mapping):
            yield bytes([_SECTION]) + _name(key) + encode(value) + bytes([_SECTION_END])
        elif isinstance(value, list | tuple):
            listed = b"".join(bytes([_ITEM]) + _value(each) for each in value)
            yield bytes([_LIST]) + _name(key) + listed + bytes([_LIST_END])
        else:
            yield bytes([_VALUE]) + _name(key) + _value(value)


def _name(name: str) -> bytes:
    return bytes([len(name)]) + name.encode()


def _value(value: object) -> bytes:
    data = str(value).encode()
    return struct.pack("!H", len(data)) + data


def decode(data: bytes) -> Message:
    """Return a message; all its values are texts.

    >>> decode(encode({"sa": {"port": 500, "networks": ["10.1.0.0/24"]}, "success": "yes"}))
    {'sa': {'port': '500', 'networks': ['10.1.0.0/24']}, 'success': 'yes'}
    """
    at = 0

    def take(length_bytes: int) -> str:
        nonlocal at
        start = at + length_bytes
        at = start + int.from_bytes(data[at:start])
        return data[start:at].decode(errors="replace")

    sections: list[Message] = [{}]
    listed: list[str] = []
    while at < len(data):
        kind = data[at]
        at += 1
        if kind == _SECTION:
            sections.append(sections[-1].setdefault(take(1), {}))
        elif kind == _SECTION_END:
            sections.pop()
        elif kind == _VALUE:
            key = take(1)
            sections[-1][key] = take(2)
        elif kind == _LIST:
            listed = sections[-1].setdefault(take(1), [])
        elif kind == _ITEM:
            listed.append(take(2))
    return sections[0]
