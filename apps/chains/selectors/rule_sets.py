"""Rule sets, and the chains that use them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from django.db.models import Prefetch, QuerySet

from apps.chains.models import Chain, Deployment, RuleSet, RuleSetVersion
from nfvportal.portal.jobs.models import Job

JOB: Final = "chains.rule_set"


def version_list() -> QuerySet[RuleSetVersion]:
    """Return all versions, without their content."""
    return RuleSetVersion.objects.defer("content")


def rule_set_list() -> QuerySet[RuleSet]:
    """Return all rule sets with their versions."""
    return RuleSet.objects.prefetch_related(Prefetch("versions", version_list()))


def _listing(name: str) -> list[dict[str, Any]]:
    return [{"params": {"rule_sets": [name]}}]


def deployments_using(name: str) -> QuerySet[Deployment]:
    """Return the installed deployments in which an NF uses a rule set, by the chain's name."""
    rows = Deployment.objects.filter(is_installed=True, plan__inputs__nfs__contains=_listing(name))
    return rows.select_related("chain", "plan").order_by("chain__name")


def chains_using(name: str) -> list[str]:
    """Return the names of the chains that use a rule set, as they are defined or as they are deployed."""
    defined = Chain.objects.filter(definition__nfs__contains=_listing(name)).values_list("name", flat=True)
    return sorted({*defined, *deployments_using(name).values_list("chain__name", flat=True)})


def empty_rule_sets(params: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return the rule sets that the parameters of some NFs name, and that have no rules yet."""
    lists = (one.get("rule_sets") for one in params)
    names = [str(name) for listed in lists if isinstance(listed, list) for name in listed]
    return (
        list(RuleSet.objects.filter(name__in=names, current=None).values_list("name", flat=True))
        if names
        else []
    )


def awaited_rule_sets(params: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the empty rule sets of a chain that would do nothing without them. Any other chain does not wait."""
    empty = empty_rule_sets(params)
    is_idle = all(one.get("rule_sets") and set(one["rule_sets"]) <= set(empty) for one in params if empty)
    return empty if is_idle else []


def running_jobs() -> QuerySet[Job]:
    """Return the jobs that fetch or roll out a rule set."""
    return Job.objects.filter(kind=JOB, finished_at=None)
