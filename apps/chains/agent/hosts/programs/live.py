"""Parameters that change while a program runs: all epochs of a chain share one process with the newest values."""

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any

from apps.chains.agent.hosts.programs.installed import manifest_named
from apps.chains.engine.nfs import web_policy
from apps.chains.engine.nfs.registry import MAKERS
from apps.chains.formats.device_spec import NfSpec
from apps.chains.formats.websites import URL_FILTER


def merge_live(nfs: Iterable[NfSpec]) -> list[NfSpec]:
    """Return the NFs, oldest epoch first, with those merged that differ only in live parameters."""
    merged: dict[str, NfSpec] = {}
    for row in sorted(nfs, key=lambda nf: max(nf.indexes, default=0)):
        manifest = None if row.type in MAKERS else manifest_named(row.type, row.code)
        nf = replace(row, live=manifest.live) if manifest else row
        if row.type == URL_FILTER:
            nf = replace(row, live=web_policy.LIVE)
        if older := merged.pop(nf.key, None):
            indexes = {**older.indexes, **nf.indexes}
            nf = replace(nf, indexes=indexes, return_path=nf.return_path or older.return_path)
        merged[nf.key] = nf
    return list(merged.values())


def params_digest(nf: NfSpec) -> str:
    """Return ``PROCESS-PARAMETERS``: a digest of what identifies the process, and one of all parameters."""
    parts = nf.key, json.dumps(nf.params, sort_keys=True)
    return "-".join(hashlib.sha256(part.encode()).hexdigest()[:12] for part in parts)


def is_running(nf: NfSpec, state: Mapping[str, Any]) -> bool:
    """Whether the reported state of a third-party NF shows it ready, and with these parameters."""
    wanted, reported = params_digest(nf), state.get("params_digest", "")
    # While an instance is being replaced, only its newest process is reported.
    is_same_process = wanted.partition("-")[0] == reported.partition("-")[0]
    return "drops_known_by" in state and (wanted == reported or not is_same_process)
