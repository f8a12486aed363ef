"""Django app ``notices``."""

from django.apps import AppConfig


class NoticesConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.notices"
    label = "notices"
    verbose_name = "Notifications"
