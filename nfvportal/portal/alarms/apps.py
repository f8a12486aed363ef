"""Django app ``alarms``."""

from django.apps import AppConfig


class AlarmsConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.alarms"
    label = "alarms"
