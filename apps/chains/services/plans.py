"""Plans: what the planner makes of a chain and the servers at hand."""

import uuid
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any

from django.db import transaction
from django.db.models import Q

from apps.chains.engine.analysis.pairs import analyse
from apps.chains.engine.chain import Chain as EngineChain
from apps.chains.engine.chain import Server
from apps.chains.engine.hybrid import Plan as EnginePlan
from apps.chains.engine.hybrid import leaves
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.engine.plane.operators import ROUTES_MAX
from apps.chains.engine.planning.planner import as_sequence
from apps.chains.engine.planning.room import cores_of
from apps.chains.engine.planning.routes import plan_routes
from apps.chains.formats.definition import Definition, ServerJson
from apps.chains.formats.plan_json import (
    answer_to_json,
    chain_to_json,
    pairs_to_json,
    servers_from_json,
    with_hazards,
)
from apps.chains.mapping import (
    as_declared,
    definition_of,
    engine_chain,
    planned_chain,
    planned_root,
    planned_routes,
    server_of,
)
from apps.chains.models import Chain, Deployment, NfType, Plan
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.attachments import classifier_for, server_statuses
from apps.chains.selectors.nf_reports import servers_lacking, with_excluded_servers
from apps.chains.selectors.reservations import plans_on
from apps.chains.services.analysis import types_of
from apps.chains.services.announcements import announce_plan
from apps.chains.services.calibration import KERNEL_HOP, constants_now, known_now, services_now, tried_now
from apps.chains.services.chains import Actor, name_of
from apps.chains.services.steered_plans import steered_plan
from apps.chains.specs import SERVER_ROLE
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.accounts.sealing import with_sealed_secrets
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.answers import AnswerWord
from nfvportal.portal.inventory.models import Device, DeviceStatus, Link
from nfvportal.portal.inventory.standby import active_answers

# An answer while the browser waits; longer chains are planned by a job.
WHAT_IF_NFS_MAX = 12
# Of 256 buckets: fewer are no reason for another plan.
MOVED_MIN = 16
# Of a chain: what the planner does not look at, and devices get with the plan.
FOR_DEVICES = ("match", "priority", "skips", "keeps_awake", "attachment")


def plan_what_if(*, definition: Definition, servers: list[ServerJson] | None = None) -> dict[str, Any]:
    """Return the planner's answer for a chain that need not be stored.

    Args:
        servers: to plan on; those at hand by default.

    Raises:
        InvalidInputError: a type is not in the catalogue, or the chain is too long to answer at once.
    """
    if len(definition["nfs"]) > WHAT_IF_NFS_MAX:
        words = (
            f"must be at most {WHAT_IF_NFS_MAX} network functions here; save the chain and plan it as a job"
        )
        raise InvalidInputError("nfs", words)
    chain = tried_now().chain(engine_chain(definition, types_of(definition)))
    classifier = _classifier(definition) if servers is None else None
    at_hand = servers_at_hand(classifier) if servers is None else servers_from_json(servers)
    return with_hazards(_answer(chain, at_hand, classifier)[0], definition["nfs"], implementations_by_type())


def plan_make(
    *,
    chain: Chain,
    actor: Actor = None,
    reason: str = "",
    job_id: uuid.UUID | None = None,
    placed: Mapping[str, Any] | None = None,
    is_sequential: bool = False,
) -> Plan:
    """Plan a chain's newest version over the servers at hand and store the answer.

    A network function takes as long as the operator stated, else as was measured where it runs, else as its type
    in the trials of the servers, else as the catalogue says.

    Args:
        job_id: a job that runs twice gets the plan of its first run.
        placed: the chain in a placement, whose servers and number of instances it shall have.
        is_sequential: run nothing in parallel, as a baseline to measure against; for chains with one instance.

    Raises:
        InvalidInputError: a type is not in the catalogue any more.
    """
    if job_id is not None and (known := Plan.objects.filter(job_id=job_id).select_related("chain").first()):
        return known
    row = Chain.objects.get(pk=chain.pk)
    definition = definition_of(row)
    planned = chain_to_plan(definition)
    servers = servers_at_hand(classifier := _classifier(definition))
    if placed is not None:
        planned = replace(planned, instances=min(ROUTES_MAX, max(len(nf["shares"]) for nf in placed["nfs"])))
        servers = tuple(server for server in servers if server.name in placed["servers"])
    answer = _answer(planned, servers, classifier, is_sequential=is_sequential)
    return _plan_store(
        row, row.version, planned, definition, answer, reason=reason, actor=actor, job_id=job_id
    )


