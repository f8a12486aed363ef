"""The entries of deployments, rollbacks and removals in the list of changes."""

import uuid

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import Deployment, DeploymentRequest, ManagedChain
from apps.chains.selectors.preview import live_state, recorded_changes
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data
from nfvportal.portal.inventory.models import Device


def deployment_record(row: Deployment) -> None:
    """Record that a deployment went live, unless the portal only moved or scaled the live version by itself."""
    live = row.previous.plan if row.previous else None
    if live and live.chain_version == row.plan.chain_version and not row.created_by:
        return
    action = "rollback" if live and row.plan_id < live.pk else "deploy"
    _record(row, row.created_by, row.job_id, action, *recorded_changes(live, row.plan))


def removal_record(row: Deployment, actor: object, job_id: uuid.UUID) -> None:
    """Record that a chain was undeployed."""
    _record(row, actor, job_id, "undeploy", live_state(row.plan), {})


def _record(
    row: Deployment, actor: object, job_id: uuid.UUID | None, action: str, before: Data, after: Data
) -> None:
    """What an edit requested, or the owner of a managed chain, already has the record of that edit."""
    requests = DeploymentRequest.objects.filter(chain=row.chain_id, job_id__isnull=False)
    if requests.filter(job_id=job_id).exists() or ManagedChain.objects.filter(chain=row.chain_id).exists():
        return
    sites = Device.objects.filter(pk=row.device_ids[CLASSIFIER]).values_list("site", flat=True)
    record = ChangeRecord(
        section="chains.chains",
        object_id=str(row.chain_id),
        key=[row.chain.name],
        action=action,
        before=before,
        after=after,
        site_ids=list(sites),
    )
    with journal(actor) as recorder:
        recorder.records.append(record)
        recorder.device_ids.update(row.device_ids.values())
