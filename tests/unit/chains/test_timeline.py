"""What chains add to a site's timeline."""

import time
from datetime import UTC, datetime

import pytest
from django.contrib.auth.models import User

from apps.chains.models import Chain, ChainMinute
from nfvportal.portal.accounts.models import SiteLimit
from tests.support.demo import pair as pair
from tests.support.people import session_client


@pytest.mark.parametrize(("lost_count", "kinds"), [(5, []), (600, ["chains.overload"])])
def test_an_overload_is_found_by_those_who_may_see_chains(pair, lost_count, kinds):
    site, client = pair.gateway_a.site, session_client("viewer")
    minute = datetime.fromtimestamp(time.time() // 60 * 60 - 300, UTC)
    counts = {"packet_count": 6000, "lost_count": lost_count, "latency_us_p99": 900}
    ChainMinute.objects.create(chain=Chain.objects.all()[0], site=site, minute=minute, **counts)
    path = f"/api/v1/inventory/sites/{site.pk}/timeline/"
    answer = client.get(path).json()
    assert [each["kind"] for each in answer["findings"]] == kinds
    assert [each["name"] for each in answer["tracks"]] == ["chains.latency", "chains.loss"]
    SiteLimit.objects.create(user=User.objects.get(), site=site)
    assert [client.get(path).json()[key] for key in ("tracks", "findings")] == [[], []]
