"""A link has one state, on its card, in the tables and in the state of its site."""

import time

import pytest
from django.utils import timezone

from apps.wan.history.portal.link_samples import link_batches_ingest
from apps.wan.pairs.portal.link_summaries import link_summaries
from apps.wan.pairs.portal.models import LinkState, WanLink
from apps.wan.pairs.portal.selectors import link_data, wan_link_list
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.overview.site_status import site_statuses
from tests.support.demo import pairs_make

pytestmark = pytest.mark.django_db
LINK = "b001-lte"


@pytest.fixture(autouse=True)
def branches():
    pairs_make(2)
    Device.objects.update(status="online", roles=["wan.gateway"])


def measure(losses, link=LINK):
    """Report one sample a second; a loss of 1 is a failure."""
    gateway = WanLink.objects.get(link__name=link).pair.gateway_a_id
    for at, loss_ratio in enumerate(losses):
        row = {"at_s": time.time() + 1 + at, "interval_s": 1, "link": link, "loss_ratio": loss_ratio}
        row |= {
            "state": "up" if loss_ratio < 1 else "down",
            "rtt_ms": 9,
            "jitter_ms": 1,
            "rx_bps": 0,
            "tx_bps": 0,
        }
        link_batches_ingest([(gateway, {name: [value] for name, value in row.items()})])


def degraded():
    return {each.name: each.detail for each in site_statuses(Site.objects.all(), []) if each.state != "up"}


@pytest.mark.parametrize(
    ("losses", "is_lossy"),
    [([0.04] * 12, True), ([0] * 11 + [0.04], False), ([0.04] * 12 + [0] * 8, False), ([1, 1, 0], False)],
    ids=["lasting", "one sample", "over", "after a failure"],
)
def test_card_table_and_site_agree_on_a_lossy_link(losses, is_lossy):
    measure(losses)
    card = link_data(wan_link_list().get(link__name=LINK), {})
    (summary,) = link_summaries(WanLink.objects.filter(link__name=LINK))
    assert bool(card["high_loss_ratio"]) == (summary.state == "lossy") == is_lossy
    assert degraded() == ({"b001": f"Link {LINK}: lossy."} if is_lossy else {})


def test_a_headquarters_is_degraded_only_if_all_its_pairs_are():
    states = LinkState.objects.filter(wan_link__link__name=LINK)
    states.update(state="down", since=timezone.now())
    assert degraded() == {"b001": f"Link {LINK}: down."}
    measure([0.04] * 12, "b002-lte")
    assert degraded().keys() == {"b001", "b002", "main"}
