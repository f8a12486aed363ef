"""Django app ``storage``."""

from django.apps import AppConfig


class StorageConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.servers.storage"
    label = "storage"
