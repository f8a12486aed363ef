"""Packed history, the inbox of summaries, and change records of earlier releases stay usable."""

import pytest
from django.contrib.auth.models import User
from django.test import Client
from django.utils import timezone

from apps.wan.history.portal.minutes import minutes_pack
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.fleet.summaries import summaries_store
from nfvportal.portal.inventory.models import Site
from tests.system.upgrades.installation import WITH_SUMMARIES
from tests.system.upgrades.values import SUMMARY, summarised_minutes

pytestmark = pytest.mark.parametrize("release", WITH_SUMMARIES)


@pytest.mark.usefixtures("recorded_time")
def test_packed_unpacked_and_queued_minutes_form_one_history(upgraded):
    assert summarised_minutes(upgraded) == dict.fromkeys(range(2), SUMMARY)
    assert summaries_store()
    minutes_pack(timezone.now())
    assert summarised_minutes(upgraded) == dict.fromkeys(range(3), SUMMARY)


def test_a_stored_change_can_be_reverted(upgraded):
    client = Client()
    client.force_login(User.objects.get(username="olga"))
    change = ChangeRecord.objects.get(after__title="Besançon").change_set
    response = client.post(f"/api/v1/config/changes/{change.pk}/revert/", {}, content_type="application/json")
    assert response.status_code == 200, response.content
    site = Site.objects.get(name="plant")
    assert (site.title, site.tags) == ("Plant", ["east"])
