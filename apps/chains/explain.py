"""The inspection stage of "Explain a packet": the chains that a classifier selects, and their network functions.

The classifier reports its rules and active epochs. New instances of those deployments' NFs then process a synthetic
packet here, so no state on a server changes.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any

from django.urls import reverse

from apps.chains.engine.chain import NfInstance
from apps.chains.engine.fields import FIVE_TUPLE, Field
from apps.chains.engine.nfs.connections import DNS_PORT
from apps.chains.engine.nfs.firewall import Firewall
from apps.chains.engine.nfs.network_function import NetworkFunction
from apps.chains.engine.nfs.registry import make_nf
from apps.chains.engine.nfs.url_filter import UrlFilter
from apps.chains.engine.packets import packet as frames
from apps.chains.engine.plane.layers import Layer, layers_of
from apps.chains.engine.plane.return_path import direction_of, functions_back
from apps.chains.formats.device_spec import RULES_MAX, RuleSpec
from apps.chains.formats.websites import URL_FILTER
from apps.chains.mapping import planned_chain, with_plain_params
from apps.chains.models import AttachmentPoint, Chain, Deployment, NfType
from apps.chains.selectors.first_packets import HEADER_ONLY, frame_of
from apps.chains.specs import CLASSIFIER_ROLE
from nfvportal.common.checks import list_of, object_of, text_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import read_record
from nfvportal.common.name_lists import LISTS_MAX
from nfvportal.datapath.linux.trace_records import Packet
from nfvportal.plugins import Explanation, Inspection, Step
from nfvportal.portal.inventory.models import Interface
from nfvportal.portal.lists.selectors import StoredNames

Facts = Mapping[str, Any]


def inspection(known: Explanation, packet: Packet, *, is_leaving: bool) -> Inspection | None:
    """Return what a classifier does with a packet before the kernel or, with ``is_leaving``, after it."""
    if (facts := known.facts.get(CLASSIFIER_ROLE)) is None:
        return None
    lan, wan, trace = text_of("lan", facts.get("lan"), 15), text_of("wan", facts.get("wan"), 15), known.trace
    if facts.get("is_routed"):
        lans = [lan, *list_of("other_lans", facts.get("other_lans", []), 0, RULES_MAX)]
        is_query = packet.destination_port == DNS_PORT and packet.interface in facts.get("resolver_lans", ())
        is_diverted = (
            trace.interface in lans and not trace.is_from_device
            if is_leaving
            else packet.interface in lans
            and (is_query or not trace.is_to_device)
            and trace.verdict != "unknown"
        )
        return _classify(known, facts, packet, is_to_lan=is_leaving) if is_diverted else None
    # A transparent classifier joins two interfaces of its own. The device's other roles route between the others.
    inferred = wan if _is_inbound(known) else lan
    arrival = known.asked.interface or (inferred if known.roles == {CLASSIFIER_ROLE} else "")
    if is_leaving or not arrival or arrival not in (lan, wan):
        return None
    found = _classify(known, facts, replace(packet, interface=arrival), is_to_lan=arrival == wan)
    return replace(found, exit=lan if arrival == wan else wan)


def _is_inbound(known: Explanation) -> bool:
    """Whether only the packet's destination is in a network of the site, and clients are on the LAN side."""
    if AttachmentPoint.objects.filter(device=known.device).exclude(server_prefixes=[]).exists():
        return False
    rows = Interface.objects.filter(device__site=known.device.site_id).values_list("addresses", flat=True)
    networks = [ip_interface(each).network for addresses in rows for each in addresses]
    source, destination = (
        any(ip_address(end) in network for network in networks)
        for end in (known.asked.source, known.asked.destination)
    )
    return destination and not source


