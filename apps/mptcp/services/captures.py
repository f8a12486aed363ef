"""Captures: keep an upload, read it in a job, keep what was found, forget it."""

import logging
import re
from contextlib import suppress
from dataclasses import asdict
from datetime import timedelta
from typing import Any, BinaryIO, Final
from uuid import UUID

from django.contrib.auth.models import User
from django.db import transaction
from django.utils import timezone

from apps.mptcp.formats.capture_options import CaptureOptions
from apps.mptcp.models import Capture, CaptureState, Verdict
from apps.mptcp.services.announcements import announce_capture, announce_capture_removed
from apps.mptcp.services.uploads import DIRECTORY, PART_SUFFIX, StoredUpload, captures_dir
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.services import job_cancel, job_start
from nfvportal.portal.runtime.servers.storage.backends import LocalStorage
from nfvportal.portal.runtime.servers.storage.files import file_delete, file_open, file_share, storage_current

logger = logging.getLogger(__name__)
JOB_KIND: Final = "mptcp.capture"
# An upload of 2 GiB takes minutes on a slow line; what is older was left by a process that was killed.
PART_KEEP: Final = timedelta(hours=6)
FILE_KEEP: Final = timedelta(days=7)
FILE_KEY: Final = re.compile("[0-9a-f]{32}")


def capture_create(*, upload: StoredUpload, options: CaptureOptions, user: User) -> tuple[Capture, Job]:
    """Keep an uploaded file and start the job that reads it."""
    row = Capture(
        file_name=upload.name or "capture",
        size_bytes=upload.size or 0,
        sha256=upload.sha256,
        options=asdict(options),
        created_by=user,
    )
    upload.keep(_name(row.file_key))
    try:
        with transaction.atomic():
            row.save(force_insert=True)
            job = job_start(kind=JOB_KIND, params={"capture": row.pk, "file": row.file_name}, user=user)
            row.job_id = job.id
            row.save(update_fields=["job_id"])
            audit_record(
                actor=user,
                action="mptcp.capture_create",
                subject=row.file_name,
                before=None,
                after={"id": row.pk, "size_bytes": row.size_bytes, "sha256": row.sha256, **row.options},
            )
            announce_capture(row)
    except BaseException:
        with suppress(Exception):  # retention deletes it then
            file_delete(_name(row.file_key))
        raise
    return row, job


def capture_open(row: Capture) -> BinaryIO:
    """Open the file of a capture, in whichever storage it is.

    Raises:
        InvalidInputError: it is no longer kept, or this server cannot reach it.
    """
    try:
        return file_open(_name(row.file_key))
    except FileNotFoundError as error:
        cause = (
            "is not in the storage; it may be on another server's disk, or older than a restored backup"
            if row.is_file_kept
            else f"was deleted after {FILE_KEEP.days} days"
        )
        raise InvalidInputError("file", f"{cause}; upload it again") from error


def capture_state_set(row: Capture, state: CaptureState, **fields: Any) -> None:
    """Store where the reading stands."""
    with transaction.atomic():
        row.state = state
        for name, value in fields.items():
            setattr(row, name, value)
        row.save(update_fields=["state", *fields])
        announce_capture(row)


def capture_delete(*, row: Capture, actor: User) -> None:
    """Delete a capture with its file and what was found in it.

    Raises:
        InvalidInputError: a verdict on one of its connections is open.
    """
    if Verdict.objects.filter(connection__capture=row, ended_at=None).exists():
        raise InvalidInputError("", "one of its connections is blocked; unblock it first")
    name, key = _name(row.file_key), row.pk
    with transaction.atomic():
        for job in Job.objects.filter(pk=row.job_id or UUID(int=0)):
            job_cancel(job=job, user=actor)
        audit_record(
            actor=actor,
            action="mptcp.capture_delete",
            subject=row.file_name,
            before={"id": key, "sha256": row.sha256},
            after=None,
        )
        row.delete()
        announce_capture_removed(key)
        transaction.on_commit(lambda: file_delete(name), robust=True)


def captures_retain() -> int:
    """Remove files that nobody needs any more: halves of uploads, and read captures past their time; return how many.

    What was found in a capture stays until somebody deletes it.
    """
    removed = 0
    now = timezone.now()
    for path in captures_dir().glob(f"*{PART_SUFFIX}"):
        with suppress(FileNotFoundError):
            if path.stat().st_mtime < (now - PART_KEEP).timestamp():
                path.unlink()
                removed += 1
    old = Capture.objects.filter(is_file_kept=True, finished_at__lt=now - FILE_KEEP)
    for row in old:
        file_delete(_name(row.file_key))
        Capture.objects.filter(pk=row.pk).update(is_file_kept=False)
        removed += 1
    captures_share()
    return removed + _orphans_delete()


def captures_share() -> None:
    """Move captures from this server's disk to the storage, where other servers can read them."""
    kept = set(Capture.objects.filter(is_file_kept=True).values_list("file_key", flat=True))
    for path in captures_dir().iterdir() if kept else ():
        try:
            if path.name in kept:
                file_share(_name(path.name))
        except Exception:  # each backend has its own errors; the file stays readable here
            logger.warning("could not move %s to the storage", path, exc_info=True)


def _orphans_delete() -> int:
    """Delete old files whose capture was never committed, or was deleted on another server; return how many."""
    kept = set(Capture.objects.filter(is_file_kept=True).values_list("file_key", flat=True))
    removed = 0
    for storage in (storage_current(), LocalStorage()):
        with suppress(FileNotFoundError, NotImplementedError):
            for key in set(filter(FILE_KEY.fullmatch, storage.listdir(DIRECTORY)[1])) - kept:
                if storage.get_modified_time(_name(key)) < timezone.now() - FILE_KEEP:
                    storage.delete(_name(key))
                    removed += 1
    return removed


def _name(file_key: str) -> str:
    return f"{DIRECTORY}/{file_key}"
