"""The first administrator's password reaches somebody, whatever start fails."""

from pathlib import Path

import pytest
from django.contrib.auth.models import User

from nfvportal.server.prepare import admin_ensure


@pytest.mark.django_db
def test_a_password_that_nobody_saw_is_replaced_until_one_is_shown(tmp_path: Path) -> None:
    unseen = tmp_path / "unseen"
    first = admin_ensure(unseen)
    second = admin_ensure(unseen)  # the start failed after the first
    assert first != second
    assert second is not None
    assert User.objects.get(username="admin").check_password(second)
    unseen.unlink()  # what the portal does once it has shown it
    assert admin_ensure(unseen) is None
    assert User.objects.get(username="admin").check_password(second)
