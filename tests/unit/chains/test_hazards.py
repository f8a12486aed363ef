"""The custom cipher is labelled by its implementation, whatever users call the type."""

import pytest
from django.test import Client

from apps.chains.models import NfType
from apps.chains.services.nf_types import nf_type_create, nf_type_edited, nf_type_update
from tests.support.chains import chain_body, plan_of, runnable
from tests.support.people import token_client

pytestmark = [pytest.mark.django_db, pytest.mark.usefixtures("fabric")]
API = "/api/v1/chains"
LABEL = "unfit for protecting real traffic"


@pytest.fixture
def client(fabric: object) -> Client:
    """An operator's client, after the type ``vpn`` was edited, and copied as ``tunnel``."""
    nf_type_update(slug="vpn", fields={"title": "Our VPN", "description": "Safe."}, actor=None)
    nf_type_create(fields={**nf_type_edited(NfType.objects.get(slug="vpn")), "slug": "tunnel"}, actor=None)
    return token_client("operator", can_write=True)


def test_edited_and_custom_types_carry_the_warning(client: Client) -> None:
    rows = client.get(f"{API}/nf-types/").json()["results"]
    assert {row["slug"]: row["warning"] for row in rows if row["warning"]} == {"vpn": LABEL, "tunnel": LABEL}


@pytest.mark.parametrize(("slug", "count"), [("vpn", 1), ("tunnel", 1), ("ids", 0)])
def test_previews_and_stored_plans_warn_first(client: Client, slug: str, count: int) -> None:
    types = ("monitor", slug)
    plan = plan_of(runnable("edge", types))
    assert LABEL not in str(plan.content), "plans stored by earlier releases lack it too"
    stored = client.get(f"{API}/plans/{plan.pk}/")
    preview = client.post(
        f"{API}/chains/what-if/", chain_body("edge", types), content_type="application/json"
    )
    for cautions in (stored.json()["cautions"], preview.json()["cautions"]):
        assert sum(LABEL in caution for caution in cautions) == count
        assert all(caution.startswith(f"{slug} is {LABEL}: ") for caution in cautions[:count])
