"""How managed chains combine with the site's chains: a stacked chain runs after them, any other replaces them."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from apps.chains.engine.analysis.overlap import Rule
from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.mapping import rule_of
from apps.chains.models import Chain, Deployment
from nfvportal.portal.inventory.models import Device


@dataclass(frozen=True, slots=True)
class Stacking:
    """The site chains that match some of a managed chain's traffic, by name."""

    runs_after: tuple[str, ...] = ()
    bypasses: tuple[str, ...] = ()


def live_rules(classifiers: Iterable[Device]) -> dict[Device, dict[Chain, Rule]]:
    """Return the rules of the live chains at some classifiers. One query."""
    by_id = {device.pk: device for device in classifiers}
    live = Deployment.objects.filter(is_active=True, device_ids__classifier__in=list(by_id))
    found: dict[Device, dict[Chain, Rule]] = defaultdict(dict)
    for row in live.select_related("chain__managed", "plan").defer("chain__definition", "plan__inputs"):
        device, rule = by_id[row.device_ids[CLASSIFIER]], rule_of(row.chain, row.plan)
        found[device][row.chain] = rule
    return found


def stackings(live: Mapping[Device, Mapping[Chain, Rule]]) -> dict[Chain, Stacking]:
    """Return an entry for each managed chain among ``live_rules``."""
    found = {}
    for rules in live.values():
        of_site = [rule for rule in rules.values() if not rule.is_managed]
        for chain, rule in rules.items():
            if not rule.is_managed:
                continue
            met = sorted((one for one in of_site if one.meets(rule)), key=lambda one: one.chain)
            if rule.is_stacked:
                found[chain] = Stacking(runs_after=tuple(one.chain for one in met))
                continue
            bypasses = tuple(one.chain for one in met if rule.rank < one.rank)
            found[chain] = Stacking(bypasses=bypasses)
    return found


def stacking_of(chain: Chain) -> Stacking:
    """Return how one managed chain combines with the site's chains; empty unless it is live."""
    ids = chain.deployments.filter(is_active=True).values_list("device_ids", flat=True)
    classifiers = Device.objects.filter(pk__in=[each[CLASSIFIER] for each in ids])
    return stackings(live_rules(classifiers)).get(chain, Stacking())
