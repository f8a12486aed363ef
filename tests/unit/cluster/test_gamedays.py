"""Game days judge what they did themselves; ``manage.py bench cluster --only gamedays`` holds them."""

import time

import pytest
from django.utils import timezone

from apps.cluster.engine.values import FindingKind
from apps.cluster.mapping import past_of
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line, cluster_list
from nfvportal.portal.inventory.models import Device

pytestmark = pytest.mark.django_db


def test_only_a_new_term_or_leader_is_a_change(cluster: Cluster) -> None:
    told = [("a", 2), (None, None), ("a", 2), ("", None), ("a", 2), ("a", 3), ("b", 4), ("", None), ("c", 5)]
    cluster.leader_changes = [[float(at_s), *one] for at_s, one in enumerate(told)]
    assert past_of(cluster).led == [(0, "a"), (5, "a"), (6, "b"), (8, "c")]


def test_what_earlier_game_days_broke_is_not_found_again(cluster: Cluster) -> None:
    """The page goes on to tell of it: it is true of the last minute."""
    began_s, now = time.time(), timezone.now()
    moments = [began_s - 30, began_s - 20, began_s - 10]
    cluster.reports.create(
        device=Device.objects.get(name="ctl-2"), url="http://10.30.2.10:2379", told="", paths={}, at=now,
        changed_at=now, falls={"ctl-1": moments},
    )  # fmt: skip
    led = [[at_s, f"ctl-{number}", number] for number, at_s in enumerate(moments, 1)]
    Cluster.objects.update(leader_changes=led)

    def kinds(since_s: float) -> set[FindingKind]:
        return {finding.kind for finding in cluster_line(cluster_list().get(), since_s).findings}

    over_time = {FindingKind.FLAPPING_MEMBER, FindingKind.OSCILLATING_LEADERSHIP}
    assert kinds(0.0) >= over_time
    assert not kinds(began_s) & over_time
