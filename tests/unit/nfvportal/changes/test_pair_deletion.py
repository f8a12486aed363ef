"""What the preview of a site pair's deletion says."""

import pytest

from apps.wan.internet.portal.models import WanSettings
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.config.section import SystemActor, section_named


@pytest.mark.parametrize(
    ("mode", "is_lost"), [("headquarters", True), ("local", False), ("unmanaged", False)]
)
def test_it_names_the_loss_of_internet_access(admin, mode, is_lost):
    WanSettings.objects.update(internet_access=mode)
    lines = section_named("wan.site_pairs", SystemActor("")).dependents(SitePair.objects.get())
    assert ("Internet traffic" in " ".join(lines)) == is_lost
