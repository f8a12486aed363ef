"""Columns of the database that only the portal can read."""

import json
from typing import Any

from django.core.serializers.json import DjangoJSONEncoder
from django.db import models

from nfvportal.portal.accounts.sealing import seal, unseal


class SealedJSONField(models.TextField):  # type: ignore[type-arg]  # its value is any JSON, not text
    """JSON that is sealed at rest. The database can neither search nor compare it."""

    _pyi_private_set_type: Any  # tells django-stubs that any value may be assigned

    def from_db_value(self, value: str | None, expression: object, connection: object) -> Any:
        """Return what was stored."""
        return None if value is None else json.loads(unseal(value))

    def get_prep_value(self, value: Any) -> str | None:
        """Return the sealed text."""
        return None if value is None else seal(json.dumps(value, cls=DjangoJSONEncoder))
