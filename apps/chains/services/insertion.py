"""Plans the edits that make some networks of a gateway pass one more network function.

A packet takes only the chain with the highest precedence. So the function joins every chain that takes traffic of
these networks, and a new chain below all others takes the rest. No packet then leaves a function that it passed before.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

from django.utils.text import slugify

from apps.chains.coverage import coverage_of
from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.plane.return_path import functions_back
from apps.chains.engine.plane.shim import PATH_MAX
from apps.chains.formats.definition import Definition, definition_parse
from apps.chains.mapping import definition_of, engine_chain
from apps.chains.models import AttachmentMode, Chain
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.attachments import servers_reached
from apps.chains.selectors.readiness import chains_for
from apps.chains.services.analysis import types_of
from apps.chains.services.deployment_requests import chains_with_state, deployment_state
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import network_prefixes, routed_networks

PRIORITY_MIN: Final = -100
RATE_PPS: Final = 1000
# After these, a function no longer sees the hosts' own addresses or packets.
_REWRITING: Final = ("nat", "load_balancer", "vpn", "nginx_cache")


@dataclass(frozen=True, slots=True)
class Function:
    """What a task adds.

    Args:
        name: of the NF, and the end of a new chain's name.
        title: of a new chain.
        protocols: the only ones that it acts on; empty for all.
        role: a further role for the machine that runs it.
    """

    type: str
    name: str
    title: str
    params: Mapping[str, Any]
    protocols: Collection[str] = ()
    role: str = ""


def chains_at(device: Device) -> list[Chain]:
    """Return the chains that run at an attachment point, or are requested to."""
    rows = chains_with_state().filter(chains_for(device))
    return [row for row in rows.select_related("managed") if deployment_state(row) is not False]


def require_live(chain: Chain) -> None:
    """Raise ``InvalidInputError`` if deploying a chain would also deploy saved changes that are not live."""
    if deployment_state(chain) is None:
        limit = f"The chain {chain} has saved changes that are not live. Apply or undo them first."
        raise InvalidInputError("", limit)


def rule_at(chain: Chain, prefixes: Mapping[str, Sequence[str]]) -> Rule:
    """Return which packets the newest version of a chain takes, at a site with these networks."""
    definition, managed = definition_of(chain), getattr(chain, "managed", None)
    return Rule(
        chain.name,
        definition["match"],
        definition["priority"],
        chain.path or PATH_MAX + 1,
        is_managed=managed is not None,
        is_stacked=managed is not None and not managed.skips_site_chain,
        site_networks=prefixes,
    )


class Insertion:
    """The edits for one gateway.

    Args:
        networks: names that the gateway has; empty for all its traffic.
        on_failure: of an attachment point that has to be added.
        taken_names: of all chains. A new chain's name is added.

    Attributes:
        notices: what the user should know before confirming.
    """

    def __init__(
        self,
        gateway: Device,
        networks: Sequence[str],
        function: Function,
        on_failure: str,
        taken_names: set[str],
    ) -> None:
        self._gateway, self._networks, self._function = gateway, sorted(networks), function
        self._on_failure, self._taken_names = on_failure, taken_names
        self._prefixes = network_prefixes(gateway)
        self._wanted = self._rule_for(self._networks)
        rules = {row: rule_at(row, self._prefixes) for row in chains_at(gateway)}
        self._rules = {row: rule for row, rule in rules.items() if not rule.is_stacked}
        self.notices: list[str] = []

    def edits(self) -> list[Edit]:
        """Return the edits.

        Raises:
            InvalidInputError: the function cannot be added without changing what a chain does now.
        """
        edits = [*self._roles(), *self._attachment()]
        for chain, rule in self._rules.items():
            protocols = self._function.protocols
            is_relevant = not protocols or rule.match.get("proto") in (None, *protocols)
            if not (is_relevant and rule.meets(self._wanted)):
                continue
            if rule.is_managed:
                self.notices.append(f"Traffic of the managed chain {chain} skips the new function.")
            else:
                edits.append(self._extension(chain, rule))
        return [*edits, *self._new_chain()]

    def _rule_for(self, networks: Sequence[str]) -> Rule:
        return Rule("", {"networks": networks} if networks else {}, 0, 0, site_networks=self._prefixes)

    def _roles(self) -> Iterator[Edit]:
        gateway, role = self._gateway, self._function.role
        wanted = [CLASSIFIER_ROLE]
        if CLASSIFIER_ROLE not in gateway.roles or not servers_reached(gateway).exists():
            wanted.append(SERVER_ROLE)
        if role and SERVER_ROLE in (*gateway.roles, *wanted):
            wanted.append(role)
        if added := [each for each in wanted if each not in gateway.roles]:
            yield Edit("devices", gateway.pk, {"roles": [*gateway.roles, *added]}, {"roles": gateway.roles})

    def _attachment(self) -> Iterator[Edit]:
        gateway, interfaces = self._gateway, routed_networks(self._gateway)
        if not interfaces:
            raise InvalidInputError("", f"{gateway} has no LAN network yet. Add one on the site's LAN tab.")
        point = attachment_of(gateway)
        if CLASSIFIER_ROLE not in gateway.roles:
            values = {
                "device": gateway.name,
                "mode": AttachmentMode.ROUTED.value,
                "lan_interface": min(interfaces.values()),
                "wan_interface": "",
                "covers_all_networks": True,
                "on_failure": self._on_failure,
            }
            yield Edit("chains.attachment_points", point.pk, values)
            return
        covered = coverage_of(point).interfaces
        if not (
            missing := [name for name in self._networks or interfaces if interfaces[name] not in covered]
        ):
            return
        # Inspecting them would also send their traffic through existing chains, which may deny it.
        if chains := [
            chain.name for chain, rule in self._rules.items() if rule.meets(self._rule_for(missing))
        ]:
            self.notices.append(f"{', '.join(missing)} at {gateway} will also pass {', '.join(chains)}.")
        if point.covers_all_networks:
            values = {"skipped_networks": [each for each in point.skipped_networks if each not in missing]}
        else:
            values = {
                "other_interfaces": sorted({*point.other_interfaces, *map(interfaces.__getitem__, missing)})
            }
        yield Edit("chains.attachment_points", point.pk, {"device": gateway.name, **values})

    def _extension(self, chain: Chain, rule: Rule) -> Edit:
        require_live(chain)
        before = definition_of(chain)
        nfs = self._with_function(chain, [] if self._wanted.covers(rule) else self._networks)
        values: dict[str, Any] = {"nfs": nfs, "deployed": True}
        if self._would_take_inbound(rule, before, definition_parse({**before, "nfs": nfs})):
            values["is_one_way"] = True
            self.notices.append(
                f"The chain {chain} stays one way, so that connections from outside keep their chain. "
                f"Its {self._function.name} sees only outbound packets."
            )
        if origin := before["copy_of"]:
            self.notices.append(f"The next rollout of {origin} removes the function from its copy {chain}.")
        return Edit("chains.chains", chain.pk, values)

    def _with_function(self, chain: Chain, networks: Sequence[str]) -> list[Any]:
        """Return a chain's NFs with the function for some networks. One that is there for the same ones grows."""
        function, nfs = self._function, deepcopy(definition_of(chain)["nfs"])
        for nf in nfs:
            params = nf["params"]
            if (
                nf["type"] == function.type
                and params.get("networks", []) == networks
                and not params.get("sources")
            ):
                nf["params"] = _merged(params, function.params)
                return list(nfs)
        implementations = implementations_by_type()
        at = next((at for at, nf in enumerate(nfs) if implementations[nf["type"]] in _REWRITING), len(nfs))
        added = {
            "name": _unused(function.name, {nf["name"] for nf in nfs}),
            "type": function.type,
            "params": {**function.params, **({"networks": networks} if networks else {})},
        }
        return [*nfs[:at], added, *nfs[at:]]

    def _would_take_inbound(self, rule: Rule, before: Definition, after: Definition) -> bool:
        """Whether a chain would gain a return path, and with it the inbound connections of a chain below it."""
        below = [
            chain for chain, other in self._rules.items() if other.rank > rule.rank and other.meets(rule)
        ]
        is_gaining = _has_return_path(after) and not _has_return_path(before)
        return is_gaining and any(_has_return_path(definition_of(chain)) for chain in below)

    def _new_chain(self) -> Iterator[Edit]:
        parts = {name: self._rule_for([name]) for name in self._networks} or {"": self._wanted}
        rest = [
            name for name, part in parts.items() if not any(one.covers(part) for one in self._rules.values())
        ]
        if not rest:
            return
        priority = min([0, *(rule.priority for rule in self._rules.values())]) - 1
        if priority < PRIORITY_MIN:
            limit = f"A chain at {self._gateway} has the priority {PRIORITY_MIN}. Raise it, so that one fits below."
            raise InvalidInputError("", limit)
        function, site = self._function, self._gateway.site
        name = _unused(f"{slugify(site.name.replace('_', '-'))[:40]}-{function.name}", self._taken_names)
        self._taken_names.add(name)
        values = {
            "name": name,
            "title": f"{function.title} at {site}"[:200],
            "attachment": self._gateway.name,
            "match": {"networks": rest} if self._networks else {},
            "priority": priority,
            "rate_pps": RATE_PPS,
            "replan": "off",
            "nfs": [{"name": function.name, "type": function.type, "params": dict(function.params)}],
            "deployed": True,
        }
        yield Edit("chains.chains", None, values)


def _has_return_path(definition: Definition) -> bool:
    return bool(functions_back(engine_chain(definition, types_of(definition))))


def _merged(params: Mapping[str, Any], added: Mapping[str, Any]) -> dict[str, Any]:
    """Return parameters with more items in their lists. Dropping never becomes less strict."""
    merged = {**params, **added}
    for name, value in added.items():
        if isinstance(value, list):
            merged[name] = list(dict.fromkeys([*params.get(name, ()), *value]))
    if "drop_severity" in added:
        order = ("none", "high", "medium", "low")
        merged["drop_severity"] = max(
            params.get("drop_severity", "none"), added["drop_severity"], key=order.index
        )
    return merged


def _unused(name: str, taken: Collection[str]) -> str:
    names = (name if number == 1 else f"{name}-{number}" for number in count(1))
    return next(each for each in names if each not in taken)
