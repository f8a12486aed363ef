"""Managed chains: an owner states what it wants, and jobs bring the devices there.

``ManagedChain.plan`` is the goal. A chain has one job at a time, which applies one plan or undeploys the chain, and
starts the next job if the goal has changed meanwhile. ``managed_reconcile`` covers jobs that ended otherwise.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import Q
from django.utils import timezone

from apps.chains.engine.hybrid import Infeasible
from apps.chains.engine.nfs.directions import BOTH_DIRECTIONS
from apps.chains.formats.definition import Definition
from apps.chains.mapping import definition_of
from apps.chains.models import OPEN_STATUSES, Chain, ChainRevision, ManagedChain
from apps.chains.selectors.attachments import classifier_for
from apps.chains.selectors.cut_off import has_drop_rules
from apps.chains.selectors.reservations import unsettled_chains
from apps.chains.services.apply_job import apply_run, remove_run
from apps.chains.services.calibration import active_deployment
from apps.chains.services.chains import Actor, chain_create, chain_delete, chain_update, definition_completed
from apps.chains.services.deployment_requests import are_devices_connected
from apps.chains.services.deployments import ChainBusyError, change_check, devices_follow, plan_check
from apps.chains.services.places import Place
from apps.chains.services.plans import plan_save
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.interfaces.contract import StateConflictError
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

JOB: Final = "chains.converge"
_LOCK: Final = 0x6368  # "ch", apart from other advisory locks


def managed_ensure(
    *, definition: Definition, owner: str, actor: Actor, skips_site_chain: bool = False
) -> None:
    """Create or change a chain and reserve a plan for it. It is deployed after the commit.

    Raises:
        StateConflictError: it does not fit, or the name is taken by a chain of someone else.
        InvalidInputError: the attachment point does not exist, or the plan cannot be applied.
    """
    name, note = definition["name"], f"requested by {owner}"
    with _locked(chain__name=name, owner=owner) as row:
        if row is None and Chain.objects.filter(name=name).exists():
            raise StateConflictError(f"chain {name} already exists and is not managed by {owner}")
        Chain.objects.filter(name=name).exclude(implied_params=[]).update(implied_params=[])
        if row and row.skips_site_chain != skips_site_chain:
            _skipping_set(row, skips_site_chain)
        if row and row.plan_id and not row.error and _is_same(row.chain, definition):
            return
        if row and row.error and _revert(row, definition, actor):
            return
        place = Place(definition, classifier_for(definition), skips_site_chain=skips_site_chain)
        answer = place.plan(place.rate_bps)
        if isinstance(answer, Infeasible):
            raise StateConflictError(f"{name} does not fit at {definition['attachment']}: {answer.witness}")
        definition = {**definition, "instances": answer.chain.instances}
        if row is None:
            chain = chain_create(definition=definition, actor=actor, note=note)
        else:
            chain = chain_update(name=name, definition=definition, actor=actor, note=note, owner=owner)
        plan = plan_save(chain=chain, answer=answer, reason=note, actor=actor)
        plan_check(plan)
        goal = {"owner": owner, "plan": plan, "error": "", "skips_site_chain": skips_site_chain}
        _advance(ManagedChain.objects.update_or_create(chain=chain, defaults=goal)[0])


def _skipping_set(row: ManagedChain, skips_site_chain: bool) -> None:
    """Change whether a chain skips the site's chain. That needs no plan, only a new spec for the classifier."""
    row.skips_site_chain = skips_site_chain
    row.save(update_fields=["skips_site_chain"])
    devices_follow(row.chain)


def _is_same(stored: Chain | ChainRevision, definition: Definition) -> bool:
    """Compare all but the settings that the portal chooses."""
    chosen = {"instances": definition["instances"], "fails_over": definition["fails_over"]}
    return {**definition_of(stored), **chosen} == definition


def _revert(row: ManagedChain, definition: Definition, actor: Actor) -> bool:
    """Return to the live version if that is the one wanted. This must work while its devices are failing."""
    live = active_deployment(row.chain.name)
    if live is None:
        return False
    revision = row.chain.revisions.get(version=live.plan.chain_version)
    if not _is_same(revision, definition):
        return False
    note = f"version {revision.version} restored"
    chain_update(
        name=row.chain.name, definition=definition_of(revision), actor=actor, note=note, owner=row.owner
    )
    row.plan, row.error = live.plan, ""
    row.save(update_fields=["plan", "error"])
    return True


