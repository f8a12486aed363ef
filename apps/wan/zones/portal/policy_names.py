"""Zone rules match sites and networks by name, so a rename can change their verdicts."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from django.db.models import Count

from apps.wan.lan.portal.models import LanNetwork, ZonePolicy
from apps.wan.zones.engine.rules import Endpoint, ZoneRule, is_comment, names_in, parse_rule, rules_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Edit

SECTION = "wan.zone_policies"


def site_edits(old: str, new: str) -> Iterator[Edit]:
    """Yield the edits that rename a site in all policies.

    Raises:
        InvalidInputError: a policy already has rules for the new name.
    """
    for policy in ZonePolicy.objects.filter(rules__icontains="site:"):
        if new in names_in(policy.rules, "site"):
            raise InvalidInputError(
                "name", f"Zone policy {policy} already has rules for site:{new}. Remove them first."
            )
        if old in names_in(policy.rules, "site"):
            yield _edit(policy, Endpoint("site", old), Endpoint("site", new), keeps_old=False)


def network_edits(gateway: str, old: str, new: str) -> Iterator[Edit]:
    """Yield the edit that gives a renamed network the rules that it had, and leaves those of other sites alone.

    Raises:
        InvalidInputError: that is impossible.
    """
    policy = ZonePolicy.objects.filter(users__gateway__name=gateway).first()
    ends = Endpoint("network", old), Endpoint("network", new)
    if policy is None or old == new or _is_equivalent(policy.rules, policy.rules, *ends):
        return
    if new in names_in(policy.rules, "network"):
        raise InvalidInputError(
            "name",
            f"Zone policy {policy} has other rules for network:{new}. Choose another name, or change them first.",
        )
    others = LanNetwork.objects.filter(gateway__lan_settings__zone_policy=policy).exclude(
        gateway__name=gateway
    )
    if clash := others.filter(name=new).first():
        raise InvalidInputError(
            "name",
            f"The rules for {old} in zone policy {policy} would then also apply to {new} of {clash.gateway}.",
        )
    yield _edit(policy, *ends, keeps_old=policy.users.count() > 1)


def name_warnings(records: Sequence[ChangeRecord]) -> Iterator[str]:
    """Yield a sentence for each new name in a rule that matches no network, and for each rename that rules miss."""
    former = {
        each.object_id: each.before.get("rules", ())
        for each in records
        if each.section == SECTION and "rules" in each.after
    }
    policies = ZonePolicy.objects.filter(pk__in=former).annotate(user_count=Count("users")).order_by("name")
    added = {
        each: names_in(each.rules, "network") - names_in(former[str(each.pk)], "network") for each in policies
    }
    networks = LanNetwork.objects.order_by().filter(name__in=set().union(*added.values()))
    found = set(networks.values_list("gateway__lan_settings__zone_policy", "name").distinct())
    anywhere = {name for _, name in found}
    for each, names in added.items():
        missing = (
            {name for name in names if (each.pk, name) not in found} if each.user_count else names - anywhere
        )
        for name in sorted(missing):
            yield f"No site of zone policy {each} has a network {name}, so the rules for that name have no effect."
    for record in records:
        kind = {"sites": "site", "wan.networks": "network"}.get(record.section)
        if kind and record.action == "update" and "name" in record.after:
            old, new = Endpoint(kind, record.before["name"]), Endpoint(kind, record.after["name"])
            for policy in ZonePolicy.objects.filter(
                **({} if kind == "site" else {"users__gateway__name": record.key[0]})
            ):
                if not _is_equivalent(former.get(str(policy.pk), policy.rules), policy.rules, old, new):
                    yield f"Zone policy {policy} has other rules for {new} than it had for {old}. Update them."


def _renamed(rule: ZoneRule, old: Endpoint, new: Endpoint) -> ZoneRule:
    source, destination = (new if each == old else each for each in (rule.source, rule.destination))
    return replace(rule, source=source, destination=destination)


def _is_equivalent(before: Iterable[str], after: Iterable[str], old: Endpoint, new: Endpoint) -> bool:
    """Whether the rules that can match are the same, with only the old name before and only the new one after."""
    first, second = (
        [
            replace(_renamed(rule, old, new), comment="")
            for rule in rules_of(lines)
            if absent not in (rule.source, rule.destination)
        ]
        for lines, absent in ((before, new), (after, old))
    )
    return first == second


def _edit(policy: ZonePolicy, old: Endpoint, new: Endpoint, *, keeps_old: bool) -> Edit:
    lines = []
    for line in policy.rules:
        renamed = line if is_comment(line) else str(_renamed(parse_rule("", line), old, new))
        lines += [line, renamed] if keeps_old and renamed != line else [renamed]
    return Edit(SECTION, policy.pk, {"rules": lines}, {"rules": policy.rules})
