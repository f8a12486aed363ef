"""Reads a connection file and creates its backend."""

import json
import os
import pkgutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from nfvportal.common.checks import list_of, object_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.store.contract import Backend

Connection = Mapping[str, Any] | str | os.PathLike[str]


def open_backend(connection: Connection) -> Backend:
    """Return a client without contacting a member, or raise ``InvalidInputError``. Unknown fields are ignored."""
    fields = connection if isinstance(connection, Mapping) else _read(Path(connection))
    if fields.get("version", 1) != 1:
        raise InvalidInputError(
            "version", "must be the number 1; a newer connection file needs a newer nfvportal"
        )
    if "backend" not in fields:
        raise InvalidInputError("backend", "is required; download the client's connection file again")
    for endpoint in list_of("endpoints", fields.get("endpoints"), 1, 32):
        text_of("endpoints", endpoint, 300, 1)
    backend: Backend = pkgutil.resolve_name(_backend_class(text_of("backend", fields["backend"], 64)))(fields)
    return backend


def _read(path: Path) -> Mapping[str, Any]:
    if str(path).lstrip().startswith("{"):  # an error that quoted it would reveal the credentials
        raise InvalidInputError("connection", "must be a path or a dictionary, not JSON text")
    try:
        content = json.loads(path.expanduser().read_bytes())
    except OSError as error:
        raise InvalidInputError(str(path), f"cannot be read: {error.strerror}") from error
    except ValueError as error:
        raise InvalidInputError(str(path), f"must be a connection file in JSON: {error}") from error
    return object_of(str(path), content)


def _backend_class(name: str) -> str:
    known = {"etcd": "nfvportal.sdk.store.etcd:EtcdBackend"}
    if name not in known:
        # Imported here, because no other part of the SDK needs the apps.
        from nfvportal.plugins.discovery import AppError, installed_names, manifest_of

        for app in installed_names():
            with suppress(AppError):
                known |= manifest_of(app).store_backends
    if name not in known:
        raise InvalidInputError("backend", f"must be one of {', '.join(known)}")
    return known[name]
