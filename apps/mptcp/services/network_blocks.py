"""Network-wide block rules. They list their own subflows and tokens, so they work without any sensor."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from datetime import timedelta
from typing import Final

from django.db import transaction
from django.db.models import Prefetch, QuerySet
from django.utils import timezone

from apps.mptcp.engine.packets.records import address_halves, address_text
from apps.mptcp.mapping import Ends, subflow_ends
from apps.mptcp.models import Connection, ConnectionState, Subflow, Verdict
from apps.mptcp.services.announcements import announce_verdict
from apps.mptcp.services.block_limits import flows_allowed, flows_check, quota_check
from apps.mptcp.services.leases import block_rules_lock
from apps.mptcp.services.verdicts import VerdictRefusedError, enforcers_mark, verdict_start
from apps.mptcp.specs import FLOWS_MAX, TOKENS_MAX
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device

# An older connection with the same ports or token is probably a different one.
RECENT_S: Final = 180


@transaction.atomic
def network_block(
    *,
    flows: Sequence[Ends],
    tokens: Sequence[int],
    duration_s: float,
    reason: str,
    actor: str,
    reporter_id: int | None = None,
) -> tuple[Verdict, bool]:
    """Block a connection on every enforcer, or extend the rule that already does.

    Args:
        reporter_id: the device whose report asks for it; see ``block_limits.py``.

    Returns:
        The rule, and whether it is new.

    Raises:
        InvalidInputError: there is no flow, or one mixes IP versions.
        VerdictRefusedError: no device is an enforcer, too many rules are in force, or the reporter may not.
    """
    if not flows:
        raise InvalidInputError("subflows", "must list at least one subflow")
    flows = [_normalised(f"subflows[{at}]", flow) for at, flow in enumerate(flows)]
    expires_at = timezone.now() + timedelta(seconds=duration_s)
    reporter = Device.objects.filter(pk=reporter_id or 0).first()
    if reporter is not None:
        flows_check(reporter, flows)
    elif reporter_id is not None:
        raise VerdictRefusedError("the reporting device has been deleted")
    block_rules_lock()
    wanted = _identifiers(flows, tokens)
    same = [row.pk for row in _in_force() if wanted & _identifiers(row.flows, row.tokens)]
    rule = _in_force().select_for_update().filter(pk__in=same).first() or Verdict(
        reason=reason.strip()[:500], created_by=actor[:150], expires_at=expires_at, reporter=reporter
    )
    is_new = rule.pk is None
    if is_new and reporter is not None:
        quota_check(reporter)
    rule.expires_at = max(rule.expires_at, expires_at)
    _add(rule, flows, tokens)
    _add_observed(rule, _observed([rule], Connection.objects.all())[0])
    if is_new:
        verdict_start(rule)
    else:
        _save(rule)
    return rule, is_new


def network_blocks_extend(*, changed: Collection[int] | None = None) -> None:
    """Add to the rules in force what sensors have associated since. One query if there is no rule.

    Args:
        changed: IDs of the connections to consider; ``None`` for all.
    """
    rules = list(_in_force()) if changed is None or changed else []
    if not rules:
        return
    connections = Connection.objects.all() if changed is None else Connection.objects.filter(pk__in=changed)
    for stale, observed in zip(rules, _observed(rules, connections), strict=True):
        if not observed:
            continue
        with transaction.atomic():
            # The periodic run makes up for a skipped rule; waiting could deadlock two sites' workers.
            rule = _in_force().select_for_update(skip_locked=True).filter(pk=stale.pk).first()
            if rule is not None and _add_observed(rule, observed):
                _save(rule)


def _in_force() -> QuerySet[Verdict]:
    return Verdict.objects.filter(ended_at=None, expires_at__gt=timezone.now()).exclude(flows=[])


def _normalised(field: str, flow: Ends) -> Ends:
    src, dst = (address_text(*address_halves(address)) for address in (flow[0], flow[2]))
    if (":" in src) != (":" in dst):
        raise InvalidInputError(field, "src and dst must have the same IP version")
    return src, flow[1], dst, flow[3]


def _undirected(flow: Ends) -> frozenset[tuple[str, int]]:
    return frozenset({(flow[0], flow[1]), (flow[2], flow[3])})


def _identifiers(flows: Collection[Ends], tokens: Iterable[int]) -> set[object]:
    """Return values that two descriptions of one connection share. A token is unique only on its host."""
    addresses = {address for flow in flows for address in (flow[0], flow[2])}
    return {*map(_undirected, flows), *((token, address) for token in tokens for address in addresses)}


def _observed(rules: Sequence[Verdict], connections: QuerySet[Connection]) -> list[list[Connection]]:
    """Return, for each rule, the matching connections whose evidence is strong enough to block all subflows."""
    ends = {end for rule in rules for flow in rule.flows for end in _undirected(flow)}
    addresses, ports = zip(*ends, strict=True)
    by_flow = Subflow.objects.filter(a__in=addresses, a_port__in=ports, b__in=addresses, b_port__in=ports)
    by_token = Connection.objects.filter(tokens__overlap=[token for rule in rules for token in rule.tokens])
    candidates = by_flow.order_by().values("connection").union(by_token.order_by().values("pk"))
    recent = (
        connections.filter(
            pk__in=candidates, capture=None, is_blockable=True, last_s__gt=time.time() - RECENT_S
        )
        .exclude(state=ConnectionState.GONE)
        .prefetch_related(Prefetch("subflows", Subflow.objects.defer("points")))
    )
    known: dict[object, list[Connection]] = defaultdict(list)
    for row in recent:
        for identifier in _identifiers(list(map(subflow_ends, row.subflows.all())), row.tokens):
            known[identifier].append(row)
    return [
        list({row for each in _identifiers(rule.flows, rule.tokens) for row in known[each]}) for rule in rules
    ]


def _add(rule: Verdict, flows: Iterable[Ends], tokens: Iterable[int]) -> None:
    distinct = {_undirected(flow): flow for flow in rule.flows}
    for flow in flows:
        distinct.setdefault(_undirected(flow), list(flow))
    rule.flows = list(distinct.values())[:FLOWS_MAX]
    rule.tokens = list(dict.fromkeys([*rule.tokens, *tokens]))[:TOKENS_MAX]


def _add_observed(rule: Verdict, connections: Iterable[Connection]) -> bool:
    """Add the subflows and tokens of connections, and link the rule to one of them; return whether it changed."""
    before = rule.flows, rule.tokens, rule.connection_id
    for row in connections:
        flows = list(map(subflow_ends, row.subflows.all()))
        if rule.reporter_id is not None:  # its own sensor could otherwise add any flow
            flows = _new_and_allowed(rule, flows)
        _add(rule, flows, row.tokens)
        locked = Connection.objects.select_for_update(skip_locked=True).filter(pk=row.pk)
        if rule.connection_id is None and locked.exists() and not row.verdicts.filter(ended_at=None).exists():
            rule.connection = row
    return before != (rule.flows, rule.tokens, rule.connection_id)


def _new_and_allowed(rule: Verdict, flows: Iterable[Ends]) -> list[Ends]:
    listed = set(map(_undirected, rule.flows))
    new = [flow for flow in flows if _undirected(flow) not in listed]
    return flows_allowed(rule.reporter, new) if new and rule.reporter else []


def _save(rule: Verdict) -> None:
    rule.save(update_fields=["flows", "tokens", "connection", "expires_at"])
    enforcers_mark(rule)
    announce_verdict(rule)
