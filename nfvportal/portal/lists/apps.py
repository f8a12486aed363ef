"""Django app ``lists``."""

from django.apps import AppConfig


class ListsConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.lists"
    label = "lists"
