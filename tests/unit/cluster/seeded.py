"""The lab's cluster in the database."""

from pathlib import Path

import pytest
from django.utils import timezone

from apps.cluster.models import Cluster, ClusterMember
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.seeds import seed_demo
from tests.support.remembered import remembered


@pytest.fixture
@remembered
def cluster(tmp_path: Path) -> Cluster:
    """The lab's cluster, as if all members had answered."""
    seed_demo(tmp_path, "control")
    one = Cluster.objects.get()
    for number in range(1, 6):
        address = f"10.30.{number}.10"
        ClusterMember.objects.create(
            cluster=one, member_id=str(number), name=f"ctl-{number}", url=f"http://{address}:2379", address=address,
            answered_at=timezone.now(), term=2, log_index=9, leader="ctl-1",
        )  # fmt: skip
    Cluster.objects.update(leader="ctl-1", read_at=timezone.now())
    marked_reconcile()
    return one
