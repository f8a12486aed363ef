"""Block lists, their current versions, and what uses them."""

import gzip
from collections.abc import Collection, Iterable
from pkgutil import resolve_name
from typing import Final

from django.db.models import Prefetch, QuerySet

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted
from nfvportal.common.name_lists import EXCEPTION
from nfvportal.plugins import ListUse
from nfvportal.plugins.registry import registry
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.lists.models import BlockList, Kind, ListVersion

JOB: Final = "lists.update"


def version_list() -> QuerySet[ListVersion]:
    """Return all versions, without their content."""
    return ListVersion.objects.defer("content")


def lists_with_versions() -> QuerySet[BlockList]:
    """Return all lists with their versions."""
    return BlockList.objects.prefetch_related(Prefetch("versions", version_list()))


def list_names(kind: Kind) -> list[str]:
    """Return the names of the lists of one kind."""
    return list(BlockList.objects.filter(kind=kind).values_list("name", flat=True))


def lists_check(field: str, names: Iterable[str], kind: Kind) -> None:
    """Raise ``InvalidInputError`` unless these are lists of one kind."""
    if not (wanted := set(names)):
        return
    kinds = dict(BlockList.objects.filter(name__in=wanted).values_list("name", "kind"))
    for name in sorted(wanted):
        if name not in kinds:
            raise InvalidInputError(
                field, f"there is no list {quoted(name)}; add it under Settings, Block lists"
            )
        if kinds[name] != kind:
            raise InvalidInputError(field, f"the list {name} holds {kinds[name]}, not {kind}")


def current_digests(names: Collection[str]) -> dict[str, str]:
    """Return the versions that devices need of some lists. One that has no entries yet is missing."""
    rows = BlockList.objects.filter(name__in=names).exclude(current=None)
    return dict(rows.values_list("name", "current__sha256")) if names else {}


def empty_lists(names: Collection[str]) -> list[str]:
    """Return those of some lists that have no entries yet."""
    return sorted(set(names) - current_digests(names).keys())


def uses_of(name: str) -> list[ListUse]:
    """Return what refers to a list, in all apps."""
    apps = (app for app in (*registry().manifests, *registry().dormant) if app.list_uses)
    return [use for app in apps for use in resolve_name(app.list_uses)(name)]


def running_jobs() -> QuerySet[Job]:
    """Return the jobs that update a list."""
    return Job.objects.filter(kind=JOB, finished_at=None)


class StoredNames:
    """The current version of a list as ``Names``, for a few lookups."""

    def __init__(self, name: str) -> None:
        content = BlockList.objects.filter(name=name).values_list("current__content", flat=True).first()
        self._text = b"\n" + gzip.decompress(content or b"")

    def get(self, name: str, /) -> bool | None:
        """See ``Names``."""
        if f"\n{name}\n".encode() in self._text:
            return True
        return False if f"\n{EXCEPTION}{name}\n".encode() in self._text else None