def _classify(known: Explanation, facts: Facts, packet: Packet, *, is_to_lan: bool) -> Inspection:
    def only(message: str, verdict: str = "pass") -> Inspection:
        return Inspection([Step("inspection", "classifier", known.device.name, message, verdict)], packet)

    if facts.get("is_bypassing"):
        return only("The classifier is down and fails open: traffic bypasses the chains.")
    if not facts.get("is_running"):
        return only("The classifier is down and fails closed.", "drop")
    outbound, inbound = layers_of(_rules(facts, "rules"), _rules(facts, "return_rules"))
    forth, back = (inbound, outbound) if is_to_lan else (outbound, inbound)
    found, functions = Inspection((), packet), dict[tuple[int, str], NetworkFunction]()
    entered: set[int] = set()
    for layer, opposite in zip(forth, reversed(back), strict=True):
        for each in _pass_layer(known, layer, found.packet, functions, is_outbound=not is_to_lan):
            entered.update(layer.path for step in each.steps if step.kind == "chain")
            is_certain = found.is_certain and each.is_certain
            found = replace(
                found, steps=[*found.steps, *each.steps], packet=each.packet, is_certain=is_certain
            )
            if each.steps[-1].verdict == "drop":
                return found
        if layer.path not in entered and entered.intersection(opposite.yields_to):
            continue
        reply = found.packet.reply()
        passed = _pass_layer(known, opposite, reply, functions, is_outbound=not is_to_lan, is_reply=True)
        steps = [step for each in passed for step in each.steps]
        found = replace(found, reply_steps=[*steps, *found.reply_steps])
    return replace(
        found,
        steps=found.steps or only("No chain matches this packet.").steps,
        reply_steps=found.reply_steps or only("The reply takes no chain.").steps,
    )


def _rules(facts: Facts, key: str) -> list[RuleSpec]:
    return [read_record(RuleSpec, key, row) for row in list_of(key, facts.get(key), 0, RULES_MAX)]


def _pass_layer(
    known: Explanation,
    layer: Layer,
    packet: Packet,
    functions: dict[tuple[int, str], NetworkFunction],
    *,
    is_outbound: bool,
    is_reply: bool = False,
) -> Iterator[Inspection]:
    """Yield the steps of a chain that matches a packet, or that the packet skips it."""
    frame = frame_of(packet)
    flow = frame, frame.flow_key(), frame.has_ports
    if not layer.has(*flow):
        return
    if (skip := layer.skip_in(*flow, is_outbound=is_outbound)) is None:
        yield from _run_chain(known, layer.path, packet, functions, is_reply=is_reply)
        return
    paths = direction_of(layer.path)[0], skip.chain
    names = dict(Chain.objects.filter(path__in=paths).values_list("path", "name"))
    skipped, skipping = (names.get(path, str(path)) for path in paths)
    message = f"Skips chain {skipped}, because it also matches {skipping}, which is set to skip it."
    yield Inspection([Step("inspection", "classifier", known.device.name, message)], packet)


def _run_chain(
    known: Explanation,
    path: int,
    packet: Packet,
    functions: dict[tuple[int, str], NetworkFunction],
    *,
    is_reply: bool,
) -> Iterator[Inspection]:
    """Yield the chain's step, and then that of each NF. Parallel NFs act as they would in sequence.

    ``functions`` keeps the NFs, so that a reply meets the state that its request has left.
    """
    active = object_of("active", known.facts[CLASSIFIER_ROLE].get("active"))
    if not (epoch := whole_of("active", active.get(str(path)) or 0, 0, 2**31 - 1)):
        return
    number, is_return = direction_of(path)
    classifier = known.device.principal(CLASSIFIER_ROLE)
    rows = Deployment.objects.filter(chain__path=number, epoch=epoch, device_ids__classifier=classifier.pk)
    if (row := rows.select_related("chain", "plan").order_by("pk").last()) is None:
        raise InvalidInputError(
            "active", f"names epoch {epoch} of path {number}, which is not deployed there"
        )
    implementations = dict(NfType.objects.values_list("slug", "implementation"))
    name, chain = row.chain.name, with_plain_params(planned_chain(row.plan), row.plan, implementations)
    url = "" if known.is_restricted else reverse("chain", args=[name])
    message = f"Takes the return path of chain {name}." if is_return else f"Enters chain {name}."
    yield Inspection([Step("inspection", "chain", name, message, url=url)], packet)
    for nf in [chain.nfs[at] for at in functions_back(chain)] if is_return else chain.nfs:
        implementation = implementations.get(nf.type, "")
        if implementation in HEADER_ONLY:
            function = functions.setdefault((number, nf.name), make_nf(implementation, nf.params))
            found = _run_nf(nf, function, packet, is_reply=is_reply, shows_rule=not known.is_restricted)
        elif implementation == URL_FILTER and known.name and packet.protocol == "tcp" and not is_return:
            found = _filter_website(nf, packet, known)
        else:
            found = _estimate(nf, packet)
        yield replace(found, steps=[replace(step, url=url) for step in found.steps])
        packet = found.packet


