"""Requests to deploy or undeploy a chain: stored with a configuration, and carried out by jobs after its commit.

Deployments run one at a time, because each plan must account for the cores that the previous one took.
"""

import uuid
from typing import Any, Final

from django.contrib.auth.models import User
from django.db import transaction
from django.db.models import Exists, OuterRef, QuerySet, Subquery

from apps.chains.formats.definition import Definition
from apps.chains.mapping import definition_of
from apps.chains.models import OPEN_STATUSES, Chain, Deployment, DeploymentRequest
from apps.chains.selectors import can_run
from apps.chains.selectors.attachments import classifier_for, server_statuses, servers_reached
from apps.chains.selectors.devices import devices_with_role
from apps.chains.selectors.nf_reports import params_check, servers_lacking
from apps.chains.selectors.readiness import DEPLOY as DEPLOY
from apps.chains.selectors.readiness import missing_preparation
from apps.chains.services.analysis import types_of
from apps.chains.services.apply_job import plan_apply
from apps.chains.services.chains import Actor
from apps.chains.services.deployments import CHANGING
from apps.chains.services.holds import hold_reasons
from apps.chains.services.plans import plan_make
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.inventory.held import held_devices
from nfvportal.portal.inventory.models import DeviceStatus
from nfvportal.portal.inventory.standby import active_machine
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import JobHandle
from nfvportal.portal.jobs.services import job_start

REMOVE: Final = "chains.remove"
REASON: Final = "configuration"


def chains_with_state() -> QuerySet[Chain]:
    """Return chains with the annotations that ``deployment_state`` reads."""
    deployments = Deployment.objects.filter(chain=OuterRef("pk"), status__in=OPEN_STATUSES)
    requests = DeploymentRequest.objects.filter(chain=OuterRef("pk"), chain_version=OuterRef("version"))
    chains: QuerySet[Chain] = Chain.objects.annotate(  # type: ignore[no-redef]  # declared on the model
        has_deployment=Exists(deployments),
        is_current=Exists(deployments.filter(is_active=True, plan__chain_version=OuterRef("version"))),
        requested=Subquery(requests.values("is_deployed")),
    )
    return chains


def deployment_state(chain: Chain) -> bool | None:
    """Return whether the latest version of a row of ``chains_with_state`` is deployed; a request counts as done.

    ``None`` means neither: an earlier version is live, or a change is in progress.
    """
    if chain.requested is not None:
        return chain.requested
    return None if chain.has_deployment and not chain.is_current else chain.is_current


def deployment_request(*, chain: Chain, is_deployed: bool, actor: Actor) -> None:
    """Request that the latest version of a chain is deployed, or that the chain is undeployed.

    Raises:
        InvalidInputError: an NF cannot run or lacks a setting, or the attachment point is not clear.
    """
    with transaction.atomic():
        before = deployment_state(chains_with_state().get(pk=chain.pk))
        if before == is_deployed:
            return
        if is_deployed:
            runnable_check(chain)
        DeploymentRequest.objects.filter(chain=chain).delete()
        DeploymentRequest.objects.create(
            chain=chain,
            chain_version=chain.version,
            is_deployed=is_deployed,
            created_by=actor if isinstance(actor, User) else None,
        )
        audit_record(
            actor=actor,
            action="chains.deployment_request",
            subject=chain.name,
            before={"deployed": before},
            after={"deployed": is_deployed, "version": chain.version},
        )
        transaction.on_commit(requests_advance, robust=True)


def requests_advance(*, finished_job: str | None = None) -> None:
    """Start the jobs that are due, and drop the requests that are done or outdated. One query if there are none.

    A request gets one job. If that fails, the chain differs from its configuration again.

    Args:
        finished_job: the ID of a job that is about to end.
    """
    with transaction.atomic():
        locked = DeploymentRequest.objects.select_for_update(of=("self",))
        requests = list(locked.select_related("chain", "created_by").order_by("is_deployed", "pk"))
        if not requests:
            return
        jobs = Job.objects.filter(kind__in=(DEPLOY, REMOVE), finished_at=None)
        if finished_job is not None:
            jobs = jobs.exclude(pk=finished_job)
        running = set(jobs.values_list("pk", flat=True))
        for request in requests:
            if request.job_id in running:
                continue
            if request.job_id or request.chain_version != request.chain.version:
                request.delete()
            elif not running and (job := _start(request)):
                running.add(job.pk)


