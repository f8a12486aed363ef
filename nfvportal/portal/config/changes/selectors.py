"""The list of changes as a user may see it, and whether devices have applied them."""

from collections.abc import Sequence
from datetime import datetime
from pkgutil import resolve_name
from typing import Final, NamedTuple

from django.db.models import BigIntegerField, Count, Exists, OuterRef, Q, QuerySet, Window
from django.db.models.functions import Cast, RowNumber

from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import AnyUser, sites_of, within_sites
from nfvportal.portal.config.changes.diffs import Diff, Differ
from nfvportal.portal.config.models import ChangeRecord, ChangeSet
from nfvportal.portal.inventory.answers import AnswerWord, answers_of
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, DeviceStatus, Site

# Worst first, with their badges.
STATES: Final = {
    "rolled back": "down",
    "failed": "down",
    "held": "warning",
    "incomplete": "degraded",
    "offline": "unknown",
    "applying": "running",
    "applied": "up",
    "saved": "idle",
}
DIFFS_LISTED: Final = 3


class Pending(NamedTuple):
    """A device that has not applied a change."""

    device_id: int
    device: str
    state: str
    reason: str


class ChangeLine(NamedTuple):
    """A change set with its first diffs."""

    row: ChangeSet
    diffs: list[Diff]
    more_count: int
    pending: list[Pending]

    @property
    def state(self) -> str:
        """A key of ``STATES``; ``saved`` concerns no device."""
        return state_of(self.row, self.pending)

    @property
    def badge(self) -> str:
        """The colour of its state."""
        return STATES[self.state]


def state_of(row: ChangeSet, pending: Sequence[Pending]) -> str:
    """Return the worst state of a change set's devices."""
    return min(
        (each.state for each in pending),
        key=list(STATES).index,
        default="applied" if row.device_ids else "saved",
    )


def record_list(
    user: AnyUser, *, site: str = "", section: str = "", object_id: str = ""
) -> QuerySet[ChangeRecord]:
    """Return the records of objects that a user may read. ``site`` also names removed sites."""
    readable = [
        name for name, target in registry().config_sections.items() if resolve_name(target).may_read(user)
    ]
    rows = ChangeRecord.objects.filter(section__in=readable)
    if (sites := sites_of(user)) is not None:
        rows = rows.filter(site_ids__overlap=list(sites))
    if site:
        removed = ChangeRecord.objects.filter(section="sites", action="delete", key=[site.lower()])
        rows = rows.filter(
            Q(site_ids__overlap=Site.objects.filter(name=site.lower()).values("pk"))
            | Q(site_ids__overlap=removed.values_list(Cast("object_id", BigIntegerField())))
        )
    return rows.filter(
        **{name: value for name, value in (("section", section), ("object_id", object_id)) if value}
    )


def change_list(
    records: QuerySet[ChangeRecord],
    *,
    actor: str = "",
    since: datetime | None = None,
    until: datetime | None = None,
) -> QuerySet[ChangeSet]:
    """Return the change sets that have one of these records, newest first."""
    filters = {"actor": actor, "at__gte": since, "at__lte": until}
    rows = ChangeSet.objects.filter(Exists(records.filter(change_set=OuterRef("pk")))).defer("plan")
    return rows.filter(**{name: value for name, value in filters.items() if value})


def change_lines(
    rows: Sequence[ChangeSet], records: QuerySet[ChangeRecord], user: AnyUser
) -> list[ChangeLine]:
    """Return the lines of a list, in a constant number of queries."""
    numbered = records.filter(change_set__in=rows).annotate(
        number=Window(RowNumber(), partition_by="change_set", order_by="id"),
        total=Window(Count("id"), partition_by="change_set"),
    )
    first, differ, pending = (
        list(numbered.filter(number__lte=DIFFS_LISTED)),
        Differ(),
        pending_devices(rows, user),
    )
    lines = []
    for row in rows:
        own = [each for each in first if each.change_set_id == row.pk]
        lines.append(
            ChangeLine(row, list(map(differ, own)), own[0].total - len(own) if own else 0, pending[row.pk])
        )
    return lines


def pending_devices(rows: Sequence[ChangeSet], user: AnyUser | None = None) -> dict[int, list[Pending]]:
    """Return, for each change set, the devices whose desired state has changed since and is not in force.

    A change set whose devices have nothing to apply loses its ``device_ids``, so that it is only *saved*.
    """
    wanted = {pk for row in rows if not row.is_applied for pk in row.device_ids}
    devices = within_sites(Device.objects.filter(pk__in=wanted), user, "site").values_list(
        "name", "pk", "status"
    )
    ids = {name: pk for name, pk, _ in devices}
    marked = set(DeviceMark.objects.filter(device_id__in=ids.values()).values_list("device_id", flat=True))
    states = (
        DesiredState.objects.filter(device__in=ids.values())
        .order_by()
        .values_list("device", "role", "changed_at")
    )
    changed_at = {(pk, role): at for pk, role, at in states}
    # Each with the time of its desired state; ``None`` if the portal has not computed that.
    behind: list[tuple[Pending, datetime | None]] = [
        (Pending(pk, name, "applying" if status == DeviceStatus.ONLINE else "offline", ""), None)
        for name, pk, status in devices
        if pk in marked
    ]
    for answer in answers_of(set(ids.values()) - marked):
        if not answer.is_converged and (pk := ids.get(answer.device)):
            at = None if answer.word == AnswerWord.INCOMPLETE else changed_at.get((pk, answer.role))
            behind.append((Pending(pk, answer.device, answer.label, answer.reason), at))
    found, configured = {}, {pk for pk, _ in changed_at} | {each.device_id for each, _ in behind}
    for row in rows:
        own = set() if row.is_applied else set(row.device_ids)
        if own and own.isdisjoint(configured):
            row.device_ids = []
        found[row.pk] = list(
            dict.fromkeys(
                each for each, at in behind if each.device_id in own and (at is None or at >= row.at)
            )
        )
    return found
