"""A headquarters and the branch ``shop``, with an administrator who is no superuser."""

import pytest

from apps.wan.models.lan import ZonePolicy
from nfvportal.config.models import ChangeSet
from tests.support.configuration import apply
from tests.support.form_pages import FormPage
from tests.support.people import session_client
from tests.unit.wan.test_lan import admin, branch_add  # noqa: F401

SHOP = "/wan/gateways/shop-gw"


def revert_page(client, row=None):
    return FormPage(client, f"{(row or ChangeSet.objects.first()).get_absolute_url()}revert/")


def restricted(role, site):
    client = session_client(role, name=f"{role}-{site}")
    apply({"users": [{"name": f"{role}-{site}", "sites": [site]}]})
    return client


@pytest.fixture
def policy(admin):  # noqa: F811
    """A zone policy that ``shop`` shares with ``depot``."""
    branch_add(admin, "depot", 12)
    apply(
        {
            "wan.zone_policies": [{"name": "shops", "rules": ["deny network:lan to site:hq tcp:23"]}],
            "wan.lan_settings": [
                {"gateway": f"{site}-gw", "zone_policy": "shops"} for site in ("shop", "depot")
            ],
        }
    )
    return ZonePolicy.objects.get()
