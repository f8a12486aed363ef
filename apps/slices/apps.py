"""Django app ``slices``."""

from django.apps import AppConfig


class SlicesConfig(AppConfig):
    """Registers the app under its short label."""

    name = "apps.slices"
    label = "slices"
    verbose_name = "Slices"
