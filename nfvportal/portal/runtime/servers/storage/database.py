"""A storage that keeps files in PostgreSQL, in chunks, so that no file has to fit in memory."""

import io
from collections.abc import Iterator
from datetime import datetime
from typing import IO, Any, Final

from django.core.files import File
from django.core.files.storage import Storage
from django.db import transaction

from nfvportal.portal.runtime.servers.storage.models import FileChunk, StoredFile
from nfvportal.portal.runtime.servers.storage.readers import PositionReader

CHUNK_BYTES: Final = 1 << 20


class DatabaseStorage(Storage):
    """Files are written whole, in one transaction, and opened for binary reading only."""

    def _save(self, name: str, content: "File[Any]") -> str:
        with transaction.atomic():
            row = StoredFile.objects.create(name=name, size_bytes=0)
            for data in _chunks(content):
                FileChunk.objects.create(file=row, offset_bytes=row.size_bytes, data=data)
                row.size_bytes += len(data)
            row.save(update_fields=["size_bytes"])
        return name

    def _open(self, name: str, mode: str = "rb") -> "File[bytes]":
        if mode != "rb":
            raise ValueError(f"files in the database can only be opened with the mode 'rb', not {mode!r}")
        row = self._row(name)
        reader: IO[bytes] = io.BufferedReader(PositionReader(_Chunks(row).read_at, row.size_bytes))
        return File(reader, name)

    def delete(self, name: str) -> None:
        """Delete a file; it need not exist."""
        StoredFile.objects.filter(name=name).delete()

    def exists(self, name: str) -> bool:
        """Whether the file exists."""
        return StoredFile.objects.filter(name=name).exists()

    def listdir(self, path: str) -> tuple[list[str], list[str]]:
        """Return the directories and the files in a directory."""
        prefix = f"{path.rstrip('/')}/" if path else ""
        names = StoredFile.objects.filter(name__startswith=prefix).values_list("name", flat=True)
        parts = [name.removeprefix(prefix).partition("/") for name in names]
        directories = {first for first, slash, _ in parts if slash}
        return sorted(directories), sorted(first for first, slash, _ in parts if not slash)

    def size(self, name: str) -> int:
        """Return the size in bytes."""
        return self._row(name).size_bytes

    def get_modified_time(self, name: str) -> datetime:
        """Return when the file was stored."""
        return self._row(name).created_at

    def _row(self, name: str) -> StoredFile:
        try:
            return StoredFile.objects.get(name=name)
        except StoredFile.DoesNotExist:
            raise FileNotFoundError(f"{name} is not in the database") from None


def _chunks(content: "File[Any]") -> Iterator[bytes]:
    for chunk in content.chunks(CHUNK_BYTES):
        data = chunk.encode() if isinstance(chunk, str) else chunk
        for start in range(0, len(data), CHUNK_BYTES):  # an upload in memory comes as one chunk
            yield data[start : start + CHUNK_BYTES]


class _Chunks:
    """Reads one file, and keeps the chunk that was read last."""

    def __init__(self, row: StoredFile) -> None:
        self._row = row
        self._offset_bytes = 0
        self._data = b""

    def read_at(self, position: int, size_bytes: int) -> bytes:
        if not 0 <= position - self._offset_bytes < len(self._data):
            chunks = self._row.chunks.filter(offset_bytes__lte=position).order_by("-offset_bytes")
            found = chunks.values_list("offset_bytes", "data").first()
            if found is None:
                raise FileNotFoundError(f"{self._row.name} was deleted while it was read")
            self._offset_bytes, self._data = found[0], bytes(found[1])
        start = position - self._offset_bytes
        return self._data[start : start + size_bytes]
