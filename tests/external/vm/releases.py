"""Selects the Debian releases on which a test runs."""

import pytest

from tests.external.vm.images import DEBIAN_13_ARM, RELEASES, Release


def _on(release: Release):
    return pytest.param(release, id=release.name, marks=pytest.mark.xdist_group(release.name))


def only_on(release: Release) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("image", [_on(release)], indirect=True)


also_on_arm = pytest.mark.parametrize("image", list(map(_on, (*RELEASES, DEBIAN_13_ARM))), indirect=True)
