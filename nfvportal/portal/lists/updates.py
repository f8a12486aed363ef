"""The job ``lists.update``: reads a list from its URL, its countries or its upload.

No user watches a nightly download. So one that fails, is empty or has shrunk sharply changes nothing.
"""

import io
from datetime import timedelta
from typing import Any, Final

from django.conf import settings
from django.db import transaction
from django.db.models import DateTimeField, Expression, ExpressionWrapper, F, Q, QuerySet
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.compression import DamagedStreamError, open_expanded
from nfvportal.common.inputs.text import decode
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.lists.countries import country_prefixes
from nfvportal.portal.lists.models import BlockList, ListUpload, ListVersion
from nfvportal.portal.lists.selectors import running_jobs, version_list
from nfvportal.portal.lists.services import FIELDS, host_of, update_start
from nfvportal.portal.lists.versions import NOT_UPDATED, alarm_key, version_activate, version_store
from nfvportal.portal.notices.downloads import download

RETRY_AFTER: Final = timedelta(hours=1)
# A shorter list may well lose half of its entries in a day.
LARGE_COUNT: Final = 10


def due_lists(now: Expression) -> QuerySet[BlockList]:
    """Return the lists whose next update is due."""
    next_at = ExpressionWrapper(F("fetched_at") + F("fetch_every_h") * timedelta(hours=1), DateTimeField())
    is_retried = ~Q(error="") & Q(fetched_at__lte=now - RETRY_AFTER)
    rows = BlockList.objects.exclude(url="", countries=[]).alias(next_at=next_at)
    return rows.filter(Q(fetched_at=None) | Q(next_at__lte=now) | is_retried)


def due_update_start(now: Expression) -> None:
    """Start the update that is due first. One runs at a time, because a large list takes a core and much memory."""
    if not running_jobs().exists() and (row := due_lists(now).order_by("fetched_at").first()):
        update_start(row=row, user=None)


def update_run(job: JobHandle) -> dict[str, Any]:
    """Update the list ``params["id"]``."""
    if (row := BlockList.objects.filter(pk=job.params["id"]).first()) is None:
        raise InvalidInputError("list", "no longer exists")
    stored = BlockList.objects.filter(pk=row.pk, **{name: getattr(row, name) for name in FIELDS})
    stored.update(fetched_at=timezone.now())
    try:
        version = _read(job, row)
        with transaction.atomic():
            # After a change of its settings, another job reads it.
            if version and stored.select_for_update().exists():
                version_activate(row, version)
                stored.update(validators=row.validators)
    except InvalidInputError as error:
        effect = "The previous version stays in force." if row.current_id else "It blocks nothing yet."
        if stored.update(error=error.limit):
            alarm_report(
                kind=NOT_UPDATED, key=alarm_key(row), subject=row.name, words=f"{error.limit}. {effect}"
            )
        raise
    if version is None:
        return {"version": row.current_id}
    job.progress(1.0, f"entries: {version.entry_count:,}; skipped lines: {version.skipped_count:,}")
    return {"version": version.pk, "entry_count": version.entry_count, "skipped_count": version.skipped_count}


def _read(job: JobHandle, row: BlockList) -> ListVersion | None:
    """Return the version to use; ``None`` if nothing has changed, or an administrator has chosen another one."""
    upload = ListUpload.objects.filter(block_list=row).first()
    source = upload.file_name if upload else host_of(row.url) or "the country database"
    started, is_unwatched = timezone.now(), job.user is None and not row.error
    job.progress(0, f"reading {source}")
    try:
        text = _text_of(bytes(upload.content)) if upload else _fetched_text(row, is_conditional=is_unwatched)
        if text is None:
            return None
        version = version_store(row, text, source)
    except InvalidInputError as error:
        cause = str(error) if error.field.startswith("line") else error.limit
        raise InvalidInputError("", f"Cannot use {source}: {cause.rstrip('.')}") from error
    current = version_list().filter(pk=row.current_id or 0).first()
    if upload or current is None or current.settings != version.settings:
        return version
    if current.entry_count >= max(LARGE_COUNT, 2 * version.entry_count + 1):
        counts = f"{version.entry_count:,} entries instead of {current.entry_count:,}"
        raise InvalidInputError(
            "", f"{source} has {counts}. If that is intended, choose Use under Block lists"
        )
    return None if is_unwatched and version.created_at < started and job.attempt == 1 else version


def _fetched_text(row: BlockList, *, is_conditional: bool) -> str | None:
    if not row.url:
        return country_prefixes(row.countries) if row.countries else None
    fetched = download(row.url, settings.MAX_LIST_BYTES, row.validators if is_conditional else {})
    if fetched is None:
        return None
    row.validators = fetched.validators
    return _text_of(fetched.body)


def _text_of(content: bytes) -> str:
    try:
        expanded = open_expanded(io.BytesIO(content), settings.MAX_LIST_BYTES).readall()
    except DamagedStreamError as error:
        raise InvalidInputError("", "it is damaged or incomplete") from error
    # Public lists have comments in any encoding. An entry with such bytes is skipped, and counted as invalid.
    return decode(expanded, "", settings.MAX_LIST_BYTES, errors="replace")
