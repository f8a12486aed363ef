"""What the preview of a site pair's deletion says."""

import pytest

from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.config.section import SystemActor, section_named


@pytest.mark.parametrize(("mode", "is_lost"), [("local", True), ("unmanaged", False)])
def test_it_names_the_loss_of_managed_internet_access(admin, mode, is_lost):
    SitePair.objects.update(internet_access=mode)
    lines = section_named("wan.site_pairs", SystemActor("")).dependents(SitePair.objects.get())
    assert ("lose Internet access" in " ".join(lines)) == is_lost
