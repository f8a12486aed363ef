"""The plans that hold resources: those installed on devices, and those reserved for managed chains."""

from collections.abc import Collection

from django.db.models import Exists, OuterRef, Q, QuerySet

from apps.chains.models import Deployment, DeploymentStatus, ManagedChain, Plan
from nfvportal.portal.inventory.models import Device


def unsettled_chains() -> QuerySet[ManagedChain]:
    """Return the managed chains that are released, or whose plan is not live. A scaled plan counts as that plan."""
    live = Deployment.objects.filter(
        chain=OuterRef("chain"),
        status=DeploymentStatus.LIVE,
        is_active=True,
        plan__gte=OuterRef("plan"),
        plan__chain_version=OuterRef("plan__chain_version"),
    )
    return ManagedChain.objects.filter(~Exists(live))


def plans_on(servers: Collection[str] = ()) -> QuerySet[Plan]:
    """Return at least the plans that hold cores of some servers, or of any. During a change, a chain has two."""
    return _plans(Q(device_ids__has_any_keys=list(servers)) if servers else Q(), Q())


def plans_at(classifier: Device) -> QuerySet[Plan]:
    """Return the plans that take traffic at an attachment point, or are about to."""
    plans = _plans(Q(device_ids__classifier=classifier.pk), Q(plan__content__attachment=classifier.name))
    return plans.select_related("chain__managed")


def _plans(installed: Q, reserved: Q) -> QuerySet[Plan]:
    return Plan.objects.filter(
        Q(pk__in=Deployment.objects.filter(installed, is_installed=True).values("plan"))
        | Q(pk__in=unsettled_chains().filter(reserved, error="").values("plan"))
    )