def chain_to_plan(definition: Definition) -> EngineChain:
    """Return a chain with the best known service times; see ``plan_make``."""
    stated = [nf["name"] for nf in definition["nfs"] if "service" in nf]
    return services_now(tried_now().chain(engine_chain(definition, types_of(definition))), stated)


def plan_save(*, chain: Chain, answer: EnginePlan, reason: str, actor: Actor) -> Plan:
    """Store a plan that was made for a chain's latest version."""
    content = answer_to_json(answer, answer.chain, analyse(answer.chain))
    return _plan_store(
        chain, chain.version, answer.chain, definition_of(chain), (content, True), reason=reason, actor=actor
    )


def plan_anew(*, row: Deployment, planned: EngineChain, known: Collection[Plan], reason: str) -> Plan | None:
    """Plan a deployed version again, with what was measured; return ``None`` when a known plan has the same graph."""
    classifier = Device.objects.filter(pk=row.device_ids[CLASSIFIER]).first()
    answer = _answer(planned, servers_at_hand(classifier), classifier)
    if answer[1] and any(_is_as_good(answer[0], plan.content) for plan in known if plan.is_feasible):
        return None
    version, taken = row.plan.chain_version, row.plan.content
    return _plan_store(row.chain, version, planned, taken, answer, reason=reason)


def plan_without_servers(
    *, row: Deployment, excluded: Collection[str], reason: str, moved: tuple[str, str] | None = None
) -> Plan:
    """Plan a deployed version without some servers. ``moved``: an NF by name, and a server that only it must leave.

    NFs on other servers stay there if the rest then fits, because they keep their state. The latency target is not
    enforced: a slow chain is better than none. An NF that was upgraded on the servers gets its new profile.
    """
    planned, types = planned_chain(row.plan), NfType.objects.in_bulk(field_name="slug")
    planned = replace(planned, nfs=tuple(as_declared(nf, types.get(nf.type)) for nf in planned.nfs))
    classifier = Device.objects.filter(pk=row.device_ids[CLASSIFIER]).first()
    servers = tuple(server for server in servers_at_hand(classifier) if server.name not in excluded)
    free = replace(planned, slo_p99_us=None)
    left = {at: frozenset([moved[1]]) for at, nf in enumerate(free.nfs) if moved and nf.name == moved[0]}
    free = replace(
        free,
        nfs=tuple(replace(nf, excluded_servers=left.get(at, frozenset())) for at, nf in enumerate(free.nfs)),
    )
    usable = {server.name for server in servers} if planned.instances == 1 else set()
    kept = {
        one.index: one.server
        for one in leaves(planned_root(row.plan))
        if one.server in usable and one.index not in left
    }
    nfs = tuple(replace(nf, pinned_server=kept.get(at, nf.pinned_server)) for at, nf in enumerate(free.nfs))
    content, is_feasible = _answer(replace(free, nfs=nfs), servers, classifier)
    if kept and not is_feasible:
        content, is_feasible = _answer(free, servers, classifier)
    answer = content | {"slo_p99_us": planned.slo_p99_us}, is_feasible
    return _plan_store(row.chain, row.plan.chain_version, planned, row.plan.content, answer, reason=reason)


def _is_as_good(found: Mapping[str, Any], known: Mapping[str, Any]) -> bool:
    """Whether a known plan has the same graphs, and nearly the same buckets."""
    one, other = found["split"], known.get("split")
    if not one or not other:
        return bool(found["root"] == known["root"] and not one and not other)
    moved = sum(here != there for here, there in zip(one["buckets"], other["buckets"], strict=True))
    roots = [[route["root"] for route in split["routes"]] for split in (one, other)]
    return roots[0] == roots[1] and moved < MOVED_MIN


