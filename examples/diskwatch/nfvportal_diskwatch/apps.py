"""The Django app."""

from django.apps import AppConfig


class DiskwatchConfig(AppConfig):
    """The label is the prefix of the app's tables."""

    name = "nfvportal_diskwatch"
    label = "diskwatch"
