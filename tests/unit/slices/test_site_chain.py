"""A slice's functions run after the site's chain, and the pages show where they do not."""

import pytest

from apps.chains.models import Chain, ManagedChain
from apps.slices.api.serializers import SliceSerializer
from apps.slices.models import Slice
from apps.slices.services.lifecycle import slice_save
from nfvportal.common.errors import InvalidInputError
from tests.support.chains import deployed, runnable
from tests.unit.slices.form import submit
from tests.unit.slices.network import MONITOR, create

pytestmark = [pytest.mark.django_db, pytest.mark.slow]
LINK = '<a href="/chains/site/">site</a>'


@pytest.fixture
def built(box):
    deployed(runnable("site", ("firewall",)))
    row = create(functions=MONITOR)
    chain = Chain.objects.get(name="slice-s1")
    deployed(chain, chain.managed.plan)
    return row


def test_skipping_is_an_explicit_setting(built, admin_client):
    assert not ManagedChain.objects.get().skips_site_chain
    assert f"runs after {LINK}" in admin_client.get("/slices/").text
    assert f"after the site's chain {LINK}" in admin_client.get("/slices/s1/").text
    submit(admin_client, "/slices/s1/edit/", "save", skips_site_chain="on")
    row = Slice.objects.get()
    assert ManagedChain.objects.get().skips_site_chain
    assert SliceSerializer(row).data["skips_site_chain"] is True
    assert "This traffic will bypass chain site." in row.plan["warnings"]
    assert f"bypasses</span> {LINK}" in admin_client.get("/slices/").text
    assert f"bypasses the site's chain {LINK}." in admin_client.get("/slices/s1/").text
    with pytest.raises(InvalidInputError, match="skips_site_chain"):
        slice_save(row, {"functions": []}, None)


def test_the_page_ignores_a_stored_warning_about_a_bypass(built, admin_client):
    built.plan["warnings"] = ["This traffic will bypass chain site."]  # as earlier releases stored it
    built.save()
    assert "bypass" not in admin_client.get("/slices/s1/").text
