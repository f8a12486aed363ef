"""Relays of a cluster: members that pass on packets between others that do not reach each other."""

from collections.abc import Mapping

from django.db import transaction
from django.utils import timezone

from apps.cluster.engine.repairs import RepairKind, relays
from apps.cluster.engine.values import Pair
from apps.cluster.mapping import relay_rows, relayed, snapshot_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line
from apps.cluster.services.clusters import Actor, clusters_announce
from apps.cluster.services.verification import verification_cancel, verification_start
from apps.cluster.specs import devices_of
from apps.cluster.specs.repair_state import relay_members
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.desired_states import devices_mark


def relays_apply(*, cluster: Cluster, actor: Actor) -> None:
    """Have members relay as far as that helps now; what relays already goes on.

    Args:
        cluster: a row of ``cluster_list``.

    Raises:
        InvalidInputError: it would not help now.
    """
    now = timezone.now()
    snapshot, line = snapshot_of(cluster, now), cluster_line(cluster)
    if snapshot is None or all(one.kind is not RepairKind.RELAY for one in line.repairs):
        why = line.why_no_relay or "no member with an agent reaches two disconnected members"
        raise InvalidInputError("relays", f"would not help now: {why}")
    with transaction.atomic():
        _store(
            cluster, relays(snapshot, relay_members(cluster, now), relayed(cluster)), "cluster.relay", actor
        )
        verification_start(cluster_id=cluster.pk, kind=RepairKind.RELAY)


def relays_undo(*, cluster: Cluster, actor: Actor) -> None:
    """Let packets take their own ways again."""
    _store(cluster, {}, "cluster.unrelay", actor)
    verification_cancel(cluster_id=cluster.pk, kind=RepairKind.RELAY)


def _store(cluster: Cluster, ways: Mapping[Pair, str], action: str, actor: Actor) -> None:
    with transaction.atomic():
        row = Cluster.objects.select_for_update().get(pk=cluster.pk)
        before, row.relays = row.relays, relay_rows(ways)
        if row.relays != before:
            row.save(update_fields=["relays"])
            devices_mark(devices_of(cluster))
            audit_record(
                actor=actor,
                action=action,
                subject=row.name,
                before={"relays": before},
                after={"relays": row.relays},
            )
            clusters_announce()
