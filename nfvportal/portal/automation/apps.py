"""The Django app."""

from django.apps import AppConfig


class AutomationConfig(AppConfig):
    """Automation rules."""

    name = "nfvportal.portal.automation"
