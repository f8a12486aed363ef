"""What administrators do with block lists. Pages, REST and configuration files all use these."""

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from django.contrib.auth.models import User
from django.db import transaction

from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted
from nfvportal.common.name_lists import LIST_NAME
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.services import (
    Actor,
    row_save,
    with_fields,
)
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.services import job_start
from nfvportal.portal.lists.models import BlockList, Kind, ListUpload, ListVersion
from nfvportal.portal.lists.selectors import JOB, uses_of
from nfvportal.portal.lists.versions import alarm_key, version_activate, version_store
from nfvportal.portal.notices.webhooks import webhook_check

FIELDS: Final = ("name", "kind", "url", "entries", "countries", "fetch_every_h", "allows_public_suffixes")
SOURCES: Final = ("url", "entries", "countries")
COUNTRIES_MAX: Final = 256


def host_of(url: str) -> str:
    """Return the part of a URL that any user may see: its path may hold a subscription code."""
    return urlsplit(url).hostname or ""


@recorded("row")
def list_save(row: BlockList, fields: Mapping[str, Any], actor: Actor) -> BlockList:
    """Create or change a list. Typed entries apply at once; a job reads any other source.

    Raises:
        InvalidInputError: names the field.
    """
    before = {name: getattr(row, name) for name in FIELDS}
    _clean(with_fields(row, fields))
    changed = {name for name in FIELDS if getattr(row, name) != before[name]}
    for name in sorted(changed & {"name", "kind"}) if row.pk else ():
        if uses := uses_of(before["name"]):
            raise InvalidInputError(name, f"cannot be changed while {uses[0].title} uses the list")
    if "url" in changed and row.url:
        webhook_check(row.url)
    row_save(row, changed)
    if changed - {"name", "fetch_every_h"}:
        _read_again(row, actor, is_other_kind="kind" in changed)
    return row


@recorded("row")
def list_delete(row: BlockList, actor: Actor) -> None:
    """Delete a list with its versions. Raises ``InvalidInputError`` if it is in use."""
    if uses := [use.title for use in uses_of(row.name) if not use.is_ending]:
        raise InvalidInputError("", f"{row.name} is used by {', '.join(uses[:5])}")
    alarms_clear_where(about=alarm_key(row))
    row.delete()


@transaction.atomic
def list_upload(*, row: BlockList, content: bytes, file_name: str, user: User) -> Job:
    """Store a file, and start the job that reads it. Raises ``InvalidInputError`` if the list has another source."""
    if source := next((name for name in SOURCES if getattr(row, name)), ""):
        raise InvalidInputError("file", f"the list {row.name} has its own {source}; clear that first")
    upload = {"file_name": file_name[:200], "content": content}
    ListUpload.objects.update_or_create(block_list=row, defaults=upload)
    return update_start(row=row, user=user)


def update_start(*, row: BlockList, user: User | None) -> Job:
    """Start the job that reads a list's URL, countries or upload. Raises ``InvalidInputError`` without any."""
    if not _has_job(row):
        raise InvalidInputError("", f"the list {row.name} has no URL, countries or uploaded file")
    return job_start(
        kind=JOB, params={"list": row.name, "id": row.pk}, user=user, is_audited=user is not None
    )


@transaction.atomic
def version_use(*, version: ListVersion, actor: Actor) -> None:
    """Give the devices an earlier version, or one that was held back. Raises ``InvalidInputError`` for a typed list."""
    row = version.block_list
    if row.entries:
        raise InvalidInputError("", f"the list {row.name} is typed; edit its entries, or revert that change")
    version_activate(row, version)
    after = {"version": version.pk, "entry_count": version.entry_count}
    audit_record(actor=actor, action="lists.version_use", subject=row.name, before=None, after=after)


def _clean(row: BlockList) -> None:
    if not LIST_NAME.fullmatch(row.name):
        raise InvalidInputError("name", "must be up to 63 lower-case letters, digits and hyphens")
    codes = [str(code).strip().upper() for code in list_of("countries", row.countries, 0, COUNTRIES_MAX)]
    if wrong := [code for code in codes if not re.fullmatch("[A-Z]{2}", code)]:
        raise InvalidInputError("countries", f"{quoted(wrong[0])} must be a two-letter code, such as DE")
    row.countries = sorted(set(codes))
    first, second, *_ = (*(name for name in SOURCES if getattr(row, name)), "", "")
    if second:
        raise InvalidInputError(
            second, f"must be empty, because a list has one source and this one has its {first}"
        )
    if row.countries and row.kind != Kind.ADDRESSES:
        raise InvalidInputError("kind", "must be addresses for a list of countries")


def _has_job(row: BlockList) -> bool:
    return row.is_fetched or ListUpload.objects.filter(block_list=row).exists()


def _read_again(row: BlockList, actor: Actor, *, is_other_kind: bool) -> None:
    """Until a job has read the new source, the current version stays."""
    if is_other_kind:
        row.versions.all().delete()
        row.current = None
    if row.entries or row.is_fetched:
        ListUpload.objects.filter(block_list=row).delete()
    BlockList.objects.filter(pk=row.pk).update(validators={}, error="")
    alarms_clear_where(about=alarm_key(row))
    if row.entries:
        try:
            version_activate(row, version_store(row, row.entries, "typed"))
        except InvalidInputError as error:
            raise InvalidInputError("entries", error.limit) from error
    elif _has_job(row):
        update_start(row=row, user=actor if isinstance(actor, User) else None)
    elif row.current_id:
        raise InvalidInputError("entries", "must not become empty; delete the list instead")
