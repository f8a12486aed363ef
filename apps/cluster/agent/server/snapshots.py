"""Takes snapshots of the etcd member on this device, and restores one into a new data directory.

Every member keeps its own, so any surviving device can restore the cluster.
"""

import hashlib
import http.client
import json
import logging
import math
import os
import shutil
import threading
import time
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

from apps.cluster.agent.drivers.connection import tls_context
from apps.cluster.agent.drivers.values import RefusedError
from apps.cluster.agent.server.etcd_admin import EtcdAdmin
from apps.cluster.agent.server.old_etcd_revision import revision_raise
from apps.cluster.agent.server.process import FULL_BELOW_BYTES
from apps.cluster.agent.server.spec import ServerSpec
from nfvportal.agent.files import replace_json
from nfvportal.datapath.linux.commands import run_command

logger = logging.getLogger(__name__)
FOLDER: Final = "snapshots"
RETRY_S: Final = 30.0
READ_WITHIN_S: Final = 30.0
RESTORE_WITHIN_S: Final = 600.0
DIGEST_BYTES: Final = 32  # etcd appends the SHA-256 of the database
# Versions are fencing tokens, so a restored cluster must start above all earlier ones, whichever snapshot it has. The
# spec's revision is the portal's clock in seconds and never falls, and no cluster commits this many writes a second.
VERSIONS_PER_S: Final = 1_000_000
NO_TOOL: Final = "a restore needs etcdutl or etcdctl: run apt-get install etcd-client"


class Snapshots:
    """The snapshots of one deployment on this device. They outlast its members."""

    def __init__(self, root: Path, token: str) -> None:
        self._folder = root / FOLDER / token
        self._thread = threading.Thread()
        self._error, self._retry_at_s = "", 0.0
        self._has_tool, self._search_at_s = False, 0.0

    def report(self) -> dict[str, Any]:
        """Return ``files`` as name, time and size, the newest last, and the last ``error``."""
        files = []
        for path in self._files():
            with suppress(FileNotFoundError):
                files.append([path.name, path.stat().st_mtime, path.stat().st_size])
        if not self._has_tool and time.monotonic() >= self._search_at_s:
            self._has_tool, self._search_at_s = bool(_restore_tool()), time.monotonic() + RETRY_S
        return {"files": files, "error": self._error or ("" if self._has_tool else NO_TOOL)}

    def take_if_due(self, spec: ServerSpec, database: Path) -> None:
        """Start a snapshot in the background. The member must be a voter under a leader, or its data may be stale."""
        if self._thread.is_alive() or time.monotonic() < self._retry_at_s:
            return
        # By distance from now, because the clock may have been set back.
        ages_s = {path: abs(time.time() - path.stat().st_mtime) for path in self._files()}
        last = sorted(ages_s, key=ages_s.__getitem__)[:1]
        is_due = 0 < spec.snapshot_every_s <= min(ages_s.values(), default=math.inf)
        if is_due or spec.snapshot_request > self._notes(last).get("request", 0):
            self._thread = threading.Thread(target=self._take, args=(spec, database), daemon=True)
            self._thread.start()

    def password_of(self, name: str) -> str:
        """Return the root password that a snapshot contains; empty if it is gone."""
        return str(self._notes([self._folder / name]).get("password", ""))

    def restore(self, spec: ServerSpec, data: Path) -> None:
        """Create the data directory of a cluster of one member.

        Raises:
            OSError: the tool or the snapshot is missing, or the snapshot is damaged.
        """
        tool, source, draft = _restore_tool(), self._folder / spec.restore_from, data.with_suffix(".new")
        if not tool or not source.exists():
            raise OSError(f"{source} is missing: restore another snapshot" if tool else NO_TOOL)
        shutil.rmtree(draft, ignore_errors=True)
        peer = spec.peer_url(spec.address)
        options = {
            "data-dir": draft,
            "name": spec.name,
            "initial-cluster": f"{spec.name}={peer}",
            "initial-cluster-token": spec.cluster_token,
            "initial-advertise-peer-urls": peer,
        }
        command = [tool, "snapshot", "restore", str(source)]
        command += [f"--{name}={value}" for name, value in options.items()]
        revision = spec.revision * VERSIONS_PER_S
        try:
            if "--bump-revision" in _restore_usage(tool):
                bump = max(1, revision - _revision_of(tool, source))  # the tool adds it to the snapshot's
                command += [f"--bump-revision={bump}", "--mark-compacted"]
                run_command(command, timeout_s=RESTORE_WITHIN_S)
            else:
                run_command(command, timeout_s=RESTORE_WITHIN_S)
                revision_raise(draft / "member" / "snap" / "db", revision)
        except OSError as error:
            raise OSError(
                f"{source.name} could not be restored: {str(error).splitlines()[-1][-300:]}"
            ) from error
        draft.replace(data)

    def _files(self) -> list[Path]:
        return sorted(self._folder.glob("*.db"))

    @staticmethod
    def _notes(files: list[Path]) -> dict[str, Any]:
        with suppress(OSError, ValueError, IndexError):
            return dict(json.loads(files[0].with_suffix(".json").read_text()))
        return {}

    def _take(self, spec: ServerSpec, database: Path) -> None:
        draft, path = self._folder / "draft", self._folder / time.strftime("%Y%m%dT%H%M%SZ.db", time.gmtime())
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            # Afterwards there must still be room for the member itself, and for a restore.
            if shutil.disk_usage(self._folder).free < 2 * (database.stat().st_size + FULL_BELOW_BYTES):
                raise OSError(f"the disk of {self._folder} is nearly full")
            with draft.open("wb") as file:
                _checked_copy(_blobs(spec), file.write)
                file.flush()
                os.fsync(file.fileno())
            notes = {"password": spec.secret, "request": spec.snapshot_request}
            replace_json(path.with_suffix(".json"), notes)
            draft.replace(path)
            for old in [one for one in self._files() if one != path][: 1 - spec.snapshots_kept or None]:
                old.unlink()
                old.with_suffix(".json").unlink(missing_ok=True)
        except (OSError, RefusedError, http.client.HTTPException, ValueError) as error:
            logger.warning("the snapshot of %s failed: %s", spec.folder, error)
            self._error, self._retry_at_s = f"the last snapshot failed: {error}", time.monotonic() + RETRY_S
            with suppress(OSError):
                draft.unlink()
        else:
            self._error = ""


