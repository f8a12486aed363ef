"""How the live chains at an attachment point combine, and what a plan would change about that."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.analysis.stack import Stack
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.mapping import rule_of
from apps.chains.models import Chain, Deployment, Plan
from apps.chains.selectors.attachments import deployments_beside
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Device


@dataclass(frozen=True, slots=True)
class Stacking:
    """The site chains that match some of a chain's traffic, by name."""

    runs_after: tuple[str, ...] = ()
    bypasses: tuple[str, ...] = ()


def live_rules(classifiers: Iterable[Device]) -> dict[Device, dict[Chain, Rule]]:
    """Return the rules of the live chains at some classifiers."""
    by_id = {device.pk: device for device in classifiers}
    live = Deployment.objects.filter(is_active=True, device_ids__classifier__in=list(by_id))
    found: dict[Device, dict[Chain, Rule]] = defaultdict(dict)
    for row in live.select_related("chain__managed", "plan"):
        found[by_id[row.device_ids[CLASSIFIER]]][row.chain] = rule_of(row.chain, row.plan)
    return found


def stackings(live: Mapping[Device, Mapping[Chain, Rule]]) -> dict[Chain, Stacking]:
    """Return an entry for each chain among ``live_rules``."""
    found = {}
    for rules in live.values():
        stack = Stack(rules.values())
        for chain, rule in rules.items():
            skipped = stack.skipped_by(rule)
            earlier = [one for one in stack.rules[: stack.rules.index(rule)] if not one.is_managed]
            passed = [one for one in earlier if one not in skipped and one.meets(rule)]
            found[chain] = Stacking(
                runs_after=tuple(sorted(one.chain for one in passed if not stack.skips(one, rule))),
                bypasses=tuple(sorted(one.chain for one in skipped)),
            )
    return found


def stacking_of(chain: Chain) -> Stacking:
    """Return how one chain combines with the site's chains; empty unless it is live."""
    ids = chain.deployments.filter(is_active=True).values_list("device_ids", flat=True)
    classifiers = Device.objects.filter(pk__in=[each[CLASSIFIER] for each in ids])
    return stackings(live_rules(classifiers)).get(chain, Stacking())


def plans_with(plan: Plan) -> dict[str, Plan]:
    """Return a plan and the live plans of the other chains at its attachment point, by chain."""
    others = deployments_beside(plan).filter(is_active=True).select_related("plan__chain__managed")
    return {each.chain.name: each for each in (*(row.plan for row in others), plan)}


def stack_of(plans: Iterable[Plan]) -> Stack:
    """Return the stack of some plans at one attachment point."""
    return Stack(rule_of(plan.chain, plan) for plan in plans)


def sharing_notes(plan: Plan) -> Iterator[str]:
    """Yield what happens to the traffic that a plan shares with live chains."""
    plans = plans_with(plan)
    stack, name = stack_of(plans.values()), plan.chain.name
    for rule in stack.rules:
        for other in (one for one in stack.skipped_by(rule) if name in (rule.chain, one.chain)):
            functions = ", ".join(nf["name"] for nf in plans[other.chain].inputs["nfs"])
            yield f"Traffic of {rule.chain} skips {functions} of {other.chain}"
    for first, second in stack.shared():
        if name in (first.chain, second.chain):
            yield f"Traffic that matches both passes {first.chain}, and then {second.chain}; it is not offloaded"


def translations_check(plan: Plan) -> None:
    """Raise ``InvalidInputError`` if a plan and a live chain would both translate the addresses of some traffic."""
    for first, second in stack_of(plans_with(plan).values()).conflicts():
        if plan.chain.name in (first.chain, second.chain):
            limit = (
                f"{first.chain} and {second.chain} both translate addresses, so {first.chain} would hide traffic "
                f"from {second.chain}. Separate their matches, or set one to skip the other"
            )
            raise InvalidInputError("plan", limit)
