"""Repairs that the portal carries out by itself, as far as an operator allowed it for the cluster."""

import logging
from datetime import timedelta
from typing import Final

from django.contrib.auth.models import AnonymousUser
from django.db import transaction
from django.utils import timezone

from apps.cluster.engine.repair_results import Outcome
from apps.cluster.engine.repairs import CARRIED_OUT, Repair, RepairKind
from apps.cluster.engine.values import PathState
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.clusters import Actor, clusters_announce
from apps.cluster.services.leaders import leader_ask
from apps.cluster.services.protections import protection_apply
from apps.cluster.services.relays import relays_apply
from apps.cluster.services.verification import verification_advance
from apps.cluster.specs import devices_of
from apps.cluster.specs.prepared_relays import covers
from apps.cluster.specs.repair_state import attempt_of
from nfvportal.common.checks import choice_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.desired_states import devices_mark

HELPS_WITHIN: Final = timedelta(seconds=15)
RETRY_AFTER_S: Final = 60.0
# Where agents have a detour, the portal leaves a failure to them for this long.
AGENTS_FIRST_FOR: Final = timedelta(seconds=10)
logger = logging.getLogger(__name__)


@recorded("cluster")
def repair_allow(*, cluster: Cluster, repair: str, is_allowed: bool, actor: Actor) -> None:
    """Let the portal carry out a kind of repair by itself from now on, or no longer.

    Raises:
        InvalidInputError: only people can do this one.
    """
    choice_of("repair", repair, CARRIED_OUT)
    row = Cluster.objects.select_for_update().get(pk=cluster.pk)
    before = row.automatic
    row.automatic = sorted({*before, repair} if is_allowed else {*before} - {repair})
    if row.automatic != before:
        row.save(update_fields=["automatic"])
        devices_mark(devices_of(row))
        audit_record(
            actor=actor, action="cluster.allow", subject=row.name,
            before={"automatic": before}, after={"automatic": row.automatic},
        )  # fmt: skip
        clusters_announce()


@recorded("cluster")
def relays_prepare(*, cluster: Cluster, is_prepared: bool, actor: Actor) -> None:
    """Choose whether the agents or the portal run the automatic relay."""
    if Cluster.objects.filter(pk=cluster.pk, prepares_relays=not is_prepared).update(
        prepares_relays=is_prepared
    ):
        devices_mark(devices_of(cluster))
        audit_record(
            actor=actor, action="cluster.allow", subject=cluster.name,
            before={"prepares_relays": not is_prepared}, after={"prepares_relays": is_prepared},
        )  # fmt: skip
        clusters_announce()


def cluster_repair(*, cluster_id: int) -> None:
    """Carry out the least disruptive repair that helps now and is allowed; the audit names no actor then.

    One at a time: each has ``HELPS_WITHIN`` to show that it helps. Once it has, the next trouble is repaired at once.
    A kind that has failed leaves the next ``RETRY_AFTER_S`` to the others.
    """
    verification_advance(cluster_id=cluster_id)
    with transaction.atomic():
        now = timezone.now()
        for cluster in cluster_list().select_for_update().filter(pk=cluster_id).exclude(automatic=[]):
            repaired_at = cluster.repaired_at
            line = cluster_line(cluster, repaired_at.timestamp() if repaired_at else 0.0)
            if not any(finding.is_urgent for finding in line.findings):
                repaired_at = None
            elif now - (cluster.failing_since or now) < AGENTS_FIRST_FOR and covers(
                cluster, [pair for pair, state in line.paths.items() if state is PathState.DOWN], now
            ):
                return
            elif repaired_at is None or now - repaired_at > HELPS_WITHIN:
                offered = (one for one in line.repairs if _is_due(cluster, one.kind, now.timestamp()))
                if any(_carried_out(cluster, repair) for repair in offered):
                    repaired_at = now
            if repaired_at != cluster.repaired_at:
                Cluster.objects.filter(pk=cluster_id).update(repaired_at=repaired_at)


def _is_due(cluster: Cluster, kind: RepairKind, now_s: float) -> bool:
    attempt = attempt_of(cluster)
    if kind not in cluster.automatic or (attempt and attempt.outcome is Outcome.VERIFYING):
        return False
    return attempt is None or now_s - attempt.failed_at_s.get(kind, 0.0) > RETRY_AFTER_S


def _carried_out(cluster: Cluster, repair: Repair) -> bool:
    try:
        with transaction.atomic():  # what is refused leaves no entry in the audit
            repair_carry_out(cluster=cluster, repair=repair, actor=AnonymousUser())
    except InvalidInputError as error:
        logger.warning("%s: the automatic repair %s failed: %s", cluster.name, repair.kind.action, error)
        return False
    return True


def repair_carry_out(*, cluster: Cluster, repair: Repair, actor: Actor) -> None:
    """Carry out a repair of a kind in ``CARRIED_OUT``.

    Raises:
        InvalidInputError: it would not help any more.
    """
    if repair.kind is RepairKind.MOVE_LEADER:
        leader_ask(cluster=cluster, heir=repair.leader, actor=actor)
    elif repair.kind is RepairKind.RELAY:
        relays_apply(cluster=cluster, actor=actor)
    else:
        protection_apply(cluster=cluster, actor=actor)
