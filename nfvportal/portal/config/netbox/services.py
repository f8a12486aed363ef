"""Writes of NetBox sources."""

from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from django.contrib.auth.models import AbstractBaseUser, AnonymousUser

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarms_clear_where
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.config.netbox.client import api_url, authorization, tls_context
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.inventory.services import model_errors_raised, validation_reported, with_fields

# Without the token, which is never shown.
EDITABLE: Final = (
    "name", "url", "ca_certificate", "roles", "tags", "sites", "tenants", "statuses", "prefix_site",
    "hub_interface", "interval_s",
)  # fmt: skip
Actor = AbstractBaseUser | AnonymousUser


def source_check(source: Source) -> None:
    """Check the fields of a source, without a request or a query.

    Raises:
        InvalidInputError: names the field.
    """
    api_url(source.url)
    authorization(source.token)
    if source.ca_certificate:
        tls_context(source.ca_certificate)
    with model_errors_raised():
        source.clean_fields(exclude=["job"])


@recorded("source")
def source_save(source: Source, fields: Mapping[str, Any], actor: Actor) -> Source:
    """Create or update a source. An empty token keeps the stored one. A schedule restarts with an import.

    Raises:
        InvalidInputError: names the field.
    """
    with validation_reported(source):
        stored = Source.objects.select_for_update().filter(pk=source.pk).first()
        with_fields(source, fields)
        source.token = fields.get("token") or (stored.token if stored else "")
        source_check(source)
        # Otherwise an administrator could read the stored token by pointing the source at another server.
        if stored and not fields.get("token") and urlsplit(stored.url)[:2] != urlsplit(source.url)[:2]:
            raise InvalidInputError("token", "must be given again when the scheme, host or port changes")
        source.scheduled_at = None
        source.save(update_fields=[*EDITABLE, "token", "scheduled_at"] if stored else None)
        if source.interval_s is None:
            alarms_clear_where(about=alarm_key(source))
    return source


@recorded("source")
def source_delete(source: Source, actor: Actor) -> None:
    """Delete a source. The objects that it imported stay."""
    key = alarm_key(source)
    source.delete()  # waits for a sweep that could still report the alarm
    alarms_clear_where(about=key)


def alarm_key(source: Source) -> str:
    """Return the key of a source's alarm."""
    return f"netbox_source:{source.pk}"