def _plan_store(
    chain: Chain,
    version: int,
    planned: EngineChain,
    taken: Mapping[str, Any],
    answer: tuple[dict[str, Any], bool],
    *,
    reason: str,
    actor: Actor = None,
    job_id: uuid.UUID | None = None,
) -> Plan:
    content, is_feasible = answer
    with transaction.atomic():
        plan, is_new = Plan.objects.get_or_create(
            job_id=job_id or uuid.uuid4(),
            defaults={
                "chain": chain,
                "chain_version": version,
                "is_feasible": is_feasible,
                "content": {**content, **{key: taken[key] for key in FOR_DEVICES if key in taken}},
                "inputs": with_sealed_secrets(chain_to_json(planned)),
                "reason": reason[:300],
                "created_by": name_of(actor),
            },
        )
        if is_new:
            plan.refresh_from_db(fields=["created_at"])
            _log(plan)
            announce_plan(plan)
    return plan


def _classifier(definition: Definition) -> Device | None:
    """Return a chain's classifier. A chain without one can be planned, but not applied."""
    try:
        return classifier_for(definition)
    except InvalidInputError:
        return None


def servers_at_hand(classifier: Device | None = None) -> tuple[Server, ...]:
    """Return the servers that a plan may use: a classifier reaches them, and they are neither offline nor failed."""
    reached = [each for each, status in server_statuses(classifier).items() if status != DeviceStatus.OFFLINE]
    answers = active_answers([device.pk for device in reached], SERVER_ROLE)
    failed = {answer.device for answer in answers if answer.word == AnswerWord.REFUSED}
    devices = [device for device in reached if device.name not in failed]
    links: dict[int, list[Link]] = {device.pk: [] for device in devices}
    ends = Link.objects.filter(Q(a__device__in=devices) | Q(b__device__in=devices)).select_related("a", "b")
    for link in ends:
        for device_id in (link.a.device_id, link.b.device_id):
            if device_id in links:
                links[device_id].append(link)
    return tuple(server_of(device, links[device.pk]) for device in devices)


def usage_of_others(name: str) -> dict[str, float]:
    """Return server -> processor cores that the other chains use or have reserved there, by their plans."""
    return cores_used(plans_on().exclude(chain__name=name))


def cores_used(plans: Iterable[Plan]) -> dict[str, float]:
    """Return server -> processor cores that plans take there."""
    cores: dict[str, float] = {}
    for plan in plans:
        chain = planned_chain(plan)
        for root, rate_pps in planned_routes(plan):
            route = replace(chain, rate_pps=rate_pps)
            for leaf in leaves(root):
                load = cores_of(route, chain.nfs[leaf.index])
                cores[leaf.server] = cores.get(leaf.server, 0.0) + load
    return cores


def _answer(
    chain: EngineChain, servers: tuple[Server, ...], classifier: Device | None, *, is_sequential: bool = False
) -> tuple[dict[str, Any], bool]:
    """Return the planner's answer as JSON, and whether it is a plan."""
    matrix = analyse(chain)
    if not servers:
        content = {
            "kind": "infeasible",
            "chain": chain.name,
            "reason": "capacity",
            "message": "No chain server is available. Add one at this site, or check the page Chain devices.",
            "best": None,
            "pairs": pairs_to_json(chain, matrix),
        }
        return content, False
    chain = with_excluded_servers(chain, servers_lacking())
    usage, marks = usage_of_others(chain.name), {}
    answer = plan_routes(chain, servers, constants_now(chain.name), usage=usage, known=known_now(chain))
    if isinstance(answer, EnginePlan) and (steered := steered_plan(answer, servers, classifier, usage)):
        answer, marks[KERNEL_HOP] = steered
    if is_sequential and isinstance(answer, EnginePlan):
        answer = as_sequence(answer)
    return answer_to_json(answer, chain, matrix) | marks, isinstance(answer, EnginePlan)


def _log(plan: Plan) -> None:
    words = plan.content.get("message", "")
    event_publish(
        type="chains.plan_ready" if plan.is_feasible else "chains.plan_refused",
        at_s=plan.created_at.timestamp(),
        severity="info" if plan.is_feasible else "warning",
        subject=plan.chain.name,
        data={"plan": plan.pk, "chain_version": plan.chain_version, "reason": plan.reason, "witness": words},
    )
