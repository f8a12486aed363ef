"""The queries and actions of ``declarations``. Deployments run as the same jobs that the chain's page starts."""

from collections.abc import Iterable
from typing import Any, Final

from apps.chains.mapping import planned_chain
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors import chain_list, chain_row
from apps.chains.services import deployments, holds
from apps.chains.services.calibration import active_deployment
from apps.chains.services.deployment_requests import DEPLOY, REMOVE, runnable_check
from apps.chains.services.scaling import scaled_plan
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.interfaces.contract import ActionResult, Caller, StateConflictError
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.services import job_start

APPLY: Final = "chains.apply"


def chain_names() -> Iterable[str]:
    """Return the names to suggest in the rule editor."""
    return Chain.objects.values_list("name", flat=True)


def state(caller: Caller, *, chain: str) -> dict[str, Any]:
    """The query ``chains.state``."""
    summary = chain_row(_found(chain_list().filter(name=chain).first(), chain))
    live = Deployment.objects.filter(chain__name=chain, is_active=True).select_related("plan").first()
    return {
        "status": summary["status"],
        "plan": live.plan_id if live else None,
        "instances": planned_chain(live.plan).instances if live else 0,
        "servers": live.servers if live else [],
        "rate_pps": summary["measured_pps"],
        "latency_us_p99": summary["latency_us_p99"],
        "holds": holds.hold_reasons(),
    }


def apply(caller: Caller, *, chain: str, plan: int | None) -> ActionResult:
    """The action ``chains.apply``."""
    row = _changeable(chain)
    if plan is None:
        runnable_check(row)
        return _start(caller, row, DEPLOY, version=row.version, reason=caller.via)
    found = row.plans.filter(pk=plan).first()
    if found is None:
        raise InvalidInputError("plan", f"must be a plan of {chain}")
    return _apply(caller, found, caller.via)


def roll_back(caller: Caller, *, chain: str) -> ActionResult:
    """The action ``chains.roll_back``."""
    return _apply(caller, deployments.rollback_plan(_changeable(chain)), "rolled back")


def set_instances(caller: Caller, *, chain: str, instances: int) -> ActionResult:
    """The action ``chains.set_instances``."""
    _changeable(chain)
    live = active_deployment(chain)
    if live is None:
        raise StateConflictError(f"{chain} is not deployed")
    if planned_chain(live.plan).instances == instances:
        return ActionResult(chain, {"job": None})
    plan = scaled_plan(live, instances)
    return _apply(caller, plan, plan.reason)


def undo_deployment(caller: Caller, *, chain_id: int, job_id: str, previous_plan: int | None) -> None:
    """Restore what was live before a job, unless the chain has been changed since."""
    chain = Chain.objects.filter(pk=chain_id).first()
    if chain is None:
        return
    _changeable(chain.name)
    made = chain.deployments.filter(job_id=job_id, live_at__isnull=False).first()
    live_plan = _live_plan_id(chain)
    if made is None or live_plan == previous_plan:
        return
    if live_plan != made.plan_id:
        raise StateConflictError(f"{chain} was changed again after this action; undo the later change first")
    if previous_plan is None:
        _start(caller, chain, REMOVE)
    elif plan := chain.plans.filter(pk=previous_plan).first():
        _apply(caller, plan, "undone")
    else:
        raise StateConflictError(f"the previous plan of {chain} no longer exists")


def hold_changes(caller: Caller, *, reason: str, duration_s: int) -> ActionResult:
    """The action ``chains.hold_changes``."""
    hold = holds.hold_create(reason=reason, duration_s=duration_s)
    return ActionResult("all chains", {"expires_at_s": hold.expires_at.timestamp()}, {"hold_id": hold.pk})


def release_hold(caller: Caller, *, hold_id: int) -> None:
    """Undo ``chains.hold_changes``."""
    holds.hold_release(hold_id=hold_id)


def _found(chain: Chain | None, name: str) -> Chain:
    if chain is None:
        raise InvalidInputError("chain", f"there is no chain {name!r}")
    return chain


def _changeable(name: str) -> Chain:
    """Lock a chain that has no change in progress, queued or on hold."""
    chain = _found(Chain.objects.select_for_update(no_key=True).filter(name=name).first(), name)
    try:
        deployments.change_check(chain)
    except deployments.ChainBusyError as error:
        raise StateConflictError(str(error)) from error
    if Job.objects.filter(kind__in=(APPLY, DEPLOY, REMOVE), finished_at=None, params__chain=name).exists():
        raise StateConflictError(f"another change of {name} is in progress; wait for it or cancel its job")
    return chain


def _live_plan_id(chain: Chain) -> int | None:
    return chain.deployments.filter(is_active=True).values_list("plan", flat=True).first()


def _apply(caller: Caller, plan: Plan, reason: str) -> ActionResult:
    if plan.pk == _live_plan_id(plan.chain):
        return ActionResult(plan.chain.name, {"job": None})
    deployments.plan_check(plan)
    return _start(caller, plan.chain, APPLY, plan=plan.pk, reason=reason)


def _start(caller: Caller, chain: Chain, kind: str, **params: Any) -> ActionResult:
    job_id = str(job_start(kind=kind, params={"chain": chain.name, **params}, user=caller.user).pk)
    undo = {"chain_id": chain.pk, "job_id": job_id, "previous_plan": _live_plan_id(chain)}
    return ActionResult(chain.name, {"job": job_id}, undo)
