"""Django apps and whether they are enabled."""

from django.apps import AppConfig, apps
from django.db import IntegrityError

from nfvportal.plugins.registry import registry

FOREIGN_KEY_VIOLATION = "23503"


def active_configs() -> list[AppConfig]:
    """Return the Django apps whose admin pages, tasks and commands are loaded: all but the disabled built-in ones."""
    dormant = {manifest.django_app for manifest in registry().dormant}
    return [config for config in apps.get_app_configs() if config.name not in dormant]


def disabled_app_conflict(error: BaseException) -> str:
    """Return a message if a row cannot be deleted because a disabled third-party app refers to it; else nothing.

    Django does not know that app's models, so only the database notices.
    """
    cause = error.__cause__
    if not isinstance(error, IntegrityError) or getattr(cause, "pgcode", None) != FOREIGN_KEY_VIOLATION:
        return ""
    table = cause.diag.table_name  # type: ignore[union-attr]  # psycopg2's error, by its code
    if any(model._meta.db_table == table for model in apps.get_models(include_auto_created=True)):
        return ""
    return (
        f"A disabled app still refers to this object, in the table {table}. Nothing was deleted. "
        "Add the app to NFV_APPS and try again."
    )