def deploy_run(job: JobHandle) -> dict[str, Any]:
    """Plan ``params["version"]`` of ``params["chain"]`` and apply the plan: the job ``chains.deploy``."""
    chain = Chain.objects.filter(name=str(job.params["chain"])).first()
    if chain is None:
        raise InvalidInputError("chain", "no longer exists")
    reason = str(job.params.get("reason", REASON))
    job.progress(0.05, "planning")
    plan = plan_make(chain=chain, actor=job.user, reason=reason, job_id=uuid.UUID(job.id))
    if plan.chain_version != job.params["version"]:
        raise InvalidInputError("chain", "was edited after its deployment was requested")
    result = plan_apply(job, plan.pk, reason)
    requests_advance(finished_job=job.id)
    return result


def _start(request: DeploymentRequest) -> Job | None:
    """Start the job of a request, unless it must wait or nothing is left to do."""
    chain = request.chain
    deployments = chain.deployments.filter(status__in=OPEN_STATUSES)
    if deployments.filter(status__in=CHANGING).exists() or hold_reasons():
        return None
    is_live = deployments.filter(is_active=True, plan__chain_version=chain.version).exists()
    if is_live if request.is_deployed else not deployments.exists():
        request.delete()
        return None
    if request.is_deployed and (not are_devices_connected(chain) or awaits_types(chain)):
        return None
    if request.is_deployed and missing_preparation(definition_of(chain)):
        return None
    job = job_start(
        kind=DEPLOY if request.is_deployed else REMOVE,
        params={"chain": chain.name, "version": chain.version},
        user=request.created_by,
    )
    request.job_id = job.pk
    request.save(update_fields=["job_id"])
    return job


def are_devices_connected(chain: Chain) -> bool:
    """Whether a chain's classifier and one of its servers are online, and all have a current agent."""
    try:
        classifier = classifier_for(definition_of(chain))
    except InvalidInputError:
        return False
    statuses = server_statuses(classifier)
    if held_devices([classifier.pk, *(each.pk for each in statuses)]):
        return False
    servers = set(statuses.values())
    classifier = active_machine(classifier, CLASSIFIER_ROLE)
    return DeviceStatus.ONLINE in {classifier.status} & servers and DeviceStatus.UNKNOWN not in servers


def awaits_types(chain: Chain) -> bool:
    """Whether no server is known to run one of a chain's NFs, and a new server has yet to list its NF types."""
    definition = definition_of(chain)
    try:
        servers = servers_reached(classifier_for(definition))
    except InvalidInputError:
        return False
    new = servers.filter(status=DeviceStatus.ONLINE, chain_report__types__isnull=True).exclude(
        agent_version=""
    )
    if not new.exists():
        return False
    names, lacking = {each.name for each in servers}, servers_lacking()
    return any(names.issubset(lacking.get(nf["type"], ())) for nf in definition["nfs"])


def runnable_check(chain: Chain) -> None:
    """Raise ``InvalidInputError`` if the latest version of a chain cannot be deployed with any plan."""
    definition = definition_of(chain)
    functions_check(definition)
    if definition["attachment"] or devices_with_role(CLASSIFIER_ROLE).exists():
        classifier_for(definition)


def functions_check(definition: Definition) -> None:
    """Raise ``InvalidInputError`` if an NF cannot run, or lacks a setting."""
    implementations = {row.slug: row.implementation for row in types_of(definition)}
    for index, nf in enumerate(definition["nfs"]):
        if not can_run(implementation := implementations.get(nf["type"], "")):
            raise InvalidInputError(
                f"nfs[{index}].type", f"{nf['type']} is a model only: it can be planned but not deployed"
            )
        params_check(f"nfs[{index}]", implementation, nf["params"])
