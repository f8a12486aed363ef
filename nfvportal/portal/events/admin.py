"""The event log in the admin: to look at, not to change."""

from django.contrib import admin

from nfvportal.portal.accounts.read_only import ReadOnlyAdmin
from nfvportal.portal.events.models import Event


@admin.register(Event)
class EventAdmin(ReadOnlyAdmin):
    """Read-only list of events."""

    list_display = ("at", "type", "severity", "subject", "device_name", "dispatched_at")
    list_filter = ("at", "severity", "type")
    search_fields = ("type", "subject", "device_name")
    show_full_result_count = False
