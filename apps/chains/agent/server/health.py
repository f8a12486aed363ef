"""What a server reports about its running NFs: their versions, and faults that leave traffic flowing."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from apps.chains.agent.server.installed_types import InstalledType
from apps.chains.agent.server.versions import PROFILE_DIFFERS, Row, has_own_profile


def nf_health(
    nfs: Sequence[Row], states: Mapping[str, Mapping[str, Any]], types: Iterable[InstalledType]
) -> dict[str, dict[str, Any]]:
    """Return, by instance, its ``type``, its ``source``, the messages ``rules`` and ``update``, and ``appliance``.

    A message is empty if all is well, and missing while the NF is starting.

    Args:
        nfs: of the last good spec.
        states: the forwarder's, by instance.
    """
    errors = {one.name: one.error for one in types}
    health = {}
    for nf in nfs:
        state = states.get(nf["instance"], {})
        row = {"type": nf["type"], "source": nf.get("source", "")}
        if nf.get("is_plugin") and (problem := _version_problem(nf, errors.get(nf["type"]))):
            row["update"] = problem
        elif "params_digest" in state:
            error = state.get("program_error")
            row["update"] = f"runs with its last good configuration: {error}" if error else ""
        elif state.get("is_started"):
            row["update"] = ""
        if "appliance" in state:
            row["appliance"] = state["appliance"]
        if "rules_loaded" in state and "rules_error" in state:
            row["rules"] = _rules_problem(state)
            row["is_mostly_skipped"] = (
                bool(row["rules"]) and state.get("rules_failed", 0) > state["rules_loaded"]
            )
        health[nf["instance"]] = row
    return health


def _version_problem(nf: Row, error: str | None) -> str:
    if not has_own_profile(nf):
        return PROFILE_DIFFERS.format_map(nf)
    if not nf.get("code") or error == "":
        return ""
    cause = "it is no longer installed" if error is None else f"the installed version does not load: {error}"
    return f"keeps running {nf['source']}, and cannot be deployed again, because {cause}"


def _rules_problem(state: Mapping[str, Any]) -> str:
    count = state.get("rules_failed", 0) + state.get("rules_rejected", 0)
    if not count or not state["rules_error"]:
        return ""
    return f"skipped {count:,} of {count + state['rules_loaded']:,} rules. The first: {state['rules_error']}"
