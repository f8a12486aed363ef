"""Which version of an installed package or manifest each deployment runs.

A new epoch takes a copy of what is installed, and keeps it through restarts. So an upgrade starts only with a
deployment, and only if that was planned with the new code's action profile.
"""

import hashlib
import json
import shutil
from collections.abc import Mapping, Sequence
from functools import cache, partial
from pathlib import Path
from typing import Any, Final

from apps.chains.agent.hosts.packages import probe, snapshot
from apps.chains.agent.hosts.programs.installed import device_manifests, manifest_named, programs_folder
from apps.chains.engine.nfs.declaration import declaration_of
from apps.chains.engine.streams.profile import with_reassembly
from apps.chains.formats.plan_json import profile_parse
from nfvportal.agent.files import replace_bytes
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.text import read_bytes

Row = Mapping[str, Any]
PROFILE_DIFFERS: Final = (
    "was planned with another action profile than {source} declares; plan the chain again"
)
# What belongs to the version: from the plan, and from ``_copy``.
_PLANNED, _COPIED = ("writes", "may_drop", "profile"), ("code", "source", "own_profile")


def with_versions(nfs: Sequence[Row], before: Sequence[Row] | None, parent: Path) -> list[Row]:
    """Return the NFs of a spec with the code that they run. One whose epochs run different versions is split.

    Args:
        before: the result for the last spec that was applied. ``None`` if the agent has no record: its NFs are then
            carrying traffic already, and none is rejected.
        parent: the folder for the copies.

    Raises:
        InvalidInputError: the code for a new epoch does not load, or has another profile than its plan.
    """
    known = {(row["path"], row["instance"], epoch): row for row in before or () for epoch in row["indexes"]}
    installed = cache(partial(_copy, parent))
    rows: list[Row] = []
    for nf in nfs:
        if not nf.get("is_plugin"):
            rows.append({name: value for name, value in nf.items() if name not in _COPIED})
            continue
        versions: dict[str, dict[str, Any]] = {}
        for epoch, index in nf["indexes"].items():
            old = known.get((nf["path"], nf["instance"], epoch))
            if old and old.get("code") and Path(old["code"]).exists():
                row = {**nf, **{name: old[name] for name in (*_PLANNED, *_COPIED) if name in old}}
            else:
                row = _started(nf, installed(nf["type"]), is_new=before is not None and old is None)
            other = versions.get(row["code"])
            newest = row if other is None or old is None else other
            versions[row["code"]] = {**newest, "indexes": {**(other or {}).get("indexes", {}), epoch: index}}
        rows += versions.values()
    return rows


def has_own_profile(nf: Row) -> bool:
    """Whether a row of ``with_versions`` was planned with the profile that its code declares, as far as is known."""
    if "profile" not in nf or "own_profile" not in nf:
        return True
    own = profile_parse("profile", nf["own_profile"])
    try:
        return profile_parse("profile", nf["profile"]) == (
            with_reassembly("", own) if nf.get("reassembly") else own
        )
    except InvalidInputError:  # it can no longer be MPTCP-aware
        return False


def remove_unused(nfs: Sequence[Row], parent: Path) -> None:
    """Delete the copies that none of these NFs runs."""
    used = {folder for nf in nfs if nf.get("code") for folder in (Path(nf["code"]), Path(nf["code"]).parent)}
    for folder in set(parent.glob("*")) - used:
        shutil.rmtree(folder, ignore_errors=True)


def _started(nf: Row, version: Row, *, is_new: bool) -> dict[str, Any]:
    if "error" in version:
        if is_new:
            raise InvalidInputError("nfs", f"{nf['instance']} did not start: {version['error']}")
        return {**nf, "code": ""}
    row = {**nf, **version}
    if is_new and not has_own_profile(row):
        raise InvalidInputError("nfs", f"{nf['instance']} {PROFILE_DIFFERS.format_map(row)}")
    return row


def _copy(parent: Path, nf_type: str) -> Row:
    """Return the fields ``_COPIED`` for what is installed, or ``error``."""
    parent.mkdir(exist_ok=True)
    if manifest := device_manifests().get(nf_type):
        content = read_bytes(programs_folder() / manifest.source)
        path = parent / f"{nf_type}-{hashlib.sha256(content).hexdigest()[:16]}" / manifest.source
        path.parent.mkdir(exist_ok=True)
        if not path.exists() or path.read_bytes() != content:
            replace_bytes(path, content)
        manifest = manifest_named(nf_type, str(path)) or manifest
        source = f"{manifest.source} {manifest.version}".strip()
        found = {"code": str(path), "source": source, "declaration": declaration_of(manifest.nf_type)}
    else:
        found = probe.run_probe(snapshot.__name__, [nf_type, str(parent)])
    if "error" in found:
        return found
    return {
        "code": found["code"],
        "source": found["source"],
        "own_profile": json.loads(found["declaration"])["profile"],
    }
