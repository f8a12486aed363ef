"""The request form and the pages of slices."""

import pytest

from apps.slices.models import Slice
from apps.slices.services.assurance import slices_assure
from tests.unit.slices.form import submit
from tests.unit.slices.network import booked, create, settle

pytestmark = pytest.mark.django_db


@pytest.mark.slow
def test_a_rejected_request_becomes_the_nearest_one_and_is_deleted(network, admin_client):
    path = "/slices/add/?template=broadband"
    fields = {
        "name": "video",
        "title": "<b>x</b>",
        "source": "branch",
        "destination": "hq",
        "guaranteed_bps": "80",
    }
    assert "Guaranteed rate: 45 Mbit/s" in submit(admin_client, path, "save", **fields).text
    nearest = submit(admin_client, path, "nearest", **fields)
    assert ("The request fits" in nearest.text, booked()) == (True, [])
    assert submit(admin_client, path, "save", nearest.context["form"]).url == "/slices/video/"
    settle()
    slices_assure()
    for page in ("/slices/", "/slices/video/"):
        text = admin_client.get(page).text
        assert [each in text for each in ("objectives met", "45 Mbit/s", "<b>x")] == [True, True, False]
    submit(admin_client, "/slices/video/edit/", "delete")
    assert booked() == []


def test_editing_keeps_all_other_fields(network, admin_client):
    window = {"days": ["sun"], "start_time": "08:00", "time_zone": "Europe/Paris"}
    before = create(matches=[{"dscp": 0}, {"protocol": "icmp"}], loss_ratio=0.007, window=window).request
    assert "dscp" in submit(admin_client, "/slices/s1/edit/", "save", dscp=99).context["form"].errors
    submit(admin_client, "/slices/s1/edit/", "save", days="Sat-Mon")
    assert Slice.objects.get().request == before | {"window": window | {"days": ["mon", "sat", "sun"]}}


@pytest.mark.parametrize("state", ["active", "scheduled", "failed"])
def test_a_slice_that_is_not_active_names_the_protection_that_it_lacks(network, admin_client, state):
    create()
    Slice.objects.update(state=state, requires_encryption=True, functions=[{"type": "monitor"}])
    warning = "can flow without its functions and over unencrypted links"
    assert (warning in admin_client.get("/slices/s1/").text) == (state != "active")