def _restore_tool() -> str:
    """Return nothing if no tool works. etcd 3.4 has only etcdctl; since 3.6, only etcdutl restores."""
    for tool in ("etcdutl", "etcdctl"):
        with suppress(OSError):
            if "--data-dir" in _restore_usage(tool):
                return tool
    return ""


def _restore_usage(tool: str) -> str:
    return run_command([tool, "snapshot", "restore", "--help"])


def _revision_of(tool: str, snapshot: Path) -> int:
    status = run_command(
        [tool, "snapshot", "status", str(snapshot), "-w", "json"], timeout_s=RESTORE_WITHIN_S
    )
    try:
        return int(json.loads(status)["revision"])
    except (ValueError, KeyError, TypeError) as error:
        raise OSError(f"{tool} does not report its revision") from error


def _blobs(spec: ServerSpec) -> Iterator[bytes]:
    tls = tls_context(spec.access)
    admin = EtcdAdmin(spec, spec.address, tls)
    admin.log_in()
    with closing(
        http.client.HTTPSConnection(spec.address, spec.port, timeout=READ_WITHIN_S, context=tls)
    ) as member:
        member.request("POST", "/v3/maintenance/snapshot", "{}", admin.headers)
        for message in map(json.loads, member.getresponse()):
            if "result" not in message:
                raise RefusedError(str(message)[:200])
            yield b64decode(message["result"].get("blob", ""))


def _checked_copy(blobs: Iterator[bytes], write: Callable[[bytes], object]) -> None:
    digest, tail = hashlib.sha256(), b""
    for blob in blobs:
        write(blob)
        tail += blob
        digest.update(tail[:-DIGEST_BYTES])
        tail = tail[-DIGEST_BYTES:]
    if digest.digest() != tail:
        raise ValueError("it is incomplete")
