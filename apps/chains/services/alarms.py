"""Alarms of chains: a target that is missed for long, and a network function that writes what it does not declare."""

import math
from collections.abc import Mapping, Sequence
from typing import Any, Final

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.fields import WRITABLE
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.mapping import definition_of, planned_chain
from apps.chains.models import Chain, Deployment, DeploymentStatus, HopLatest, LatencySample
from apps.chains.selectors.stacking import live_rules
from apps.chains.specs import writes_checked
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.alarms.services import alarm_clear, alarm_report, alarms_clear_where
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device

SLO_MISSED: Final = "chains.slo_missed"
FUNCTION_SILENT: Final = "chains.function_silent"
# Longer than any packet may take: then the classifier has given it up as well.
SILENT_AFTER_S: Final = 3.0
UNDECLARED_WRITE: Final = "chains.undeclared_write"
OVERSHADOWED: Final = "chains.overshadowed"
SAMPLES_LOOKED_AT: Final = 16


def key_of(chain: Chain) -> str:
    """Return what keys of a chain's alarms begin with."""
    return f"chain:{chain.pk}"


def is_missed(p99s_us: Sequence[float | None], target_us: float) -> bool:
    """Whether a target was missed in most of some seconds; one without packets misses nothing.

    >>> is_missed([9.0, 9.0, 1.0], 5.0), is_missed([9.0, 9.0, 1.0, None], 5.0)
    (True, False)
    """
    return 2 * sum(p99_us is not None and p99_us > target_us for p99_us in p99s_us) > len(p99s_us)


def slo_check(chain: Chain) -> None:
    """Say whether a chain misses its latency target now."""
    target_ms = definition_of(chain)["slo_p99_ms"]
    newest = LatencySample.objects.filter(chain=chain).order_by("-at")
    p99s_us = list(newest.values_list("latency_us_p99", flat=True)[:SAMPLES_LOOKED_AT]) if target_ms else []
    if target_ms is None or not is_missed(p99s_us, 1000 * target_ms):
        alarm_clear(kind=SLO_MISSED, key=key_of(chain))
        return
    alarm_report(
        kind=SLO_MISSED,
        key=key_of(chain),
        subject=chain.name,
        words=f"p99 latency is above the target of {target_ms:g} ms. Plan the chain again or raise the target.",
        data={"chain": chain.name, "p99_ms": (p99s_us[0] or 0) / 1000, "target_ms": target_ms},
    )


def silence_check(
    chain: Chain, device_id: int, hops: Sequence[HopLatest], before: Mapping[int, HopLatest]
) -> None:
    """Say of every network function whether packets go in and none comes out, in neither direction.

    Args:
        before: what was told of the same operators the last time.
    """
    # Both directions of a function are one process: while one is busy, the other may have nothing to answer.
    silent: dict[str, float] = {}
    for hop in hops:
        silent[_name_of(hop)] = min(silent_for_s(hop), silent.get(_name_of(hop), math.inf))
    for hop in hops:
        name, known = _name_of(hop), before.get(hop.operator)
        silent_s = silent[name]
        key = f"{key_of(chain)}/{name}"
        if hop.counters["kind"] == "nf" and silent_s >= SILENT_AFTER_S:
            words = f"{name} on {hop.device_name} is unresponsive: it receives packets but returns none."
            told = {"chain": chain.name, "nf": name, "queue": hop.counters["queue"]}
            alarm_report(
                kind=FUNCTION_SILENT, key=key, subject=chain.name, words=words, data=told, device_id=device_id
            )
        elif known is not None and silent_for_s(known) >= SILENT_AFTER_S:
            alarm_clear(kind=FUNCTION_SILENT, key=key)


def _name_of(hop: HopLatest) -> str:
    return str(hop.counters["nf"]).rpartition("/")[2] or f"operator {hop.operator}"


def silent_for_s(hop: HopLatest) -> float:
    """Return for how long an operator has held packets and given none back."""
    at_s = hop.at.timestamp()
    return at_s - float(hop.counters.get("answered_at_s", at_s))


