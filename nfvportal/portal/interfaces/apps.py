"""The Django app."""

from django.apps import AppConfig


class InterfacesConfig(AppConfig):
    """Queries and actions."""

    name = "nfvportal.portal.interfaces"
