"""Deployments: make before break, in steps that any worker may repeat.

    pending -> applying: servers and classifier hold the new epoch beside the old one (``is_installed``)
    applying, active:    the classifier sends packets by the new epoch (``is_active``)
    live:                the classifier said that nothing of the old epoch is under way; the old one is taken away
    failed:              a device refused or was silent; the old epoch carries on

Each step commits rows and desired states together. What a device says comes as applied revisions and events, which
``services/apply_job.py`` waits for.
"""

import uuid
from typing import Any

from django.db import transaction
from django.utils import timezone

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.shim import EPOCH_MAX
from apps.chains.mapping import as_declared, planned_chain, planned_table, rule_of
from apps.chains.models import OPEN_STATUSES, Chain, Deployment, DeploymentStatus, HopLatest, NfType, Plan
from apps.chains.selectors import can_run, ports_shared_of
from apps.chains.selectors.appliances import instances_for
from apps.chains.selectors.attachments import classifier_of_plan, servers_reached
from apps.chains.selectors.hidden_sources import hidden_sources_check
from apps.chains.selectors.nf_reports import params_check
from apps.chains.selectors.rule_sets import awaited_rule_sets
from apps.chains.selectors.stacking import translations_check
from apps.chains.services.alarms import alarms_end, writes_end
from apps.chains.services.announcements import announce_deployment
from apps.chains.services.chains import Actor, name_of
from apps.chains.services.deployment_records import deployment_record
from apps.chains.services.holds import hold_reasons
from apps.chains.specs import CLASSIFIER_ROLE, FABRIC, SERVER_ROLE, SWITCH_ROLE, is_combined, servers_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.manifest import EventSeverity
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.answers import AnswerWord
from nfvportal.portal.inventory.desired_states import devices_mark, roles_mark
from nfvportal.portal.inventory.held import held_check
from nfvportal.portal.inventory.models import DeviceStatus, Interface
from nfvportal.portal.inventory.standby import active_answers, active_machine
from nfvportal.portal.jobs.each import for_each
from nfvportal.portal.jobs.models import Job

CHANGING = (DeploymentStatus.PENDING, DeploymentStatus.APPLYING)
_PROGRESS = (False, None, True)


class ChainBusyError(Exception):
    """Another change of the same chain is under way, or changes are on hold."""


def plan_check(plan: Plan) -> dict[str, int]:
    """Return the devices of a plan that can be applied now: name in the plan -> id, the classifier's too.

    Raises:
        InvalidInputError: why it cannot: infeasible, a type that cannot run, settings that are missing, a device that
            is not there.
    """
    if not plan.is_feasible:
        raise InvalidInputError("plan", f"is infeasible: {plan.content.get('message', '')}")
    chain = planned_chain(plan)
    types = {row.slug: row for row in NfType.objects.filter(slug__in=[nf.type for nf in chain.nfs])}
    for index, nf in enumerate(chain.nfs):
        if not can_run(implementation := types[nf.type].implementation if nf.type in types else ""):
            raise InvalidInputError(
                f"nfs[{index}].type", f"{nf.type} is a model only: it can be planned but not deployed"
            )
        params_check(f"nfs[{index}]", implementation, dict(nf.params))
        if as_declared(nf, types[nf.type]) != nf:
            limit = (
                f"the action profile of {nf.type} has changed since this plan was made; plan the chain again"
            )
            raise InvalidInputError(f"nfs[{index}].type", limit)
    if empty := awaited_rule_sets([nf.params for nf in chain.nfs]):
        raise InvalidInputError("plan", f"needs the rule set {empty[0]}, which has no rules yet")
    if shared := ports_shared_of(plan):
        raise InvalidInputError("plan", shared[0])
    devices = _devices_of(plan)
    if not (rule := rule_of(plan.chain, plan)).parts:
        known = ", ".join(rule.site_networks) or "it has none"
        raise InvalidInputError("match.networks", f"must match a network of the attachment point ({known})")
    translations_check(plan)
    hidden_sources_check(plan, classifier_of_plan(plan))
    instances_for(plan, devices)
    return devices


def _devices_of(plan: Plan) -> dict[str, int]:
    classifier, names = classifier_of_plan(plan), servers_of(planned_table(plan))
    servers = servers_reached(classifier).filter(name__in=names).order_by("name")
    devices = {CLASSIFIER: classifier, **{device.name: device for device in servers}}
    if missing := sorted(names - devices.keys()):
        limit = f"needs {missing[0]}, which is not a device with the role {SERVER_ROLE} that {classifier.name} reaches"
        raise InvalidInputError("plan", limit)
    held_check(device.pk for device in devices.values())
    ends = Interface.objects.filter(device__in=devices.values(), name=FABRIC).exclude(mac="")
    known = set(ends.values_list("device_id", flat=True))
    for device in devices.values():
        if active_machine(device, CLASSIFIER_ROLE).status == DeviceStatus.OFFLINE:
            raise InvalidInputError("plan", f"needs {device.name}, whose agent is offline")
        if device.pk not in known and not is_combined(device):
            raise InvalidInputError("plan", f"{device.name} needs an interface {FABRIC} with a MAC address")
    return {name: device.pk for name, device in devices.items()}


