"""Plans the edits that make some networks of a gateway pass one more network function.

Where their traffic already passes such a function, that one gets the new settings. Otherwise the function joins a chain
that all of this traffic passes, because flows in two chains are not offloaded. Failing that, it gets its own chain.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass
from itertools import count
from typing import Any, Final

from django.utils.text import slugify

from apps.chains.coverage import coverage_of
from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.nfs.web_policy import EVERY_NAME
from apps.chains.formats.definition import NfJson
from apps.chains.formats.websites import allowed_of
from apps.chains.mapping import definition_of
from apps.chains.models import AttachmentMode, Chain
from apps.chains.selectors import implementations_by_type
from apps.chains.selectors.attachments import servers_reached
from apps.chains.selectors.readiness import chains_for, lacks_suricata
from apps.chains.services.deployment_requests import chains_with_state, deployment_state
from apps.chains.specs import CLASSIFIER_ROLE, SERVER_ROLE, attachment_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.name_lists import is_allowed
from nfvportal.portal.config.section import Edit
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import network_prefixes, routed_networks

RATE_PPS: Final = 1000
# After these, a function no longer sees the hosts' own addresses or packets.
_REWRITING: Final = ("nat", "load_balancer", "vpn", "nginx_cache")


@dataclass(frozen=True, slots=True)
class Function:
    """What a task adds.

    Args:
        name: of the NF, and the end of a new chain's name.
        title: of a new chain.
        is_shared: its settings suit any network, so one instance serves them all.
        role: a further role for the machine that runs it.
    """

    type: str
    name: str
    title: str
    params: Mapping[str, Any]
    is_shared: bool = False
    role: str = ""


def chains_at(device: Device) -> list[Chain]:
    """Return the chains that run at an attachment point, or are requested to."""
    rows = chains_with_state().filter(chains_for(device))
    return [row for row in rows.select_related("managed") if deployment_state(row) is not False]


def own_chains_at(device: Device) -> list[Chain]:
    """Return those of ``chains_at`` that no other app manages."""
    return [chain for chain in chains_at(device) if not hasattr(chain, "managed")]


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
        chain.path or 0,
        is_managed=managed is not None,
        skips_site_chain=managed is not None and managed.skips_site_chain,
        skips=definition["skips"],
        copy_of=definition["copy_of"],
        site_networks=prefixes,
    )


def insertion_index(nfs: Sequence[NfJson]) -> int:
    """Return the last place in a chain at which a function sees the hosts' own addresses and packets."""
    implementations = implementations_by_type()
    return next((at for at, nf in enumerate(nfs) if implementations[nf["type"]] in _REWRITING), len(nfs))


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
        self._stack = Stack(rules.values())
        self._rules = {row: rule for row, rule in rules.items() if not rule.is_managed}
        # The definitions as they shall be, and by network, or "" for all, the traffic that still lacks the function.
        self._drafts = {row: deepcopy(definition_of(row)) for row in self._rules}
        self._lacking = {name: self._rule_for([name]) for name in self._networks} or {"": self._wanted}
        self.notices: list[str] = []

    def edits(self) -> list[Edit]:
        """Return the edits.

        Raises:
            InvalidInputError: the function cannot be added without changing what a chain does now.
        """
        edits = [*self._roles(), *self._attachment()]
        for rule in self._stack.rules:
            if rule.skips_site_chain and rule.meets(self._wanted):
                self.notices.append(f"Traffic of the managed chain {rule.chain} skips the new function.")
        self._update_copies()
        if self._lacking and not (self._widen_copy() or self._join_chain()):
            edits.append(self._new_chain())
        return [*edits, *self._changed_chains()]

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
            changed = {"skipped_networks": [each for each in point.skipped_networks if each not in missing]}
        else:
            changed = {
                "other_interfaces": sorted({*point.other_interfaces, *map(interfaces.__getitem__, missing)})
            }
        yield Edit("chains.attachment_points", point.pk, {"device": gateway.name, **changed})

    def _copies(self) -> Iterator[tuple[Chain, NfJson]]:
        """Yield the functions of this type that some of the wanted traffic passes."""
        for chain, rule in self._rules.items():
            for nf in self._drafts[chain]["nfs"] if rule.meets(self._wanted) else ():
                scope = self._rule_for(nf["params"].get("networks", ()))
                if (
                    nf["type"] == self._function.type
                    and not nf["params"].get("sources")
                    and scope.meets(self._wanted)
                ):
                    yield chain, nf

    def _reaches(self, chain: Chain, traffic: Rule, unless: Collection[str] = ()) -> bool:
        """Whether all of some traffic passes a chain, or skips it for one of the chains ``unless``."""
        rule = self._rules[chain]
        skipping = (one for one in self._stack.skipping(rule) if not one.is_managed)
        return rule.covers(traffic) and not any(
            one.meets(traffic) for one in skipping if one.chain not in unless
        )

    def _update_copies(self) -> None:
        """Give the new settings to the functions that the traffic passes, where that harms no other network."""
        function, copies = self._function, list(self._copies())
        holders = [
            chain.name for chain, nf in copies if function.is_shared and not nf["params"].get("networks")
        ]
        for chain, nf in copies:
            scope, merged = (
                self._rule_for(nf["params"].get("networks", ())),
                _merged(nf["params"], function.params),
            )
            served = [
                name
                for name, part in self._lacking.items()
                if scope.covers(part) and self._reaches(chain, part, holders)
            ]
            is_within = self._wanted.covers(scope) or self._wanted.covers(self._rules[chain])
            if not (function.is_shared or (served and (is_within or merged == nf["params"]))):
                continue
            if merged != nf["params"] and not is_within:
                self.notices.append(
                    f"The new settings of {nf['name']} apply to all its traffic in the chain {chain}."
                )
            nf["params"] = self._without_exceptions(merged)
            self._lacking = {name: part for name, part in self._lacking.items() if name not in served}

    def _without_exceptions(self, params: dict[str, Any]) -> dict[str, Any]:
        """Return a filter's parameters without the exceptions that a new block contradicts."""
        blocked = self._function.params.get("blocked", ())
        if not (blocked and params.get("allowed")):
            return params
        kept = []
        for line in params["allowed"]:
            own = allowed_of({"allowed": [line]})
            applying = {
                each.name for each in own if each.network in ("", *(self._networks or [each.network]))
            }
            if own and all(each.name in blocked and each.name in applying for each in own):
                continue
            kept.append(line)
            if any(is_allowed(name, applying) for name in blocked) or EVERY_NAME in applying:
                self.notices.append(f"The exception “{line}” stays, and wins over this block.")
        return {**params, "allowed": kept}

    def _widen_copy(self) -> bool:
        """Let a shared function that serves some networks serve the others too; return whether one can."""
        for chain, nf in self._copies() if self._function.is_shared else ():
            draft, own = self._drafts[chain], nf["params"].get("networks")
            if own and all(self._reaches(chain, part) for part in self._lacking.values()):
                nf["params"]["networks"] = sorted({*own, *self._lacking}) if self._networks else []
                return True
            is_alone = len(draft["nfs"]) == 1 and not (own or draft["skips"] or draft["is_one_way"])
            if (
                is_alone
                and draft["match"].keys() == {"networks"}
                and not self._stack.skipping(self._rules[chain])
            ):
                networks = sorted({*draft["match"]["networks"], *self._lacking})
                draft["match"] = {"networks": networks} if self._networks else {}
                return True
        return False

    def _join_chain(self) -> bool:
        """Add the function to a chain that all the remaining traffic passes; return whether there is one."""
        function, networks = self._function, list(filter(None, self._lacking))
        # While Suricata is not installed, its chain waits. That must hold up no other function.
        if self._partial_copies() or lacks_suricata([function.type], self._gateway):
            return False
        for chain, draft in self._drafts.items():
            # With a return path, a chain that skips another one would take connections from outside away from it.
            is_fixed = (
                draft["copy_of"] or draft["is_one_way"] or draft["skips"] or deployment_state(chain) is None
            )
            is_fixed = is_fixed or lacks_suricata([nf["type"] for nf in draft["nfs"]], self._gateway)
            if is_fixed or not all(self._reaches(chain, part) for part in self._lacking.values()):
                continue
            scope = {} if self._rule_for(networks).covers(self._rules[chain]) else {"networks": networks}
            added: Any = {
                "name": unused_name(function.name, {nf["name"] for nf in draft["nfs"]}),
                "type": function.type,
                "params": {**function.params, **scope},
            }
            draft["nfs"].insert(insertion_index(draft["nfs"]), added)
            return True
        return False

    def _partial_copies(self) -> list[Chain]:
        """Return the chains that pass a part of the remaining traffic through the shared function."""
        return [
            chain
            for chain, nf in (self._copies() if self._function.is_shared else ())
            if not nf["params"].get("networks")
            and not self._stack.skipping(self._rules[chain])
            and any(self._rules[chain].meets(part) for part in self._lacking.values())
        ]

    def _new_chain(self) -> Edit:
        function, site = self._function, self._gateway.site
        stem = f"{slugify(site.name.replace('_', '-'))[:40]}-{function.name}"
        # An earlier chain of that name may have been deleted, and still be skipped.
        skipped = {name for draft in self._drafts.values() for name in draft["skips"]}
        name = unused_name(stem, self._taken_names | skipped)
        self._taken_names.add(name)
        for chain in dict.fromkeys(self._partial_copies()):
            self._drafts[chain]["skips"].append(name)
            self.notices.append(f"The chain {chain} has this function already, so its traffic skips {name}.")
        values = {
            "name": name,
            "title": f"{function.title} at {site}"[:200],
            "attachment": self._gateway.name,
            "match": {"networks": list(self._lacking)} if self._networks else {},
            "rate_pps": RATE_PPS,
            "replan": "off",
            "nfs": [{"name": function.name, "type": function.type, "params": dict(function.params)}],
            "deployed": True,
        }
        return Edit("chains.chains", None, values)

    def _changed_chains(self) -> Iterator[Edit]:
        for chain, draft in self._drafts.items():
            before = dict(definition_of(chain))
            if values := {name: value for name, value in draft.items() if value != before[name]}:
                require_live(chain)
                if origin := draft["copy_of"]:
                    self.notices.append(
                        f"The next rollout of {origin} undoes this change in its copy {chain}."
                    )
                yield Edit("chains.chains", chain.pk, {**values, "deployed": True})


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


def unused_name(name: str, taken: Collection[str]) -> str:
    """Return a name, with a number if it is taken."""
    names = (name if number == 1 else f"{name}-{number}" for number in count(1))
    return next(each for each in names if each not in taken)
