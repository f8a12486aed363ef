"""A headquarters and the branch ``shop``, with an administrator who is no superuser."""

import pytest

from apps.wan.lan.portal.models import ZonePolicy
from tests.support.configuration import apply
from tests.unit.wan.shop_lan import (
    admin,  # noqa: F401
    branch_add,
)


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
