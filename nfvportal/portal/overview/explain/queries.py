"""The query ``inventory.explain_packet``: asks a site's devices, and lets each app add its steps."""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import asdict, replace
from itertools import product
from pkgutil import resolve_name
from typing import Any, Final

from nfvportal.common import wire
from nfvportal.common.checks import object_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.block_lists import read_names
from nfvportal.common.inputs.records import record
from nfvportal.datapath.linux.trace_records import Packet, Trace
from nfvportal.plugins import Explanation, Inspection, Resolution, Step
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.access import sites_of, within_sites
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.inventory.agent_messages import NoAnswerError, Question
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.explain.kernel_steps import arrival_step, kernel_steps

logger = logging.getLogger(__name__)
# The first dynamic port: rules are unlikely to name it.
DEFAULT_SOURCE_PORT: Final = 49_152
MAX_INTERFACE_BYTES, HTTPS_PORT = 15, 443


def explain_packet(
    caller: Caller, *, site: str, device: str | None = None, name: str | None = None, **fields: Any
) -> dict[str, list[dict[str, Any]]]:
    """Return what each device of a site does with a packet. It waits for the devices.

    Raises:
        InvalidInputError: the site or device is unknown to the caller, or the packet's fields contradict each other.
    """
    row = within_sites(Site.objects.filter(name=site), caller.user, "pk").first()
    if row is None:
        raise InvalidInputError("site", f"there is no site {site}")
    devices, name = devices_of(row), _name_of(name) if name else ""
    if device and not (devices := [each for each in devices if each.name == device]):
        raise InvalidInputError("device", f"site {site} has no device {device} that handles packets")
    is_restricted = sites_of(caller.user) is not None
    first: dict[Device, list[Step]] = {}
    if not fields.get("destination"):
        resolver, found = _resolution(devices, fields["source"], name, is_restricted=is_restricted)
        if not found.address:
            verdict = "dropped" if found.step.verdict == "drop" else "depends"
            return {"devices": [_result_row(resolver.name, verdict, [found.step])]}
        first[resolver], fields["destination"] = [found.step], found.address
    if name and fields.get("destination_port") is None:
        fields["destination_port"] = HTTPS_PORT
    packet = _packet_of(**fields)
    questions = [_ask(each, packet) for each in devices]  # all at once, so that their timeouts overlap
    entries = [_entry(each, packet, name, is_restricted=is_restricted) for each in questions]
    for each, entry in zip(devices, entries, strict=True):
        entry["steps"][:0] = _rows(first.get(each, ()))
    return {"devices": entries}


def _name_of(text: str) -> str:
    names = list(read_names(text, allows_suffixes=True, paths="ignore").entries)
    if len(names) != 1:
        raise InvalidInputError("name", "must be a name such as example.com")
    return names[0]


def _resolution(
    devices: Sequence[Device], source: str, name: str, *, is_restricted: bool
) -> tuple[Device, Resolution]:
    """Ask the resolver that the source would ask."""
    if not name:
        raise InvalidInputError("destination", "is required without a name")
    for app, device in product(registry().apps.values(), devices):
        if app.explain_name and (
            found := resolve_name(app.explain_name)(device, source, name, is_restricted=is_restricted)
        ):
            return device, found
    raise InvalidInputError(
        "destination", f"must be an address: no gateway of this site resolves names for {source}"
    )


def devices_of(site: Site) -> list[Device]:
    """Return a site's devices that have a role which takes part."""
    return [device for device in site.devices.order_by("name") if _roles_of(device)]


def _roles_of(device: Device) -> frozenset[str]:
    return frozenset(registry().explain_roles).intersection(device.all_roles)


def _packet_of(
    *,
    source: str,
    destination: str,
    protocol: str,
    source_port: int | None = None,
    destination_port: int | None = None,
    dscp: int | None = None,
    interface: str | None = None,
) -> Packet:
    if protocol != "icmp" and destination_port is None:
        raise InvalidInputError("destination_port", "is required for TCP and UDP")
    if interface and (len(interface.encode()) > MAX_INTERFACE_BYTES or "/" in interface):
        raise InvalidInputError("interface", f"must be a name of at most {MAX_INTERFACE_BYTES} bytes")
    ports = (0, 0) if protocol == "icmp" else (source_port or DEFAULT_SOURCE_PORT, destination_port or 0)
    packet = Packet(source, destination, protocol, *ports, dscp or 0, interface or "")
    packet.check()
    return packet


def _ask(device: Device, packet: Packet) -> Question:
    return Question(device, wire.EXPLAIN_PACKET, asdict(packet))


def _answer(question: Question, asked: Packet) -> Explanation:
    data, roles = question.answer(), _roles_of(question.device)
    facts = {
        role: object_of(f"facts.{role}", each)
        for role, each in object_of("facts", data.get("facts")).items()
        if role in question.device.all_roles
    }
    reply = record(Trace)("reply", data["reply"]) if data.get("reply") else None
    return Explanation(
        question.device, asked, roles, record(Trace)("trace", data.get("trace")), facts, reply=reply
    )


