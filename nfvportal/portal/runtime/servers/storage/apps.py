"""Django app ``storage``."""

from django.apps import AppConfig


class StorageConfig(AppConfig):
    """Registers the app under its short label."""

    name = "nfvportal.portal.runtime.servers.storage"
    label = "storage"
