"""Django app ``servers``."""

from django.apps import AppConfig


class ServersConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.runtime.servers"
    label = "servers"