def _entry(question: Question, packet: Packet, website: str, *, is_restricted: bool) -> dict[str, Any]:
    name, verdict, interface, error = question.device.name, "unknown", "", ""
    steps: Sequence[Step] = ()
    back: list[Step] = []
    try:
        verdict, interface, steps = _path(
            replace(_answer(question, packet), is_restricted=is_restricted, name=website), back
        )
    except NoAnswerError as failure:
        error = str(failure)
    except InvalidInputError as failure:
        error = f"The answer of {name} is not valid: {failure}."
    except Exception:
        # An explanation that lacks an app's stage could be wrong, so there is none.
        logger.exception("could not explain a packet on %s", name)
        error = f"The answer of {name} could not be evaluated. See the portal's log."
    if verdict in ("dropped", "unknown", "local"):
        back = []
    del back[next((at + 1 for at, step in enumerate(back) if step.verdict == "drop"), len(back)) :]
    return _result_row(name, verdict, steps) | {
        "interface": interface,
        "error": error,
        "reply_steps": _rows(back),
    }


def _result_row(device: str, verdict: str, steps: Sequence[Step]) -> dict[str, Any]:
    return {
        "device": device,
        "verdict": verdict,
        "interface": "",
        "error": "",
        "steps": _rows(steps),
        "reply_steps": [],
    }


def _rows(steps: Sequence[Step]) -> list[dict[str, str]]:
    fields = ("stage", "verdict", "kind", "subject", "message", "url")
    return [{field: getattr(step, field) for field in fields} for step in steps]


def _path(known: Explanation, back: list[Step]) -> tuple[str, str, list[Step]]:
    """Return verdict, outgoing interface and steps: inspection before the kernel, the kernel, inspection after it.

    ``back`` receives the steps of the reply, which passes the same places in reverse.
    """
    is_given, is_certain = bool(known.asked.interface), True
    steps = [arrival_step(known.trace.packet, is_given=is_given)]
    for function in registry().explain_inspections:
        found: Inspection | None = resolve_name(function)(known, known.trace.packet, is_leaving=False)
        if found is None:
            continue
        steps, is_certain = [*steps, *found.steps], is_certain and found.is_certain
        back[:0] = found.reply_steps
        if found.exit:
            steps[0] = arrival_step(found.packet, is_given=is_given)
        if found.exit or _has(steps, "drop"):
            return _result("forwarded", found.exit, steps, is_certain=is_certain)
        if found.packet != known.trace.packet:
            again = _answer(_ask(known.device, replace(found.packet, sender=known.asked.source)), known.asked)
            known = replace(known, trace=again.trace, facts=again.facts, reply=again.reply)
    trace = known.trace
    if trace.verdict == "unknown":
        raise NoAnswerError(f"{known.device.name} cannot trace this packet: {trace.error}.")
    inside = _app_steps(known)
    steps, is_certain = [*steps, *inside], is_certain and not _has(inside, "depends")
    if trace.verdict == "forwarded":
        back[:0] = _reply_steps(known.reply)
        for found in _inspections_after(known):
            back[1:1] = found.reply_steps  # after its arrival
            steps, is_certain = [*steps, *found.steps], is_certain and found.is_certain
    return _result(trace.verdict, trace.interface, steps, is_certain=is_certain)


def _reply_steps(reply: Trace | None) -> list[Step]:
    if reply is None or reply.verdict == "unknown":
        cause = reply.error if reply else "the agent is too old"
        return [Step("arrival", "interface", "", f"Cannot trace the reply: {cause}.", "depends")]
    translations = [
        Step("translation", "nat", address, f"The {end} becomes {address} again.")
        for end in ("destination", "source")
        if (address := getattr(reply.leaving, end)) != getattr(reply.packet, end)
    ]
    return [arrival_step(reply.packet, is_given=True), *translations, *kernel_steps(reply)]


def _app_steps(known: Explanation) -> list[Step]:
    steps = list(kernel_steps(known.trace))
    for function in registry().explain_steps:
        steps = sorted(resolve_name(function)(replace(known, steps=steps)), key=lambda step: step.position)
    return steps


def _inspections_after(known: Explanation) -> Iterator[Inspection]:
    packet = known.trace.leaving
    for function in reversed(registry().explain_inspections):
        if found := resolve_name(function)(known, packet, is_leaving=True):
            yield found
            if _has(found.steps, "drop"):
                return
            packet = found.packet


def _result(
    verdict: str, interface: str, steps: list[Step], *, is_certain: bool
) -> tuple[str, str, list[Step]]:
    """A drop is certain after a step that may only drop too, but not after one that may change the path."""
    if verdict == "dropped" or _has(steps, "drop"):
        return "dropped" if is_certain else "depends", "", steps
    return "depends" if _has(steps, "depends") else verdict, interface, steps


def _has(steps: Sequence[Step], verdict: str) -> bool:
    return any(step.verdict == verdict for step in steps)
