"""The jobs ``chains.plan`` and ``chains.verify``."""

import time
import uuid
from typing import Any, Final

from apps.chains.formats.planning import plan_verify, random_packets
from apps.chains.mapping import planned_chain, planned_root, with_plain_params
from apps.chains.models import Chain, ChainPlacement, NfType, Plan
from apps.chains.services.deployment_requests import awaits_types
from apps.chains.services.plans import plan_make
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.jobs.runner import JobHandle

VERIFY_PACKETS: Final = 2000
TYPES_WITHIN_S: Final = 60


def run(job: JobHandle) -> dict[str, Any]:
    """Plan the newest version of ``params["chain"]``; a second run returns the first's plan.

    With ``params["placement"]`` it gets the servers and instances that it has there.
    """
    chain = Chain.objects.filter(name=str(job.params["chain"])).first()
    if chain is None:
        raise InvalidInputError("chain", "no longer exists")
    deadline_s = time.monotonic() + TYPES_WITHIN_S
    while awaits_types(chain) and time.monotonic() < deadline_s:
        job.progress(0.05, "waiting for a new server to list its NF types")
        job.checkpoint()
        time.sleep(1)
    job.progress(0.1, "planning")
    number, placed = job.params.get("placement"), None
    if number is not None:
        rows = (
            ChainPlacement.objects.filter(pk=number).values_list("content__chains", flat=True).first() or []
        )
        placed = next((row for row in rows if row["name"] == chain.name), None)
        if placed is None:
            raise InvalidInputError("placement", f"must be a placement that admits {chain.name}")
    reason = f"placement {number}" if placed else ""
    plan = plan_make(chain=chain, actor=job.user, reason=reason, job_id=uuid.UUID(job.id), placed=placed)
    words = "planned" if plan.is_feasible else f"no feasible plan: {plan.content['message']}"
    job.progress(1.0, words)
    return {"plan": plan.pk, "is_feasible": plan.is_feasible}


def verify_run(job: JobHandle) -> dict[str, Any]:
    """Run ``params["plan"]`` and its chain in sequence on the same random packets, and compare all that comes out."""
    plan = Plan.objects.filter(pk=int(job.params["plan"]), is_feasible=True).first()
    if plan is None:
        raise InvalidInputError("plan", "must be a plan that exists")
    chain, types = planned_chain(plan), dict(NfType.objects.values_list("slug", "implementation"))
    chain = with_plain_params(chain, plan, types)
    packets = random_packets(chain, VERIFY_PACKETS, plan.pk)
    job.progress(0.1, f"sending {len(packets)} packets through the sequential chain and the plan")
    implementations = [types.get(nf.type, "") for nf in chain.nfs]
    report = plan_verify(chain, planned_root(plan), implementations, packets, plan.pk)
    if found := report.difference:
        raise InvalidInputError("plan", f"differs from its chain in {found.kind}: {found.detail[:200]}")
    job.progress(1.0, f"{len(packets)} packets in {report.run_count} runs: outputs and states are equal")
    return {"plan": plan.pk, **report.as_json()}
