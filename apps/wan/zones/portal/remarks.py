"""Finds the zone rules that do less, or more, at a site than they seem to."""

from collections.abc import Iterator, Sequence
from functools import cache
from itertools import islice
from typing import Final

from django.contrib.auth.models import User

from apps.wan.formats.lan_ipv6 import changing_among, is_partly_named
from apps.wan.formats.remote_spec import REMOTE_INTERFACE
from apps.wan.lan.portal.models import LanNetwork, ZonePolicy
from apps.wan.lan.portal.selectors import LanStatus
from apps.wan.lan.portal.specs import groups_of
from apps.wan.shared.engine.addresses import of_version
from apps.wan.shared.engine.site_prefixes import containing
from apps.wan.zones.engine.rules import Endpoint, ZoneRule, rules_of
from apps.wan.zones.portal.delegated import delegations_in, lasting_form
from apps.wan.zones.portal.selectors import hidden_rules
from nfvportal.common.inputs.groups import host_names_in, prefixes_in
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.lists.selectors import empty_lists

GATEWAYS_REVIEWED = WARNINGS_MAX = 5
_SECTION: Final = "wan.zone_policies"


class Remarks:
    """Those on the rules of one gateway."""

    def __init__(self, status: LanStatus, rules: Sequence[ZoneRule]) -> None:
        self._gateway, self._networks, self._rules = status.gateway, status.networks, rules
        self._groups, self._hidden = groups_of(rules), hidden_rules(rules, status)
        named = {name for rule in rules for name in rule.names("site")}
        self._sites = set(Site.objects.filter(name__in=named).values_list("name", flat=True))
        self._routes = list(self._gateway.static_routes.all()) if rules else []
        self._public = {f"{each.address}/32": each for each in self._gateway.public_addresses.all() if rules}
        self._delegated = delegations_in(status.report)
        self._lack_of, self._changing_in = cache(self._missing), cache(self._changing)
        self._home_of, self._widened = cache(self._home), cache(self._widening)

    def of(self, at: int) -> str:
        """Return what is wrong with the rule at an index; empty if nothing is."""
        rule = self._rules[at]
        found = self._lack_of(rule.action, rule.source) or self._lack_of(rule.action, rule.destination)
        return found or self.surprise(at)

    def surprise(self, at: int) -> str:
        """Do the same, apart from names that the site lacks."""
        rule = self._rules[at]
        if at in self._hidden:
            return f"Never matches: rule {self._hidden[at] + 1} takes all its traffic."
        if public := self._public.get(rule.destination.value):
            inner = public.host or "of the forward's target"
            return f"No effect: rules see a packet after NAT, so name the address {inner}."
        if changing := self._changing_in(rule.source) or self._changing_in(rule.destination):
            form = lasting_form(changing, self._delegated, self._networks)
            return f"It stops matching when the provider changes the prefix of {changing}; {form}."
        if rule.action != "deny":
            return ""
        if (home := self._home_of(rule.source)) and home == self._home_of(rule.destination):
            return f"Not enforced: both ends are in or behind the network {home}, so they can bypass the gateway."
        if names := self._widened(rule.source):
            return f"In IPv6, it applies to all hosts of {names}."
        names = self._widened(rule.destination)
        return (
            names and f"In IPv6, it also applies to the other hosts of {names} that have no open IPv6 ports."
        )

    def _missing(self, action: str, end: Endpoint) -> str:
        kind, name = end
        if kind == "network" and all(row.name != name for row in self._networks):
            return f"No effect: this site has no network {name}."
        if kind == "site" and name not in self._sites:
            effect = "applies to all sites" if action == "deny" else "has no effect"
            return f"There is no site {name}, so this rule {effect}."
        if kind == "peer" and not self._gateway.ipsec_peers.filter(name=name).exists():
            return f"No effect: this site has no IPsec peer {name}."
        if kind == "person" and not User.objects.filter(username__iexact=name).exists():
            return f"No effect until there is a user {name}."
        if kind == "list" and empty_lists([name]):
            return f"No effect: the list {name} has no entries yet."
        return ""

    def _changing(self, end: Endpoint) -> str:
        """Return an address of an end that a provider has delegated, and that no network has as a fixed one."""
        fixed = [prefix for row in self._networks for prefix in row.prefixes]
        named = of_version(6, prefixes_in(end.members(self._groups))) if self._delegated else ()
        return changing_among(named, self._delegated, fixed)

    def _home(self, end: Endpoint) -> str:
        """Return the network that has all hosts of an end, also behind its routers. Remote devices pass the gateway."""
        members = end.members(self._groups)
        prefixes = () if host_names_in(members) else prefixes_in(members)
        for row in (each for each in self._networks if each.interface != REMOTE_INTERFACE):
            own = self._with_routed(row)
            if end == ("network", row.name) or (prefixes and all(containing(each, own) for each in prefixes)):
                return row.name
        return ""

    def _with_routed(self, row: LanNetwork) -> list[str]:
        own = row.prefixes
        return [*own, *(each.prefix for each in self._routes if containing(each.via, own))]

    def _widening(self, end: Endpoint) -> str:
        """Return the networks with IPv6 of which an end names a part; see ``Counterparts``."""
        rows = [each for each in self._networks if each.ipv6_subnet is not None or each.address6]
        named = prefixes_in(end.members(self._groups)) if rows else ()
        names = [each.name for each in rows if is_partly_named(each.prefixes[0], named)]
        return ", ".join(names)


def rule_warnings(records: Sequence[ChangeRecord]) -> Iterator[str]:
    """Yield the surprises of the rules that a change adds, at the first few gateways of their policies."""
    former = {
        each.object_id: set(rules_of(each.before.get("rules", ())))
        for each in records
        if each.section == _SECTION and "rules" in each.after
    }
    gateways = Device.objects.filter(lan_settings__zone_policy__in=list(former))
    for gateway in gateways.select_related("lan_settings__zone_policy")[:GATEWAYS_REVIEWED] if former else ():
        policy = gateway.lan_settings.zone_policy
        assert isinstance(policy, ZonePolicy)
        rules = rules_of(policy.rules)
        remarks = Remarks(LanStatus(gateway), rules)
        added = (at for at, rule in enumerate(rules) if rule not in former[str(policy.pk)])
        found = (f"Rule {at + 1} at {gateway}: {words}" for at in added if (words := remarks.surprise(at)))
        yield from islice(found, WARNINGS_MAX)
