"""The zone policies and port forwards that name groups of addresses or ports."""

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Final

from django.db.models import Q

from apps.wan.formats.lan_spec import HEADQUARTERS
from apps.wan.forwards.portal.checks import forward_groups_check
from apps.wan.forwards.portal.services import forwards_check
from apps.wan.lan.portal.models import PortForward, ZonePolicy
from apps.wan.standby.portal.models import Standby
from apps.wan.zones.engine.rules import MAX_GROUP_MEMBERS, ZoneRule, rules_of
from apps.wan.zones.portal.delegated import undelegated_check
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import ADDRESSES, MAX_HOST_NAMES, Groups, prefixes_in
from nfvportal.plugins import GroupUse
from nfvportal.portal.config.section import object_url
from nfvportal.portal.lists.groups import groups_required

_LIKELY: Final = "addresses:|ports:"


def policy_groups_check(rules: Collection[ZoneRule]) -> Groups:
    """Return the groups of some rules. Raise ``InvalidInputError`` unless they exist, and fit a gateway together."""
    references = {each for rule in rules for each in rule.references}
    groups = groups_required("rules", references)
    if sum(map(len, groups.values())) > MAX_GROUP_MEMBERS:
        raise InvalidInputError(
            "rules", f"its groups can have at most {MAX_GROUP_MEMBERS:,} members together"
        )
    if len({name for rule in rules for name in rule.host_names(groups)}) > MAX_HOST_NAMES:
        raise InvalidInputError(
            "rules", f"can have at most {MAX_HOST_NAMES} host names, with those of its groups"
        )
    return groups


def group_uses() -> Iterator[GroupUse]:
    """Yield each, with the gateways that have its groups."""
    standbys = dict(Standby.objects.exclude(device=None).values_list("gateway", "device"))
    for policy in ZonePolicy.objects.filter(rules__iregex=_LIKELY).prefetch_related("users"):
        rules, url = rules_of(policy.rules), object_url("wan.zone_policies", policy.pk)
        references = {each for rule in rules for each in rule.references}
        gateways = _with_standbys([each.gateway_id for each in policy.users.all()], standbys)
        yield GroupUse(
            f"the zone policy {policy}", url, references, gateways, partial(_policy_check, rules, gateways)
        )
    forwards = PortForward.objects.filter(Q(ports__iregex=_LIKELY) | Q(sources__iregex=_LIKELY))
    for row in forwards.select_related("gateway__site"):
        hubs = row.gateway.pairs_a.values_list("gateway_b", flat=True) if row.via == HEADQUARTERS else ()
        title, url = f"the port forward {row} of {row.gateway.site}", object_url("wan.port_forwards", row.pk)
        gateways = _with_standbys([row.gateway_id, *hubs], standbys)
        yield GroupUse(title, url, row.references, gateways, partial(_forward_check, row))


def _with_standbys(gateway_ids: list[int], standbys: Mapping[int, int]) -> list[int]:
    return [*gateway_ids, *(standbys[pk] for pk in gateway_ids if pk in standbys)]


def _policy_check(rules: Collection[ZoneRule], gateway_ids: list[int]) -> None:
    members = (own for name, own in policy_groups_check(rules).items() if name.startswith(ADDRESSES))
    named = [each for own in members for each in prefixes_in(own) if ":" in each]
    undelegated_check("rules", named, gateway_ids)


def _forward_check(row: PortForward) -> None:
    forward_groups_check(row)
    forwards_check(row.gateway, row)
