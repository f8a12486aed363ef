"""Which open connections a plan's header rules would end."""

from collections.abc import Iterable
from typing import Any

from apps.chains.engine.nfs.flow_match import MATCH_FIELDS, read_match
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.nfs.settings import Settings
from apps.chains.engine.plane.return_path import functions_back
from apps.chains.formats.connections import OpenConnections
from apps.chains.mapping import planned_chain, rule_of, with_plain_params
from apps.chains.models import NfType, Plan
from apps.chains.selectors.attachments import classifier_of_plan, deployments_beside
from apps.chains.selectors.first_packets import HEADER_ONLY, frame_of
from apps.chains.specs import CLASSIFIER_ROLE, matches_of
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import record
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.standby import active_machine


class _Direction:
    """The forward or return path of a plan, among the chains with which it competes."""

    def __init__(self, plan: Plan, others: Iterable[Plan], *, is_return: bool) -> None:
        types = dict(NfType.objects.values_list("slug", "implementation"))
        chain, own = with_plain_params(planned_chain(plan), plan, types), rule_of(plan.chain, plan)
        ranked = [
            (rule.rank, each is plan, read_match(Settings(match, "match", MATCH_FIELDS)))
            for each in (plan, *others)
            if not is_return or functions_back(planned_chain(each))
            for rule, match in matches_of(
                rule_of(each.chain, each), planned_chain(each), types, is_return=is_return
            )
            if rule.is_stacked == own.is_stacked
        ]
        self._rules = sorted(ranked, key=lambda each: each[0])
        nfs = [chain.nfs[at] for at in functions_back(chain)] if is_return else chain.nfs
        self._functions = [
            make_nf(types[nf.type], nf.params) for nf in nfs if types.get(nf.type) in HEADER_ONLY
        ]

    def drops(self, packet: Packet) -> bool:
        frame = frame_of(packet)
        matching = (
            is_own
            for _, is_own, match in self._rules
            if match.has(frame.ip_version, frame.flow_key(), frame.has_ports)
        )
        return next(matching, False) and not all(each.process(frame, 0) for each in self._functions)


def ended_by(plan: Plan) -> dict[str, Any]:
    """Ask the plan's classifier, and return the connections, and why more might end.

    Raises:
        InvalidInputError: the plan is infeasible, or has no classifier.
    """
    if not plan.is_feasible:
        raise InvalidInputError("plan", "is infeasible")
    device = active_machine(classifier_of_plan(plan), CLASSIFIER_ROLE)
    try:
        answer = Question(device, wire.PREVIEW_CHANGE, {"role": CLASSIFIER_ROLE, "spec": {}}).answer()
        found = record(OpenConnections)(f"the answer of {device}", answer)
    except (NoAnswerError, InvalidInputError) as error:
        return {"connections": [], "unknown": str(error)}
    others = [row.plan for row in deployments_beside(plan).filter(is_active=True)]
    outbound, inbound = _Direction(plan, others, is_return=False), _Direction(plan, others, is_return=True)
    rows = [
        _row(each.packet, each.count)
        for each in found.listed
        if (each.is_from_lan and outbound.drops(each.packet))
        or (each.is_to_lan and inbound.drops(each.packet))
    ]
    return {
        "connections": rows,
        "unknown": f"{device} has more connections than it can list." * found.is_partial,
    }


def _row(packet: Packet, count: int) -> dict[str, Any]:
    service = packet.protocol + f":{packet.destination_port}" * bool(packet.destination_port)
    return {"client": packet.source, "server": packet.destination, "service": service, "count": count}