def _run_nf(
    nf: NfInstance, function: NetworkFunction, packet: Packet, *, is_reply: bool, shows_rule: bool
) -> Inspection:
    frame = frame_of(packet, is_reply=is_reply)
    function.counters.clear()
    passes, rule = function.process(frame, 0), ""
    if shows_rule and isinstance(function, Firewall):
        rule = next((f" ({each.name})" for each in function.rules if function.counters[each.name]), "")
    message = f"{_title(nf)} {'passes' if passes else 'drops'} it{rule}."
    steps = [Step("inspection", "function", nf.name, message, "pass" if passes else "drop")]
    after = _packet_of(frame, packet) if passes else packet
    for end in ("source", "destination"):
        if (address := getattr(after, end)) != getattr(packet, end):
            steps.append(Step("translation", "nat", address, f"The {end} becomes {address}, by {nf.name}."))
    return Inspection(steps, after)


def _filter_website(nf: NfInstance, packet: Packet, known: Explanation) -> Inspection:
    function, key, version = UrlFilter({}), frame_of(packet).flow_key(), ip_address(packet.source).version
    names = list_of("lists", nf.params.get("lists", []), 0, LISTS_MAX)
    function.use_policy(nf.params, {name: StoredNames(name) for name in names})
    policy = function.policy
    if blocked := policy.applies_to(version, key) and policy.verdict(version, key, known.name):
        why = "" if known.is_restricted else f": {blocked.reason}"
        step = Step("inspection", "function", nf.name, f"{_title(nf)} blocks {known.name}{why}.", "drop")
    else:
        step = Step("inspection", "function", nf.name, f"{_title(nf)} does not block {known.name}.")
    return Inspection([step], packet)


def _estimate(nf: NfInstance, packet: Packet) -> Inspection:
    """Judge an NF that needs real traffic by what its profile permits."""
    profile, verdict = nf.profile, "depends"
    rewrites = (
        profile.adds_header or profile.removes_header or bool(profile.writes & {*FIVE_TUPLE, Field.IP_TOS})
    )
    if Field.PAYLOAD in profile.dropped_by:
        effect = "may drop it: depends on content"
    elif profile.drops:
        effect = "may drop it: depends on " + (
            "the traffic's rate" if Field.RATE in profile.dropped_by else "its state"
        )
    elif rewrites:
        effect = "may rewrite its headers; the later steps assume that it does not"
    else:
        effect, verdict = "passes it: it never drops", "pass"
    step = Step("inspection", "function", nf.name, f"{_title(nf)} {effect}.", verdict)
    return Inspection([step], packet, is_certain=not rewrites)


def _title(nf: NfInstance) -> str:
    return f"The function {nf.name}" + ("" if nf.name == nf.type else f" ({nf.type})")


def _packet_of(frame: frames.Packet, before: Packet) -> Packet:
    """Return a packet with the headers that a frame has now."""
    key, tos = frame.flow_key(), frame.get(Field.IP_TOS)
    size = (len(key) - 5) // 2
    ports = (0, 0) if before.protocol == "icmp" else (int.from_bytes(key[-5:-3]), int.from_bytes(key[-3:-1]))
    source, destination = str(ip_address(key[:size])), str(ip_address(key[size : 2 * size]))
    dscp = tos >> 2 if isinstance(tos, int) else before.dscp
    return Packet(source, destination, before.protocol, *ports, dscp, before.interface)
