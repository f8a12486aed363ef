"""The storage in the data directory, and the default storage, which chooses between it and the database."""

from datetime import datetime
from typing import Any

from django.conf import settings
from django.core.files import File
from django.core.files.storage import FileSystemStorage, Storage

from nfvportal.portal.runtime.servers.keys import has_several_servers
from nfvportal.portal.runtime.servers.storage.database import DatabaseStorage


class LocalStorage(FileSystemStorage):
    """Files in this server's data directory, or in ``location``; readable only by the portal's user."""

    def __init__(self, **options: Any) -> None:
        private = {"file_permissions_mode": 0o600, "directory_permissions_mode": 0o700}
        super().__init__(**{"location": settings.PATHS.state, **private, **options})


class AutomaticStorage(Storage):
    """Saves to the data directory until a second server has used the database, and then to the database."""

    def current(self) -> Storage:
        """Return the storage that takes new files."""
        return DatabaseStorage() if has_several_servers() else LocalStorage()

    def _save(self, name: str, content: "File[Any]") -> str:
        return self.current().save(name, content)

    def _open(self, name: str, mode: str = "rb") -> "File[Any]":
        return self._holder(name).open(name, mode)

    def delete(self, name: str) -> None:
        """Delete a file; it need not exist."""
        DatabaseStorage().delete(name)
        LocalStorage().delete(name)

    def exists(self, name: str) -> bool:
        """Whether the file exists in the database or on this server."""
        return self._holder(name).exists(name)

    def listdir(self, path: str) -> tuple[list[str], list[str]]:
        """Return the directories and the files in a directory."""
        local = LocalStorage()
        directories, files = DatabaseStorage().listdir(path)
        more_directories, more_files = local.listdir(path) if local.exists(path) else ([], [])
        return sorted({*directories, *more_directories}), sorted({*files, *more_files})

    def size(self, name: str) -> int:
        """Return the size in bytes."""
        return self._holder(name).size(name)

    def get_modified_time(self, name: str) -> datetime:
        """Return when the file was stored."""
        return self._holder(name).get_modified_time(name)

    def _holder(self, name: str) -> Storage:
        database = DatabaseStorage()
        return database if database.exists(name) else LocalStorage()