def devices_follow(chain: Chain) -> None:
    """Let every device that holds a part of a chain, or did, be computed anew; call it in the same transaction."""
    devices_mark(
        {pk for ids in chain.deployments.values_list("device_ids", flat=True) for pk in ids.values()}
    )
    roles_mark(SWITCH_ROLE)


def change_check(chain: Chain) -> None:
    """Reject a change while another one is under way, or while changes are on hold.

    Raises:
        ChainBusyError: it is.
    """
    if chain.deployments.filter(status__in=CHANGING).exists():
        raise ChainBusyError(f"another change of {chain.name} is in progress; wait for it or cancel its job")
    # A removal that has begun must be able to finish after its worker was restarted.
    removing = chain.deployments.filter(status=DeploymentStatus.LIVE, is_active=False)
    if (reasons := hold_reasons()) and not removing.exists():
        raise ChainBusyError(
            f"chain changes are on hold: {'; '.join(reasons)}. To override, undo the hold under Automation, Action log"
        )


def deployment_begin(*, plan_id: int, job_id: uuid.UUID, actor: Actor, reason: str = "") -> Deployment:
    """Return the deployment of a job: give it the chain's next epoch, and put it beside what is there.

    Raises:
        InvalidInputError: the plan cannot be applied.
        ChainBusyError: another change of the chain is under way.
    """
    plan = Plan.objects.select_related("chain").get(pk=plan_id)
    if known := plan.chain.deployments.filter(job_id=job_id).select_related("chain", "plan").first():
        return known
    device_ids = plan_check(plan)
    with transaction.atomic():
        chain = Chain.objects.select_for_update().get(pk=plan.chain_id)
        change_check(chain)
        chain.epoch = chain.epoch % EPOCH_MAX + 1
        # The header on the wire has room for so many epochs: after that, the oldest one's record makes way.
        chain.deployments.filter(epoch=chain.epoch).exclude(status__in=OPEN_STATUSES).delete()
        row = Deployment.objects.create(
            chain=chain,
            plan=plan,
            previous=chain.deployments.filter(is_active=True).first(),
            epoch=chain.epoch,
            status=DeploymentStatus.APPLYING,
            is_installed=True,
            device_ids=device_ids,
            appliances=instances_for(plan, device_ids),
            reason=reason[:300],
            job_id=job_id,
            created_by=name_of(actor),
        )
        row.refresh_from_db(fields=["created_at"])
        # The number of a row never comes back: devices still tell the counters of chains that are gone.
        chain.path = chain.path or row.pk
        chain.save(update_fields=["path", "epoch"])
        audit_record(
            actor=actor, action="chains.deployment_apply", subject=chain.name, before=None,
            after={"plan": plan.pk, "epoch": row.epoch},
        )  # fmt: skip
        devices_follow(chain)
        announce_deployment(row)
    return row


def deployment_activate(row: Deployment) -> None:
    """Let the classifier send packets by this epoch; it holds them until the old epoch is empty."""
    with transaction.atomic():
        Chain.objects.select_for_update().get(pk=row.chain_id)
        row.refresh_from_db()
        if row.is_active or row.status != DeploymentStatus.APPLYING:
            return
        Deployment.objects.filter(chain=row.chain_id, is_active=True).update(is_active=False)
        row.is_active = True
        row.save(update_fields=["is_active"])
        writes_end(row)
        devices_follow(row.chain)
        announce_deployment(row)


def deployment_finish(row: Deployment, told: dict[str, Any]) -> None:
    """Note that packets take this epoch, and take the one before away."""
    now = timezone.now()
    with transaction.atomic():
        chain = Chain.objects.select_for_update().get(pk=row.chain_id)
        row.refresh_from_db()
        if row.status != DeploymentStatus.APPLYING:
            return
        row.status, row.live_at, row.told = DeploymentStatus.LIVE, now, told
        row.save(update_fields=["status", "live_at", "told"])
        older = chain.deployments.filter(is_installed=True).exclude(pk=row.pk)
        older.filter(status=DeploymentStatus.LIVE).update(status=DeploymentStatus.SUPERSEDED, ended_at=now)
        older.update(is_installed=False, is_active=False)
        HopLatest.objects.filter(chain=chain).exclude(epoch=row.epoch).delete()
        devices_follow(chain)
        alarms_end(row)
        deployment_record(row)
        _log(row, "chains.deployment_live", "info", told)
        announce_deployment(row)


def deployment_fail(row: Deployment, error: str) -> None:
    """Give up: the epoch before carries on."""
    with transaction.atomic():
        Chain.objects.select_for_update().get(pk=row.chain_id)
        row.refresh_from_db()
        if row.status not in CHANGING:
            return
        row.status, row.error, row.ended_at = DeploymentStatus.FAILED, error[:2000], timezone.now()
        row.is_installed = row.is_active = False
        row.save(update_fields=["status", "error", "ended_at", "is_installed", "is_active"])
        if row.previous_id is not None:
            Deployment.objects.filter(pk=row.previous_id, status=DeploymentStatus.LIVE).update(
                is_active=True, is_installed=True
            )
        devices_follow(row.chain)
        _log(row, "chains.deployment_failed", "alarm", {"error": row.error})
        announce_deployment(row)


