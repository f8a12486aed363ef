"""What a server reports about its running NFs: their versions, and faults that leave traffic flowing."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from apps.chains.agent.server.installed_types import InstalledType
from apps.chains.agent.server.versions import PROFILE_DIFFERS, Row, has_own_profile


def nf_health(
    nfs: Sequence[Row], states: Mapping[str, Mapping[str, Any]], types: Iterable[InstalledType]
) -> dict[str, dict[str, Any]]:
    """Return, by instance, its ``type``, its ``source``, ``appliance``, ``is_idle`` and the messages for alarms.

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
        if "is_idle" in state:
            row |= {"is_idle": state["is_idle"], **_function_problems(state)}
        health[nf["instance"]] = row
    return health


def _function_problems(state: Mapping[str, Any]) -> dict[str, str]:
    problems = dict.fromkeys(("table", "backends", "all_backends"), "")
    if host := state.get("busiest_host"):
        problems["table"] = (
            f"has filled over 70 % of its {state['connections_max']:,} connections; {host} has the most"
        )
    if down := state.get("backends_down"):
        names = ", ".join(down[:10]) + (f" and {len(down) - 10} more" if len(down) > 10 else "")
        if len(down) == state["backends"]:
            problems["all_backends"] = f"gets no answer from any backend ({names}), and keeps using all"
        else:
            problems["backends"] = (
                f"gets no answer from {names}, and sends new connections to the other backends"
            )
    return problems | {"export": state.get("export_error", "")}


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
