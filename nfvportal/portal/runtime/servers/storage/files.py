"""Finds a file in the configured storage, or where an earlier configuration left it."""

import io
from pathlib import Path
from typing import BinaryIO

from django.core.files import File
from django.core.files.storage import FileSystemStorage, Storage, storages

from nfvportal.portal.runtime.servers.storage.backends import AutomaticStorage, LocalStorage
from nfvportal.portal.runtime.servers.storage.database import DatabaseStorage
from nfvportal.portal.runtime.servers.storage.readers import PositionReader


def storage_current() -> Storage:
    """Return the storage that takes new files."""
    storage = storages["default"]
    return storage.current() if isinstance(storage, AutomaticStorage) else storage


def file_open(name: str) -> BinaryIO:
    """Open a file as a buffered, seekable stream, whatever its backend returns. It has no ``fileno``.

    Raises:
        FileNotFoundError: no storage of this server has it.
    """
    storage = next((one for one in _storages() if one.exists(name)), None)
    if storage is None:
        raise FileNotFoundError(name)
    size_bytes, file = storage.size(name), storage.open(name, "rb")
    next_position = 0

    def read_at(position: int, count: int) -> bytes:
        nonlocal next_position
        if position != next_position:
            file.seek(position)
        data: bytes = file.read(count)
        next_position = position + len(data)
        return data

    return io.BufferedReader(PositionReader(read_at, size_bytes, file.close))


def file_delete(name: str) -> None:
    """Delete a file wherever it is; it need not exist."""
    for storage in _storages():
        storage.delete(name)


def file_share(name: str) -> bool:
    """Move a file from this server's data directory to the current storage; return whether it was moved."""
    local, target = LocalStorage(), storage_current()
    if not local.exists(name):
        return False
    is_directory = isinstance(target, FileSystemStorage)
    if is_directory and target.exists(name) and Path(target.path(name)).samefile(local.path(name)):
        return False
    if target.exists(name) and target.size(name) != local.size(name):  # an interrupted copy
        target.delete(name)
    if not target.exists(name):
        with local.open(name) as file:
            target.save(name, File(file))
    local.delete(name)
    return True


def _storages() -> tuple[Storage, ...]:
    return storage_current(), DatabaseStorage(), LocalStorage()
