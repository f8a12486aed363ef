"""Reads and changes the groups of addresses and ports. Pages, REST and configuration files all use these."""

from collections.abc import Collection, Iterator, Mapping
from pkgutil import resolve_name
from typing import Any, Final

from nfvportal.common.checks import list_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import (
    ADDRESSES,
    MAX_HOST_NAMES,
    MAX_MEMBERS,
    REFERENCE,
    Groups,
    host_names_in,
    parse_members,
)
from nfvportal.common.inputs.values import quoted
from nfvportal.plugins import GroupUse
from nfvportal.plugins.registry import registry
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.inventory.desired_states import devices_mark
from nfvportal.portal.inventory.services import Actor, fields_clean, validation_reported, with_fields
from nfvportal.portal.lists.models import RuleGroup

FIELDS: Final = ("name", "kind", "entries")
MAX_COMMENT: Final = 200


def groups_named(references: Collection[str]) -> dict[str, tuple[str, ...]]:
    """Return the members of those of some groups that exist."""
    if not references:
        return {}
    rows = RuleGroup.objects.filter(name__in=[each.partition(":")[2] for each in references])
    return {row.reference: row.members for row in rows if row.reference in references}


def groups_required(field: str, references: Collection[str], *, takes_names: bool = True) -> Groups:
    """Return the members of some groups.

    Raises:
        InvalidInputError: one does not exist, or has a host name that the caller cannot use.
    """
    groups = groups_named(references)
    for reference in sorted(references):
        kind, _, name = reference.partition(":")
        if reference not in groups:
            limit = (
                f"there is no group of {kind} {quoted(name)}; add it under Settings, Address and port groups"
            )
            raise InvalidInputError(field, limit)
        if kind == ADDRESSES and not takes_names and (names := host_names_in(groups[reference])):
            limit = f"the group {name} has the host name {names[0]}, and only zone rules can use those"
            raise InvalidInputError(field, limit)
    return groups


def group_uses() -> Iterator[GroupUse]:
    """Yield what refers to groups, in all apps."""
    for app in (*registry().manifests, *registry().dormant):
        if app.group_uses:
            yield from resolve_name(app.group_uses)()


def _uses_of(reference: str) -> list[GroupUse]:
    return [use for use in group_uses() if reference in use.references]


@recorded("row")
def group_save(row: RuleGroup, fields: Mapping[str, Any], actor: Actor) -> RuleGroup:
    """Create or change a group, and update the devices that use it.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(row):
        former = row.reference
        uses = _uses_of(former) if row.pk else []
        _clean(with_fields(row, fields))
        if uses and row.reference != former:
            field = "name" if former.startswith(row.kind) else "kind"
            raise InvalidInputError(field, f"cannot be changed while {uses[0].title} uses the group")
        row.save(update_fields=FIELDS if row.pk else None)
        for use in uses:
            try:
                use.check()
            except InvalidInputError as error:
                raise InvalidInputError("entries", f"for {use.title}: {error.limit}") from error
        devices_mark({pk for use in uses for pk in use.device_ids})
    return row


@recorded("row")
def group_delete(row: RuleGroup, actor: Actor) -> None:
    """Delete a group. Raises ``InvalidInputError`` if it is in use."""
    if titles := [use.title for use in _uses_of(row.reference)]:
        raise InvalidInputError("", f"{row.name} is used by {', '.join(titles[:5])}")
    row.delete()


def _clean(row: RuleGroup) -> None:
    row.name = row.name.strip().lower()
    if not REFERENCE.fullmatch(row.reference):
        raise InvalidInputError("name", "must be up to 64 letters, digits, dots, hyphens and underscores")
    most = MAX_MEMBERS[row.kind]
    lines = row.entries.splitlines() if isinstance(row.entries, str) else row.entries or []
    row.entries = [
        each for line in list_of("entries", lines, 0, 2 * most) for each in _entries(row.kind, line)
    ]
    if not 1 <= len(row.members) <= most:
        raise InvalidInputError("entries", f"must have from 1 to {most:,} {row.kind}")
    if row.kind == ADDRESSES and len(host_names_in(row.members)) > MAX_HOST_NAMES:
        raise InvalidInputError("entries", f"must have at most {MAX_HOST_NAMES} host names")
    fields_clean(row)


def _entries(kind: str, line: object) -> list[str]:
    """Return an entry for each member on a line. The last one keeps the comment."""
    text, _, comment = str(line).partition("#")
    members = parse_members("entries", kind, text)
    if words := " ".join(comment.split()):
        last = members.pop() if members else ""
        members.append(f"{last} # {text_of('entries', words, MAX_COMMENT)}".strip())
    return members
