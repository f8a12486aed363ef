"""Turns the text of a list into a version, and gives a version to the devices."""

import gzip
import hashlib
from typing import Final

from django.db import transaction

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.block_lists import IS_ADDRESS, IS_NAME, read_names, read_prefixes
from nfvportal.common.name_lists import EXCEPTION
from nfvportal.portal.alarms.services import alarm_clear
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.lists.models import BlockList, Kind, ListVersion
from nfvportal.portal.lists.selectors import uses_of, version_list

NOT_UPDATED: Final = "lists.not_updated"
VERSIONS_KEPT: Final = 3


def alarm_key(row: BlockList) -> str:
    """Return the key of a list's alarm."""
    return f"block_list:{row.pk}"


def version_store(row: BlockList, text: str, source: str) -> ListVersion:
    """Return the version with the entries of a text, and delete the oldest ones that are not in use.

    Raises:
        InvalidInputError: it is a web page, or has no entry or too many.
    """
    if text.lstrip().startswith("<"):
        raise InvalidInputError("", "is a web page, not a list")
    if row.kind == Kind.NAMES:
        found = read_names(text, allows_suffixes=row.allows_public_suffixes)
    else:
        found = read_prefixes(text)
    if not found.entries:
        first = found.skipped[0] if found.skipped else None
        is_other_kind = first is not None and first.reason in (IS_ADDRESS, IS_NAME)
        advice = ". Change what the list holds" if is_other_kind else ""
        raise InvalidInputError("", f"has no {row.kind}" + (f"; {first}{advice}" if first else ""))
    lines = sorted([*found.entries, *(EXCEPTION + name for name in found.exceptions)])
    content = gzip.compress("\n".join([*lines, ""]).encode(), compresslevel=4, mtime=0)
    settings = hashlib.sha256(repr((row.url, row.countries, row.allows_public_suffixes)).encode()).hexdigest()
    report = {
        "source": source[:200],
        "settings": settings,
        "skipped_count": found.skipped_count,
        "skipped": list(map(str, found.skipped)),
    }
    with transaction.atomic():
        current_id = BlockList.objects.select_for_update().values_list("current", flat=True).get(pk=row.pk)
        version, _ = version_list().update_or_create(
            block_list=row,
            sha256=hashlib.sha256(content).hexdigest(),
            defaults=report,
            create_defaults={**report, "content": content, "entry_count": len(found.entries)},
        )
        old = set(row.versions.values_list("pk", flat=True)[VERSIONS_KEPT:])
        version_list().filter(pk__in=old - {version.pk, current_id}).delete()
    return version


@transaction.atomic
def version_activate(row: BlockList, version: ListVersion) -> None:
    """Make a version the current one, and end the list's alarm."""
    lists = BlockList.objects.filter(pk=row.pk)
    if lists.exclude(current=version).update(current=version):
        devices_mark(pk for use in uses_of(row.name) for pk in use.device_ids)
    lists.update(error="")
    row.current, row.error = version, ""
    alarm_clear(kind=NOT_UPDATED, key=alarm_key(row))
