"""Holds on chain changes. Each is released on its own, and changes resume after the last one."""

from datetime import timedelta

from django.utils import timezone

from apps.chains.models import ChangeHold


def hold_create(*, reason: str, duration_s: int) -> ChangeHold:
    """Prevent new deployments and removals. Those in progress finish."""
    return ChangeHold.objects.create(reason=reason, expires_at=timezone.now() + timedelta(seconds=duration_s))


def hold_release(*, hold_id: int) -> None:
    """End a hold, if it still exists."""
    ChangeHold.objects.filter(pk=hold_id).delete()


def hold_reasons() -> list[str]:
    """Return why changes are on hold; empty if they are not."""
    return sorted(
        set(ChangeHold.objects.filter(expires_at__gt=timezone.now()).values_list("reason", flat=True))
    )