def removal_begin(*, chain: Chain, actor: Actor) -> Deployment | None:
    """Stop sending packets through a chain; its functions stay until what is under way came out.

    Raises:
        ChainBusyError: another change of the chain is under way.
    """
    with transaction.atomic():
        chain = Chain.objects.select_for_update().get(pk=chain.pk)
        change_check(chain)
        row = chain.deployments.select_related("chain", "plan").filter(status=DeploymentStatus.LIVE).first()
        if row is None or not row.is_active:
            return row
        held_check(row.device_ids.values())
        row.is_active = False
        row.save(update_fields=["is_active"])
        audit_record(
            actor=actor, action="chains.deployment_remove", subject=chain.name, before={"epoch": row.epoch},
            after=None,
        )  # fmt: skip
        devices_follow(chain)
        announce_deployment(row)
    return row


def removal_finish(row: Deployment) -> None:
    """Take a chain's functions away."""
    with transaction.atomic():
        Chain.objects.select_for_update().get(pk=row.chain_id)
        row.refresh_from_db()
        if row.status != DeploymentStatus.LIVE:
            return
        row.status, row.ended_at, row.is_installed = DeploymentStatus.REMOVED, timezone.now(), False
        row.save(update_fields=["status", "ended_at", "is_installed"])
        HopLatest.objects.filter(chain=row.chain_id).delete()
        devices_follow(row.chain)
        alarms_end(row)
        _log(row, "chains.deployment_removed", "info", {})
        announce_deployment(row)


def devices_note(row: Deployment) -> bool:
    """Write what the devices of a deployment say of what they shall hold; return whether all of them are there.

    Raises:
        InvalidInputError: a device refuses, or cannot be told; names it and why.
    """
    servers = [pk for name, pk in row.device_ids.items() if name != CLASSIFIER]
    answers = active_answers([row.device_ids[CLASSIFIER]], CLASSIFIER_ROLE)
    answers += active_answers(servers, SERVER_ROLE)
    said: dict[str, dict[str, Any]] = {}
    for answer in answers:
        is_no = answer.word in (AnswerWord.REFUSED, AnswerWord.INCOMPLETE)
        ok = False if is_no else True if answer.is_applied else None
        # A device with both roles has one entry: that of the role that is furthest from done.
        if answer.device not in said or _PROGRESS.index(ok) < _PROGRESS.index(said[answer.device]["ok"]):
            said[answer.device] = {
                "role": answer.role, "revision": answer.revision, "ok": ok, "error": answer.reason,
            }  # fmt: skip
    if said != row.devices:
        row.devices = said
        with transaction.atomic():
            Deployment.objects.filter(pk=row.pk).update(devices=said)
            announce_deployment(row)
    for name, one in said.items():
        if one["ok"] is False:
            raise InvalidInputError(name, one["error"] or "rejected the configuration")
    return len(answers) == len(row.device_ids) and all(one["ok"] for one in said.values())


def deployments_reconcile() -> int:
    """Give up deployments whose job ended without them (an unforeseen error, a deleted row); return how many.

    Else nobody could change the chain again: a change under way keeps others out.
    """
    open_rows = list(Deployment.objects.select_related("chain", "plan").filter(status__in=CHANGING))
    jobs = {job.pk: job for job in Job.objects.filter(pk__in=[row.job_id for row in open_rows if row.job_id])}

    def give_up(row: Deployment) -> bool:
        job = jobs.get(row.job_id) if row.job_id else None
        if job is not None and not job.is_finished:
            return False
        deployment_fail(
            row, f"its job ended: {job.error if job and job.error else 'the job no longer exists'}"
        )
        return True

    return sum(for_each(open_rows, give_up, task="chains.reconcile"))


def _log(row: Deployment, type_: str, severity: EventSeverity, data: dict[str, Any]) -> None:
    event_publish(
        type=type_,
        at_s=timezone.now().timestamp(),
        severity=severity,
        subject=row.chain.name,
        data={"plan": row.plan_id, "epoch": row.epoch, "path": row.chain.path, **data},
    )


def rollback_plan(chain: Chain) -> Plan:
    """Return the plan that was live before the one that is.

    Raises:
        InvalidInputError: there was none.
    """
    active = chain.deployments.filter(is_active=True).first()
    ended = (DeploymentStatus.SUPERSEDED, DeploymentStatus.REMOVED)
    rows = (
        chain.deployments.filter(status__in=ended).select_related("plan__chain").order_by("-live_at", "-id")
    )
    if active is not None:
        rows = rows.exclude(plan=active.plan_id)
    row = rows.first()
    if row is None:
        raise InvalidInputError("", f"{chain.name} has no previous plan to roll back to")
    return row.plan
