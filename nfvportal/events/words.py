"""TABLE: events as sentences for people. In braces stand ``subject``, ``device`` and names of the event's data."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple

from nfvportal.events.models import Event


class EventWords(NamedTuple):
    """What a kind of event is called, and what one says."""

    title: str
    sentence: str


WORDS: Final[dict[str, EventWords]] = {
    "alarms.opened": EventWords("Alarm opened", "Alarm for {subject}: {words}"),
    "alarms.closed": EventWords("Alarm closed", "The alarm for {subject} is over."),
    "wan.link_failed": EventWords(
        "Link failed",
        "{link} failed: {device} noticed within {detection_ms} ms, acted after {action_ms} ms more.",
    ),
    "wan.link_restored": EventWords(
        "Link works again", "{link} works again, {device} says, after {down_s} s."
    ),
    "wan.all_silent": EventWords("Other end silent", "{device} hears nothing on any link of {pair}."),
    "wan.hearing_again": EventWords("Other end heard again", "{device} hears the other end of {pair} again."),
    "wan.gateway_took_over": EventWords("Other gateway took over", "{subject} took over from {former}."),
    "wan.map_changed": EventWords(
        "Traffic spread anew", "The traffic of {subject} was spread over its links anew: {reason}."
    ),
    "inventory.device_online": EventWords("Device connected", "{device} is connected."),
    "inventory.device_offline": EventWords("Device silent", "{device} is silent: {reason}."),
    "inventory.agent_refused": EventWords(
        "Agent refused", "An agent that calls itself {device} was refused: {reason}."
    ),
    "lab.fault_started": EventWords("Fault made in the lab", "{actor} broke {subject} in the lab: {kind}."),
    "lab.fault_cleared": EventWords("Fault mended in the lab", "{actor} mended {subject} in the lab."),
    "cluster.link_avoided": EventWords(
        "Control link avoided", "{device} leads packets around {link}: it {why}."
    ),
    "cluster.link_readmitted": EventWords("Control link used again", "{device} uses {link} again."),
    "chains.plan_ready": EventWords("Chain planned", "A plan for the chain {subject} is ready."),
    "chains.plan_refused": EventWords(
        "Chain cannot be planned", "No plan fits the chain {subject}: {witness}"
    ),
    "chains.plan_proposed": EventWords(
        "Better plan proposed",
        "A better plan for the chain {subject} waits for somebody to apply it: {reason}.",
    ),
    "chains.placement_ready": EventWords(
        "Chains placed together", "A placement is ready: {admitted} chains admitted, {refused} refused."
    ),
    "chains.deployment_live": EventWords("Chain live", "Packets take the new plan of the chain {subject}."),
    "chains.deployment_failed": EventWords(
        "Chain not deployed", "The chain {subject} could not be deployed: {error}."
    ),
    "chains.deployment_removed": EventWords(
        "Chain removed", "The chain {subject} was taken off its devices."
    ),
    "chains.epoch_active": EventWords(
        "Classifier switched",
        "{device} switched a chain to its new plan after {waited_ms} ms; {lost} packets were lost.",
    ),
    "chains.undeclared_write": EventWords(
        "Undeclared write",
        "A network function on {device} changed {field}, which its profile does not declare.",
    ),
    "chains.nf_restarted": EventWords(
        "Network function restarted",
        "{instance} on {device} was started again: {reason}; {lost} packets were lost.",
    ),
    "chains.nf_state": EventWords(
        "Network function told its state", "{instance} on {device} told its state after {packets} packets."
    ),
    "chains.forwarder_restarted": EventWords(
        "Forwarder restarted", "The {kind}'s forwarder on {device} ended and is started again."
    ),
    "chains.trace": EventWords("Packet traced", "A traced packet was {fate} after {latency_us} µs."),
    "chains.trace_hop": EventWords(
        "Packet traced at a hop", "A traced packet {fate} {kind} on {device} within {took_us} µs."
    ),
    "mptcp.verdict_create": EventWords("Connection blocked", "{by} had {subject} blocked: {reason}."),
    "mptcp.verdict_undo": EventWords(
        "Connection no longer blocked", "{subject} is blocked no more: {reason}."
    ),
    "mptcp.enforcer_failed": EventWords("Blocking fails", "{device} cannot block connections: {error}."),
    "mptcp.sensor_failed": EventWords("Sensor failed", "{device} cannot sample {interface}: {reason}."),
    "mptcp.sensor_recovered": EventWords("Sensor works again", "{device} samples {interface} again."),
}


def event_title(event_type: str) -> str:
    """Return what a kind of event is called; of unknown ones, the words of its name.

    >>> event_title("wan.link_failed"), event_title("dns.zone_moved")
    ('Link failed', 'Zone moved')
    """
    known = WORDS.get(event_type)
    return known.title if known else event_type.partition(".")[2].replace("_", " ").capitalize() or event_type


def event_sentence(event: Event) -> str:
    """Return what an event says. One that lacks what its sentence needs is told by title and subject."""
    known = WORDS.get(event.type)
    told = {
        **{name: _plain(value) for name, value in event.data.items()},
        "subject": event.subject,
        "device": event.device_name or event.subject,
    }
    for who in told.keys() & {"actor", "by"}:
        told[who] = told[who] or "The portal"
    with suppress(KeyError):
        if known:
            return known.sentence.format_map(told).replace("..", ".")
    return f"{event_title(event.type)}: {event.subject or event.device_name}"


def _plain(value: Any) -> str:
    if isinstance(value, float):
        return f"{value:.1f}".removesuffix(".0")
    if isinstance(value, list | Mapping):
        return ", ".join(map(str, value))
    return "nothing" if value is None else str(value)
