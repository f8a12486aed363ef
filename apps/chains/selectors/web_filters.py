"""What URL filters mean for others: the block lists that they use, and what their gateways' resolvers must refuse."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from django.db.models import Exists, OuterRef
from django.urls import reverse

from apps.chains.coverage import coverage_of
from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.nfs.web_policy import EVERY_NAME
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.formats.websites import URL_FILTER, allowed_of, blocked_of
from apps.chains.mapping import rule_of
from apps.chains.models import AttachmentPoint, Chain, Deployment, DeploymentRequest, NfType, Plan
from nfvportal.common.name_lists import ALLOWED_MAX, NameFilter, is_plain_name
from nfvportal.plugins import ListUse

Networks = Mapping[str, Sequence[str]]


def list_uses(name: str) -> Iterator[ListUse]:
    """Yield the chains that use a list, as they are defined or as they are deployed."""
    listing = [{"params": {"lists": [name]}}]
    defined = set(Chain.objects.filter(definition__nfs__contains=listing).values_list("name", flat=True))
    devices: dict[str, set[int]] = {chain: set() for chain in defined}
    live = set()
    rows = Deployment.objects.filter(is_installed=True, plan__inputs__nfs__contains=listing)
    is_replaced = Exists(DeploymentRequest.objects.filter(chain=OuterRef("chain")))
    for chain, ids, is_active, is_ending in rows.values_list(
        "chain__name", "device_ids", "is_active", is_replaced
    ):
        devices.setdefault(chain, set()).update(ids.values())
        if is_active and not is_ending:
            live.add(chain)
    for chain, ids in sorted(devices.items()):
        is_ending = chain not in defined | live
        yield ListUse(f"the chain {chain}", reverse("chain", args=[chain]), sorted(ids), is_ending)


def name_filters(networks: Mapping[int, Networks]) -> Iterator[tuple[int, NameFilter]]:
    """Yield the live filters of some gateways that cover whole networks. ``networks``: by gateway."""
    plans: dict[int, list[Plan]] = defaultdict(list)
    live = Deployment.objects.filter(is_active=True, device_ids__classifier__in=list(networks))
    for row in live.select_related("plan__chain__managed").order_by("chain__path"):
        plans[row.device_ids[CLASSIFIER]].append(row.plan)
    slugs = (
        set(NfType.objects.filter(implementation=URL_FILTER).values_list("slug", flat=True)) if plans else ()
    )
    filtering = [
        pk
        for pk, own in plans.items()
        if any(nf["type"] in slugs for plan in own for nf in plan.inputs["nfs"])
    ]
    for point in AttachmentPoint.objects.filter(device__in=filtering).select_related("device"):
        own, skipped = plans[point.device_id], coverage_of(point).skipped
        inspected = {name: each for name, each in networks[point.device_id].items() if name not in skipped}
        rules = [_for_any_service(rule_of(plan.chain, plan)) for plan in own]
        for plan, rule in zip(own, rules, strict=True):
            covered = {name: each for name, each in inspected.items() if _covers(Stack(rules), rule, each[0])}
            for nf in (nf for nf in plan.inputs["nfs"] if nf["type"] in slugs):
                if found := _name_filter(nf["params"], covered):
                    yield point.device_id, found


def _for_any_service(rule: Rule) -> Rule:
    """A chain for port 443 alone needs the resolver's help all the same."""
    return replace(
        rule, match={name: each for name, each in rule.match.items() if name not in ("proto", "dst_port")}
    )


def _covers(stack: Stack, rule: Rule, prefix: str) -> bool:
    traffic = Rule("", {"src": prefix}, 0, 0)
    return rule.covers(traffic) and not any(each.covers(traffic) for each in stack.skipping(rule))


def _name_filter(params: Mapping[str, Any], networks: Networks) -> NameFilter | None:
    if not params.get("filters_dns", True):
        return None
    blocked, exceptions = blocked_of(params), allowed_of(params)
    names = tuple(filter(is_plain_name, blocked.entries))
    sources = [Rule("", {"src": each}, 0, 0) for each in params.get("sources") or ()]
    allowed = {}
    for network, prefixes in networks.items():
        own = {each.name for each in exceptions if each.network in ("", network)} | blocked.exceptions
        is_named = network in [name.lower() for name in params.get("networks") or [network]]
        is_source = not sources or any(each.covers(Rule("", {"src": prefixes[0]}, 0, 0)) for each in sources)
        if is_named and is_source and EVERY_NAME not in own:
            allowed[network] = tuple(sorted(own)[:ALLOWED_MAX])
    lists = tuple(params.get("lists") or ())
    return NameFilter(allowed, names, lists) if allowed and (names or lists) else None
