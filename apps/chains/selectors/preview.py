"""How a plan's definition differs from the one that is live."""

from collections.abc import Iterator
from typing import Final

from apps.chains.formats.definition import Definition
from apps.chains.formats.plan_diff import plan_diff
from apps.chains.mapping import definition_of
from apps.chains.models import ChainRevision, Plan
from nfvportal.portal.accounts.sealing import without_secrets
from nfvportal.portal.config.changes.diffs import Differ, Line
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data

_NFS_LABEL: Final = "Network functions"
# The preview of a chain's first deployment shows only what decides the fate of traffic.
_FIRST_SHOWN: Final = ("attachment", "match", "priority", "skips", "nfs")


def plan_changes(live: Plan | None, plan: Plan) -> list[Line]:
    """Return the settings and servers that differ."""
    revisions = _revisions(live, plan)
    if not all(revisions):
        return [Line("Definition", [], ["unknown: a version is no longer stored"])]
    *old, new = (definition_of(each) for each in revisions if each)
    return definition_changes(old[0] if old else None, new) + _server_changes(live, plan)


def definition_changes(old: Definition | None, new: Definition) -> list[Line]:
    """Return the settings that differ. A changed secret is named, never shown."""
    before, after = _differing(old, new)
    if old is None:
        return _lines("create", before, after)
    lines = _lines("update", before, after)
    names_before, names_after = ([nf["name"] for nf in each["nfs"]] for each in (old, new))
    if names_before != names_after:
        lines.insert(0, Line("Order", [" → ".join(names_before)], [" → ".join(names_after)]))
    if secrets := list(_changed_secrets(old, new)):
        lines.append(Line("Changed secrets", [], secrets))
    return lines


def recorded_changes(live: Plan | None, plan: Plan) -> tuple[Data, Data]:
    """Return the same differences as the two sides of a change record."""
    before: Data = {}
    after: Data = {}
    if all(revisions := _revisions(live, plan)):
        *old, new = (definition_of(each) for each in revisions if each)
        before, after = _differing(old[0] if old else None, new)
    was, now = live_state(live) if live else {}, live_state(plan)
    changed = [name for name in now if was.get(name) != now[name]]
    return {name: was[name] for name in changed if was} | before, {
        name: now[name] for name in changed
    } | after


def live_state(plan: Plan) -> Data:
    """Return what a change record says of any deployment."""
    return {"live_version": plan.chain_version, "plan": plan.pk, "servers": list(plan.content["servers"])}


def _revisions(live: Plan | None, plan: Plan) -> list[ChainRevision | None]:
    versions = [each.chain_version for each in (live, plan) if each]
    found = {row.version: row for row in ChainRevision.objects.filter(chain=plan.chain, version__in=versions)}
    return [found.get(version) for version in versions]


def _differing(old: Definition | None, new: Definition) -> tuple[Data, Data]:
    after: Data = _without_secrets(new)
    if old is None:
        return {}, {"match": "all traffic"} | {name: after[name] for name in _FIRST_SHOWN if after[name]}
    before = _without_secrets(old)
    changed = [name for name in after if before.get(name) != after[name]]
    return {name: before.get(name) for name in changed}, {name: after[name] for name in changed}


def _without_secrets(definition: Definition) -> Data:
    return {
        **definition,
        "nfs": [{**nf, "params": without_secrets(nf["params"])} for nf in definition["nfs"]],
    }


def _server_changes(live: Plan | None, plan: Plan) -> list[Line]:
    if not plan.is_feasible:
        return []
    if live is None:
        return [Line("Runs on", [], [", ".join(plan.content["servers"])])]
    moved = [row for row in plan_diff(live.content, plan.content)["moved"] if row["before"] and row["after"]]
    return [Line(f"Server of {row['nf']}", [row["before"]], [row["after"]]) for row in moved]


def _lines(action: str, before: Data, after: Data) -> list[Line]:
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
