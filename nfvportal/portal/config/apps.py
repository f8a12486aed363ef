"""Django app ``config``."""

from django.apps import AppConfig


class ConfigConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.config"
    label = "config"
