"""What the topology ``demo`` adds to its parts: each app sets up something live, and heavy traffic runs on demand.

Apps describe their share in ``AppManifest.demo``. Every other topology sends at full rate and deploys nothing.
"""

from datetime import datetime, timedelta
from typing import TypedDict

from django.conf import settings
from django.db import transaction
from django.db.models import Q
from django.utils import timezone

from nfvportal.lab.topology import DEMO
from nfvportal.plugins.registry import registry
from nfvportal.portal.demo.models import HeavyTraffic
from nfvportal.portal.inventory.desired_states import roles_mark
from nfvportal.portal.inventory.seeds import demo_setups_run
from nfvportal.portal.web.live.publish import followed_kinds


class TrafficState(TypedDict):
    """The traffic of the senders with one role."""

    role: str
    is_heavy: bool
    requested_until: datetime | None


def is_demo() -> bool:
    """Whether this portal runs the topology ``demo``, alone or with others."""
    return settings.LAB_ENABLED and DEMO in settings.LAB_TOPOLOGY.split("+")


def is_traffic_heavy(role: str) -> bool:
    """Whether the lab's senders with a role send at full rate; otherwise they send a trickle."""
    return not is_demo() or HeavyTraffic.objects.filter(role=role).exists()


def traffic_states() -> list[TrafficState]:
    """Return the state of each role that sends demo traffic."""
    rows = dict(HeavyTraffic.objects.values_list("role", "requested_until"))
    return [
        {"role": role, "is_heavy": role in rows or not is_demo(), "requested_until": rows.get(role)}
        for role in sorted(_topics_by_role())
    ]


def traffic_request(*, duration_s: float) -> None:
    """Keep all traffic heavy for this long from now, in place of any earlier request; 0 ends a request."""
    until = timezone.now() + timedelta(seconds=duration_s)
    with transaction.atomic():
        for role in _topics_by_role():
            HeavyTraffic.objects.update_or_create(role=role, defaults={"requested_until": until})
        roles_mark(*_topics_by_role())
        _traffic_reconcile()


def demo_reconcile() -> None:
    """Adapt traffic to what is being watched, and continue the set-ups that wait for devices."""
    if is_demo():
        _traffic_reconcile()
        demo_setups_run()


def _traffic_reconcile() -> None:
    followed, now = followed_kinds(), timezone.now()
    watched = {role for role, topics in _topics_by_role().items() if topics & followed}
    rows = dict(HeavyTraffic.objects.values_list("role", "requested_until"))
    expired = {role for role, until in rows.items() if until is not None and until <= now}
    requested = {role for role, until in rows.items() if until is not None} - expired
    changed = (watched | requested) ^ rows.keys()
    if not changed and not expired:
        return
    with transaction.atomic():
        # The conditions are repeated in SQL, so that a request that has arrived since stays.
        HeavyTraffic.objects.filter(requested_until__lte=now).update(requested_until=None)
        HeavyTraffic.objects.filter(~Q(role__in=watched), requested_until=None).delete()
        HeavyTraffic.objects.bulk_create([HeavyTraffic(role=role) for role in watched], ignore_conflicts=True)
        roles_mark(*changed)


def _topics_by_role() -> dict[str, set[str]]:
    found: dict[str, set[str]] = {}
    for app in registry().apps.values():
        for role in registry().roles.keys() & app.demo.traffic_roles:
            found.setdefault(role, set()).update(app.topics)
    return found
