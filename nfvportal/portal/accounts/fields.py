"""Columns of the database that only the portal can read."""

import contextlib
import json
from typing import Any, ClassVar

from django.core.exceptions import ImproperlyConfigured
from django.core.serializers.json import DjangoJSONEncoder
from django.db import models

from nfvportal.portal.accounts.sealing import seal, unseal, with_open_secrets, with_sealed_secrets


class LostSecret(str):
    """A secret that no key decrypts. It reads as empty, and is stored again as it was: the key may come back."""

    __slots__ = ("sealed",)
    sealed: str
    ADVICE: ClassVar[str] = "cannot be decrypted with any key of FIELD_KEYS; enter it again"


class SealedJSONField(models.TextField):  # type: ignore[type-arg]  # its value is any JSON, not text
    """JSON that is sealed at rest. The database can neither search nor compare it.

    Args:
        is_replaceable: its value can be entered or computed again, so its row loads with a ``LostSecret``.
    """

    _pyi_private_set_type: Any  # tells django-stubs that any value may be assigned

    def __init__(self, *args: Any, is_replaceable: bool = False, **options: Any) -> None:
        super().__init__(*args, **options)
        self._is_replaceable = is_replaceable

    def from_db_value(self, value: str | None, expression: object, connection: object) -> Any:
        """Return what was stored."""
        try:
            return None if value is None else json.loads(unseal(value))
        except ImproperlyConfigured:
            if not self._is_replaceable:
                raise
        lost = LostSecret()
        lost.sealed = str(value)
        return lost

    def get_prep_value(self, value: Any) -> str | None:
        """Return the sealed text."""
        if isinstance(value, LostSecret):
            return value.sealed
        return None if value is None else seal(json.dumps(value, cls=DjangoJSONEncoder))


class _StillSealed(dict[str, Any]):
    """Settings that no key opens. They are stored again as they were."""


class SettingsField(models.JSONField):
    """An object whose secrets, told by their names, are sealed at rest."""

    def from_db_value(self, value: Any, expression: Any, connection: Any) -> Any:
        """Return what was stored."""
        value = super().from_db_value(value, expression, connection)
        try:
            return with_open_secrets(value)
        except (ImproperlyConfigured, RecursionError):  # early releases stored arguments of any depth
            return _StillSealed(value)

    def get_prep_value(self, value: Any) -> Any:
        """Return the value with sealed secrets."""
        if not isinstance(value, _StillSealed):
            with contextlib.suppress(RecursionError):
                value = with_sealed_secrets(value)
        return super().get_prep_value(value)
