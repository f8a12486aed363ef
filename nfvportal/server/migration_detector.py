"""Compares models with migrations, except for the functions that fields name: migrations must not import those."""

from typing import Any

from django.db.migrations.autodetector import MigrationAutodetector
from django.db.models import Field


class TableAutodetector(MigrationAutodetector):
    """Ignores validators and computed defaults, which no table knows."""

    def deep_deconstruct(self, obj: Any) -> Any:
        """Return what is compared of a field or another value."""
        parts = super().deep_deconstruct(obj)
        if isinstance(obj, Field):
            options = parts[2]
            options.pop("validators", None)
            if callable(obj.default):
                options["default"] = "computed"
        return parts
