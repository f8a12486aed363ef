"""The safe values that an upgrade gives to stored site pairs."""

from collections.abc import Iterator
from typing import Final

from apps.wan.internet.portal.specs import pair_access
from apps.wan.lan.portal.models import LanReport
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import alternatives_of, default_probe_interval_ms
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import Data
from nfvportal.portal.config.upgrade.values import History, SafeValue
from nfvportal.portal.interfaces.catalogue import is_provided
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import query_run

# What pairs got before 0.13, whatever their links, unless they came from the branch form or the branch list.
_FORMER_INTERVAL_MS: Final = 10
_SKIPS: Final = "While no headquarters is reachable, local fallback skips its service chain."


def of_pair(pair: SitePair, stored: Data, history: History) -> Iterator[SafeValue]:
    """Yield the probe interval that suits the links, and turn off a local fallback that was only preselected."""
    interval_ms = default_probe_interval_ms([row.link for row in pair.links.all()])
    is_too_fast = pair.probe_interval_ms == _FORMER_INTERVAL_MS != interval_ms
    if is_too_fast and not history.was_chosen("probe_interval_ms"):
        yield SafeValue({"probe_interval_ms": interval_ms})
    if pair.branch.internet_fallback and not history.was_chosen(
        "internet_fallback", preselected=_is_from_branch_form(pair), default=False
    ):
        yield from _without_fallback(pair)


def _is_from_branch_form(pair: SitePair) -> bool:
    """Only that form preselected the fallback, and only that page adds a site together with its pair."""
    creation = ChangeRecord.objects.filter(section="wan.site_pairs", object_id=str(pair.pk), action="create")
    return creation.filter(change_set__records__section="sites").exists()


def _without_fallback(pair: SitePair) -> Iterator[SafeValue]:
    others, off = alternatives_of(pair), {"internet_fallback": False}
    if any(other.pk < pair.pk for other in others):
        return  # it has copied the setting from the branch's first pair, and follows that
    if not pair_access(pair).falls_back:
        yield SafeValue(off)  # it would take effect unasked with another mode
        return
    chained = _sites_with_chains()
    if chained.isdisjoint(each.gateway_b.site.name for each in (pair, *others)):
        return
    if LanReport.objects.filter(gateway=pair.gateway_a_id, headquarters__is_fallback=True).exists():
        yield SafeValue(
            off, f"{_SKIPS} It was in use during the upgrade: turning it off may cut off the branch."
        )
    elif pair.gateway_a.site.name in chained:
        risk = "Keep it if the branch's own chain is enough. Otherwise such an outage also ends its Internet access."
        yield SafeValue(off, f"{_SKIPS} {risk}")
    else:
        yield SafeValue(off)


def _sites_with_chains() -> set[str]:
    if not is_provided("chains.status"):
        return set()
    return {chain["site"] for chain in query_run("chains.status", {}, Caller.system("wan"))["chains"]}
