"""Which open connections a plan's header rules would end."""

from collections.abc import Mapping
from typing import Any

from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.plane.layers import Layer, layers_of
from apps.chains.engine.plane.return_path import direction_of, functions_back, return_number
from apps.chains.formats.connections import OpenConnections
from apps.chains.mapping import planned_chain, rule_of, with_plain_params
from apps.chains.models import NfType, Plan
from apps.chains.selectors.attachments import classifier_of_plan
from apps.chains.selectors.first_packets import HEADER_ONLY, frame_of
from apps.chains.selectors.stacking import plans_with
from apps.chains.specs import CLASSIFIER_ROLE, rule_specs
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import record
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.standby import active_machine


class _Direction:
    """The forward or return path of a plan."""

    def __init__(self, plan: Plan, layer: Layer, types: Mapping[str, str]) -> None:
        self._layer, (_, is_return) = layer, direction_of(layer.path)
        self._is_outbound = not is_return
        chain = with_plain_params(planned_chain(plan), plan, types)
        nfs = [chain.nfs[at] for at in functions_back(chain)] if is_return else chain.nfs
        self._functions = [
            make_nf(types[nf.type], nf.params) for nf in nfs if types.get(nf.type) in HEADER_ONLY
        ]

    def drops(self, packet: Packet) -> bool:
        frame = frame_of(packet)
        flow = frame, frame.flow_key(), frame.has_ports
        if not self._layer.has(*flow) or self._layer.skip_in(*flow, is_outbound=self._is_outbound):
            return False
        return not all(each.process(frame, 0) for each in self._functions)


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
    types = dict(NfType.objects.values_list("slug", "implementation"))
    own = rule_of(plan.chain, plan).path
    sides = layers_of(*rule_specs({each.chain: each for each in plans_with(plan).values()}, types))
    outbound, inbound = (
        _Direction(plan, next((one for one in layers if one.path == path), Layer(path, ())), types)
        for path, layers in zip((own, return_number(own)), sides, strict=True)
    )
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
