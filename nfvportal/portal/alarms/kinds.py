"""The kinds of alarm of the core and the enabled apps."""

from typing import get_args

from django.conf import settings

from nfvportal.plugins.manifest import AlarmSeverity
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.delays import with_delays

SEVERITIES: tuple[AlarmSeverity, ...] = get_args(AlarmSeverity)
KINDS = with_delays(registry().alarms, settings.ALARM_DELAYS)


def kind_names() -> list[str]:
    """Return the names of all kinds of alarm."""
    return sorted(KINDS)
