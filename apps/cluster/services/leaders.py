"""Moving a cluster's leader: only where the engine says that it helps, by whoever reaches the leader."""

from django.db import transaction
from django.utils import timezone

from apps.cluster.agent.drivers.adapters import ADAPTERS, leader_move, tls_of
from apps.cluster.engine.repairs import RepairKind
from apps.cluster.mapping import FRESH_FOR, access_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line
from apps.cluster.services.clusters import Actor
from apps.cluster.services.verification import verification_cancel, verification_start
from apps.cluster.specs import devices_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.desired_states import devices_mark


def leader_ask(*, cluster: Cluster, heir: str, actor: Actor) -> None:
    """Have another member lead: by the agent beside the leader, or from here where there is none.

    Args:
        cluster: a row of ``cluster_list``.

    Raises:
        InvalidInputError: that would not help now, or the leader refused.
    """
    offered = [repair.leader for repair in cluster_line(cluster).repairs if repair.leader]
    if heir not in offered:
        who = f"only a transfer to {offered[0]} would help now" if offered else "no transfer would help now"
        raise InvalidInputError("leader", who)
    members = {member.name: member for member in cluster.members.all()}
    url = members[heir if ADAPTERS[cluster.kind].moves_at_successor else cluster.leader].url
    reports = {report.url: report.at for report in cluster.reports.all()}
    has_agent = url in reports and timezone.now() - reports[url] < FRESH_FOR
    with transaction.atomic():
        audit_record(
            actor=actor, action="cluster.leader_move", subject=cluster.name,
            before={"leader": cluster.leader}, after={"leader": heir},
        )  # fmt: skip
        verification_start(cluster_id=cluster.pk, kind=RepairKind.MOVE_LEADER)
        if has_agent:
            Cluster.objects.filter(pk=cluster.pk).update(heir=heir, heir_at=timezone.now())
            devices_mark(devices_of(cluster))
    if not has_agent:
        access = access_of(cluster)
        if why := leader_move(
            cluster.kind, url, access, tls_of(cluster.kind, access), members[heir].member_id
        ):
            verification_cancel(cluster_id=cluster.pk, kind=RepairKind.MOVE_LEADER)
            raise InvalidInputError("leader", f"was not fully transferred to {heir}: {why}")
