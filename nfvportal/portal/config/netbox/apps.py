"""Django app ``netbox``."""

from django.apps import AppConfig


class NetBoxConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.config.netbox"
    label = "netbox"