def undeclared_write_record(*, event: Event) -> None:
    """Raise an alarm for a network function that wrote a field its profile does not declare.

    It stays until a deployment answers it: a function tells each field once.
    """
    data = event.data
    chain = _chain_of(data)
    if chain is None:
        return
    nf = " or ".join(_suspects(chain, data)) or "a network function"
    field = str(data.get("field", ""))[:32].replace("/", " ")
    told = {name: data.get(name) for name in ("field", "epoch", "packet_id", "operator")}
    alarm_report(
        kind=UNDECLARED_WRITE,
        key=f"{key_of(chain)}/{nf[:150]}:{field}",
        subject=chain.name,
        words=f"{nf} changed {field}, which its profile does not declare. Correct the profile and plan again.",
        data={"chain": chain.name, "nf": nf, **told},
        at=event.at,
    )


def overlaps_check(classifier_ids: Sequence[int]) -> None:
    """Report the live chains at some classifiers that get no traffic."""
    live = live_rules(Device.objects.filter(pk__in=classifier_ids))
    reported = set(Alarm.objects.filter(kind=OVERSHADOWED, lasts=True).values_list("key", flat=True))
    for rules in live.values():
        stack = Stack(rules.values())
        for chain, rule in rules.items():
            key, data = key_of(chain), {"chain": chain.name}
            if message := _shadow_message(rule, stack):
                alarm_report(kind=OVERSHADOWED, key=key, subject=chain.name, words=message, data=data)
            elif key in reported:
                alarm_clear(kind=OVERSHADOWED, key=key)


def _shadow_message(rule: Rule, stack: Stack) -> str:
    for one in stack.skipping(rule):
        if one.covers(rule):
            return f"{one.chain} matches all its traffic, and is set to skip it."
    return ""


def _chain_of(data: Mapping[str, Any]) -> Chain | None:
    """Return the chain that a report speaks of: by path, or by name before the function's."""
    if isinstance(path := data.get("path"), int):
        return Chain.objects.filter(path=path).first()
    name = data.get("chain") or str(data.get("nf", "")).partition("/")[0]
    return Chain.objects.filter(name=str(name)[:64]).first()


def _suspects(chain: Chain, data: Mapping[str, Any]) -> list[str]:
    """Return the names of the functions that may have done it: its own check names one, a merge those of a branch."""
    if data.get("nf"):
        return [str(data["nf"]).rpartition("/")[2][:64]]
    indexes = data.get("nf_indexes")
    row = chain.deployments.select_related("plan").filter(epoch=data.get("epoch") or 0).first()
    if row is None or not isinstance(indexes, list):
        return []
    names = [nf["name"] for nf in row.plan.inputs["nfs"]]
    return [names[index] for index in indexes if isinstance(index, int) and 0 <= index < len(names)]


def writes_end(row: Deployment) -> None:
    """End alarms of writes that a deployment declares, or whose function it replaces, before packets take it."""
    before = {nf.name: nf for nf in planned_chain(row.previous.plan).nfs} if row.previous else {}
    stay = {
        (nf.name, field)
        for nf in planned_chain(row.plan).nfs
        if (old := before.get(nf.name)) and (old.type, old.params) == (nf.type, nf.params)
        for field in WRITABLE - set(writes_checked(nf.profile))
    }
    for alarm in alarm_list(kind=UNDECLARED_WRITE, about=key_of(row.chain)).filter(lasts=True):
        if (alarm.data.get("nf"), alarm.data.get("field")) not in stay:
            alarm_clear(kind=alarm.kind, key=alarm.key)


def alarms_end(row: Deployment) -> None:
    """End what a new deployment answers; a removal ends all."""
    kind = FUNCTION_SILENT if row.status == DeploymentStatus.LIVE else ""
    alarms_clear_where(about=key_of(row.chain), kind=kind)
    overlaps_check([each.device_ids[CLASSIFIER] for each in (row, row.previous) if each])
