"""The count of open alarms that every page shows."""

from typing import Any

from django.http import HttpRequest

from nfvportal.portal.alarms.selectors import open_alarms


def navigation(request: HttpRequest) -> dict[str, Any]:
    """Return ``open_alarm_count`` for the navigation; asked only by pages that have one."""
    return {"open_alarm_count": open_alarms(getattr(request, "user", None)).count}
