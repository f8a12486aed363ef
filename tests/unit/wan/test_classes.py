"""What classes of traffic carried in a month, and links that do not keep their limits."""

import time
from datetime import UTC, datetime

import pytest
from django.contrib.auth.models import User

from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.history.portal.report import month_report
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.selectors import class_list, pair_list
from apps.wan.tasks import ingest_gateway_samples, reconcile
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Link
from tests.unit.wan.branches import pair_fields_save

pytestmark = pytest.mark.django_db


def tell(device_id: int, count: int = 1, **row: object) -> None:
    ingest_gateway_samples(
        device_id, {name: [value] * count for name, value in {"at_s": time.time(), **row}.items()}
    )


def sent(device_id: int, link: str, sent_bytes: int) -> None:
    tell(device_id, pair="any", link=link, name="backup", tx_bps=1, dropped_count=0, sent_bytes=sent_bytes)


def limit(pair: SitePair, *limits: str) -> None:
    fields = {"traffic_classes": ["voice", "backup"], "class_limits": list(limits)}
    pair_fields_save(entity=pair, fields=fields, actor="ada")


def avoided(pair: SitePair) -> dict[str, list[str]]:
    reconcile()
    (spec,) = (gateway_spec(pair.gateway_b) or {})["pairs"]
    return {each["name"]: each["avoids"] for each in spec["classes"] if each["avoids"]}


def test_a_volume_counts_both_ways_on_metered_links_and_stands_in_the_report(pair: SitePair) -> None:
    Link.objects.filter(name="lte").update(monthly_gb=50)
    limit(pair, "backup=2GB")
    sent(pair.gateway_a_id, "fiber", 9 * 10**9)
    for _ in range(2):
        sent(pair.gateway_a_id, "lte", 10**9)
    assert avoided(pair) == {}
    sent(pair.gateway_b_id, "lte", 7)
    assert avoided(pair) == {"backup": ["lte"]}
    now = datetime.now(UTC)
    report = month_report(
        User.objects.create(is_superuser=True), datetime(now.year, now.month, 1, tzinfo=UTC), now
    )
    volumes = {row["link"]: row["classes"] for row in report.links}
    assert volumes["lte"] == [{"name": "backup", "rx_bytes": 7, "tx_bytes": 2 * 10**9}]


@pytest.mark.slow
def test_a_class_leaves_what_is_slow_lossy_or_dear_and_the_page_says_why(pair: SitePair) -> None:
    Link.objects.filter(name="fiber").update(cost_per_gb=2)
    limit(pair, "voice=150ms", "voice=1%", "backup=0.5/GB")
    tell(pair.gateway_a_id, link="lte", rtt_ms=200, loss_ratio=0)
    tell(pair.gateway_a_id, link="dsl", rtt_ms=30, loss_ratio=0.02)
    assert avoided(pair) == {"voice": ["dsl", "lte"], "backup": ["fiber"]}
    reasons = [link["shortfall"] for link in class_list(pair_list().get())[0]["links"]]
    assert reasons == ["", "loss over 1 %", "RTT over 150 ms"]
    tell(pair.gateway_a_id, 3, link="lte", rtt_ms=140, loss_ratio=0)
    assert "lte" in avoided(pair)["voice"], "just below the limit is not good enough to return"
    tell(pair.gateway_a_id, 9, link="lte", rtt_ms=60, loss_ratio=0)
    assert "lte" not in avoided(pair)["voice"]
    limit(pair, "backup=0.5/GB", "backup=1ms")
    assert avoided(pair) == {"backup": ["fiber"]}, "where no link is good enough, the price still counts"
    limit(pair)
    assert avoided(pair) == {}


@pytest.mark.parametrize("text", ["voice=150", "calls=150ms", "voice=-1%", "backup=1,000GB"])
def test_limits_that_say_nothing_clear_are_refused(pair: SitePair, text: str) -> None:
    with pytest.raises(InvalidInputError, match=r"class_limits.*must be like"):
        limit(pair, text)
