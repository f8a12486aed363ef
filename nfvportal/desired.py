"""TABLE: what a device shall do is a function of the database, and has words.

Agent role -> ``module:function`` of ``(device) -> spec or None``, and of ``(device, spec) -> Words`` for people.
``None``: nothing; what the device did in that role is withdrawn. A spec function reads, never writes, and raises
``InvalidInputError`` where the database is incomplete: the spec before stays in force and the device's page shows why.

Whoever changes rows that a function reads calls ``devices_mark`` in the same transaction; see
``nfvportal/inventory/desired_states.py`` for who computes, compares, stores and sends.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from importlib import import_module
from typing import Any, NamedTuple, cast

Spec = dict[str, Any]


class Duty(NamedTuple):
    """A row of the table. A role that hundreds of devices have names ``specs``: ``(devices) -> spec of each``."""

    spec: str
    words: str
    specs: str = ""


@dataclass(frozen=True, slots=True)
class Words:
    """What a spec asks for, e.g. ``Gateway of 2 site pairs``, and what it names: name -> address of its page."""

    text: str
    pages: Mapping[str, str] = field(default_factory=dict)


SPECS: dict[str, Duty] = {
    "wan.gateway": Duty(
        "apps.wan.specs:gateway_spec", "apps.wan.specs:gateway_words", "apps.wan.specs:gateway_specs"
    ),
    "wan.host": Duty("apps.wan.specs:host_spec", "apps.wan.specs:host_words"),
    "lab.traffic": Duty("apps.wan.specs:traffic_spec", "apps.wan.specs:traffic_words"),
    "chains.classifier": Duty("apps.chains.specs:classifier_spec", "apps.chains.specs:classifier_words"),
    "chains.server": Duty("apps.chains.specs:server_spec", "apps.chains.specs:server_words"),
    "chains.switch": Duty("apps.chains.specs:switch_spec", "apps.chains.specs:switch_words"),
    "chains.traffic": Duty("apps.chains.specs:traffic_spec", "apps.chains.specs:traffic_words"),
    "cluster.member": Duty("apps.cluster.specs:member_spec", "apps.cluster.specs:member_words"),
    "cluster.switch": Duty("apps.cluster.specs:switch_spec", "apps.cluster.specs:switch_words"),
    "mptcp.sensor": Duty("apps.mptcp.specs:sensor_spec", "apps.mptcp.specs:sensor_words"),
    "mptcp.collector": Duty("apps.mptcp.specs:collector_spec", "apps.mptcp.specs:collector_words"),
    "mptcp.enforcer": Duty("apps.mptcp.specs:enforcer_spec", "apps.mptcp.specs:enforcer_words"),
}


def spec_function(role: str) -> Callable[[Any], Spec | None]:
    """Return the function that says what a device shall do in a role."""
    return cast("Callable[[Any], Spec | None]", _function(SPECS[role].spec))


def specs_of(role: str, devices: Sequence[Any]) -> list[Spec | None]:
    """Return what each of many devices shall do in a role that names ``specs``."""
    return list(_function(SPECS[role].specs)(devices))


def words_function(role: str) -> Callable[[Any, Spec | None], Words]:
    """Return the function that puts a role's spec in words; ``None`` has some too: why there is nothing to do."""
    return cast("Callable[[Any, Spec | None], Words]", _function(SPECS[role].words))


def _function(dotted: str) -> Any:
    module, _, name = dotted.partition(":")
    return getattr(import_module(module), name)
