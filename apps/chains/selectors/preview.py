"""How a plan's definition differs from the one that is live."""

from collections.abc import Iterator
from typing import Any, Final

from apps.chains.formats.definition import Definition
from apps.chains.mapping import definition_of, definition_shown
from apps.chains.models import ChainRevision, Plan
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.config.changes.diffs import Differ, Line
from nfvportal.portal.config.models import ChangeRecord

_NFS_LABEL: Final = "Network functions"
# The preview of a chain's first deployment shows only what decides the fate of traffic.
_FIRST_SHOWN: Final = ("attachment", "match", "priority", "skips", "nfs")


def definition_changes(live: Plan | None, plan: Plan) -> list[Line]:
    """Return the settings that differ. A changed secret is named, never shown."""
    versions = {each.chain_version for each in (live, plan) if each}
    revisions = {
        row.version: row for row in ChainRevision.objects.filter(chain=plan.chain, version__in=versions)
    }
    if revisions.keys() != versions:
        return [Line("Definition", [], ["unknown: a version is no longer stored"])]
    new = revisions[plan.chain_version]
    after: dict[str, Any] = dict(definition_shown(new))
    if live is None:
        return _lines(
            "create", {}, {"match": "all traffic"} | {n: after[n] for n in _FIRST_SHOWN if after[n]}
        )
    old = revisions[live.chain_version]
    before: dict[str, Any] = dict(definition_shown(old))
    changed = [name for name in after if before.get(name) != after[name]]
    lines = _lines(
        "update", {name: before.get(name) for name in changed}, {name: after[name] for name in changed}
    )
    names_before, names_after = ([nf["name"] for nf in each["nfs"]] for each in (before, after))
    if names_before != names_after:
        lines.insert(0, Line("Order", [" → ".join(names_before)], [" → ".join(names_after)]))
    if secrets := list(_changed_secrets(definition_of(old), definition_of(new))):
        lines.append(Line("Changed secrets", [], secrets))
    return lines


def _lines(action: str, before: dict[str, Any], after: dict[str, Any]) -> list[Line]:
    record = ChangeRecord(section="chains.chains", key=[""], action=action, before=before, after=after)
    lines = [line for line in Differ()(record).lines if line.removed != line.added]
    names = dict.fromkeys(nf["name"] for each in (after, before) for nf in each.get("nfs", ()))
    of_nfs = [line for line in lines if names and line.label == _NFS_LABEL]
    by_nf = [_of_nf(name, line) for line in of_nfs for name in names]
    return [line for line in (*lines, *by_nf) if line not in of_nfs and (line.removed or line.added)]


def _of_nf(name: str, line: Line) -> Line:
    """Return the part of the line of all network functions that is about one."""
    prefix = f"{name}, "
    removed, added = (
        [text.removeprefix(prefix) for text in texts if text.startswith(prefix)]
        for texts in (line.removed, line.added)
    )
    return Line(name, removed, added)


def _changed_secrets(before: Definition, after: Definition) -> Iterator[str]:
    known = {nf["name"]: nf.get("params", {}) for nf in before["nfs"]}
    for nf in after["nfs"]:
        for key, value in nf.get("params", {}).items():
            old = known.get(nf["name"], {}).get(key)
            if old != value and without_secrets({key: old}) == without_secrets({key: value}):
                yield f"{nf['name']}, {key}"