def managed_release(*, name: str, owner: str) -> None:
    """Undeploy and delete a chain, if the owner has one of this name."""
    with _locked(chain__name=name, owner=owner) as row:
        if row is not None:
            row.plan, row.error = None, ""
            row.save(update_fields=["plan", "error"])
            _advance(row)


def managed_reconcile() -> None:
    """Advance the chains that waited for a hold, lost their job, or were undeployed by hand."""

    def advance(stale: ManagedChain) -> None:
        with _locked(pk=stale.pk) as row:
            if row is not None:
                _advance(row)

    due = Q(pk__in=unsettled_chains().filter(error="").values("pk")) | Q(job_id__isnull=False)
    for_each(ManagedChain.objects.filter(due), advance, task="chains.reconcile")
    outdated = ManagedChain.objects.filter(plan__isnull=False, error="").exclude(chain__implied_params=[])
    for_each(outdated, _defaults_renew, task="chains.reconcile")


def _defaults_renew(stale: ManagedChain) -> None:
    """Give a chain today's defaults for what its owner left out, as the owner's next request would."""
    with _locked(pk=stale.pk, plan__isnull=False) as row:
        if row is None or not are_devices_connected(row.chain):
            return
        definition = definition_of(row.chain)
        for nf in definition["nfs"]:
            implied = {name for owner, name in row.chain.implied_params if owner == nf["name"]}
            if has_drop_rules(nf["params"]):  # they might drop the replies
                implied.discard(BOTH_DIRECTIONS)
            nf["params"] = {name: value for name, value in nf["params"].items() if name not in implied}
            if "is_mptcp_aware" in implied:
                del nf["is_mptcp_aware"]
        renewed = definition_completed(definition)
        managed_ensure(definition=renewed, owner=row.owner, actor=None, skips_site_chain=row.skips_site_chain)


def converge_run(job: JobHandle) -> dict[str, Any]:
    """Apply ``params["plan"]``, or undeploy ``params["chain"]`` if that is null: the job ``chains.converge``."""
    if not ManagedChain.objects.filter(job_id=job.id).exists():
        return {}  # an earlier attempt did all the work
    try:
        result = apply_run(job) if job.params["plan"] else remove_run(job)
    except InvalidInputError as error:
        _job_done(job, str(error))
        raise
    _job_done(job, "")
    return result


@contextmanager
def _locked(**lookup: object) -> Iterator[ManagedChain | None]:
    """Yield a managed chain under one lock for all of them, because attachment points may share servers."""
    with transaction.atomic():
        with connection.cursor() as cursor:
            cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])
        yield ManagedChain.objects.select_related("chain").filter(**lookup).first()


def _job_done(job: JobHandle, error: str) -> None:
    with _locked(job_id=job.id) as row:
        if row is not None:
            _outcome_record(row, job.params["plan"], error)
            _advance(row)


def _outcome_record(row: ManagedChain, plan_id: int | None, error: str) -> None:
    """Detach the job. Its error counts only if it applied the current plan: a removal is always retried."""
    row.job_id, row.error = None, error if plan_id and plan_id == row.plan_id else ""
    row.save(update_fields=["job_id", "error"])


def _advance(row: ManagedChain) -> None:
    """Take the next step towards the goal, unless one is in progress."""
    chain = row.chain
    if row.job_id:
        job = Job.objects.filter(pk=row.job_id).first()
        if job is None or job.state == JobState.SUCCEEDED:
            _outcome_record(row, None, "")
        elif job.is_finished:
            _outcome_record(row, job.params["plan"], job.error or "its job was cancelled")
        else:
            return
    if row.plan_id is None and not chain.deployments.filter(status__in=OPEN_STATUSES).exists():
        chain_delete(name=chain.name, actor=None, owner=row.owner)
        data = {"chain": chain.name, "owner": row.owner}
        event_publish(
            type="chains.released",
            at_s=timezone.now().timestamp(),
            severity="info",
            subject=chain.name,
            data=data,
        )
    elif not row.error and unsettled_chains().filter(pk=row.pk).exists():
        try:
            change_check(chain)
        except ChainBusyError:
            return
        params = {"chain": chain.name, "plan": row.plan_id, "reason": f"requested by {row.owner}"}
        row.job_id = job_start(kind=JOB, params=params, user=None, is_audited=False).pk
        row.save(update_fields=["job_id"])
