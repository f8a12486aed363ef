"""What the portal derives from declared settings: columns, the steps of forms, and the rows of pages."""

from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from typing import Any

from django.core.exceptions import ValidationError
from django.core.validators import MaxValueValidator, MinValueValidator
from django.db import models
from django.utils.text import capfirst

from apps.wan.shared.settings import Setting
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import Reader
from nfvportal.portal.web.pages.form_layout import Step


def validator(check: Reader) -> Any:
    """Return a model field's validator."""
    return partial(_validate, check)


def _validate(check: Reader, value: object) -> None:
    try:
        check("", value)
    except InvalidInputError as error:
        raise ValidationError(error.limit) from error


def column(setting: Setting, **options: Any) -> Any:
    """Return the model field of a setting. ``options`` replace the derived ones."""
    former = setting.former
    given = {"help_text": setting.help, "default": setting.default, "db_default": former}
    kind: type[models.Field[Any, Any]] = models.BooleanField
    if isinstance(former, tuple):
        kind = models.JSONField
        given |= {"default": list, "db_default": [], "blank": True, "validators": [validator(setting.check)]}
    elif setting.choices:
        kind = models.CharField
        given |= {"max_length": max(map(len, setting.choices)), "choices": setting.choices, "blank": True}
    elif setting.limits:
        kind = models.FloatField if isinstance(former, float) else models.PositiveIntegerField
        low, high = setting.limits
        given["validators"] = [MinValueValidator(low), MaxValueValidator(high)]
    return kind(setting.label, **given | options)


def steps_of(settings: Iterable[Setting]) -> list[Step]:
    """Return the steps of a form, one for each group."""
    groups = defaultdict[str, list[str]](list)
    for setting in settings:
        groups[setting.group].append(setting.name)
    return [Step(title, names) for title, names in groups.items()]


def setting_rows(row: object, settings: Iterable[Setting]) -> list[tuple[str, str]]:
    """Return label and value of each setting, as pages show them."""
    return [(str(capfirst(each.label)), value_text(each, getattr(row, each.name))) for each in settings]


def value_text(setting: Setting, value: Any) -> str:
    """Return a setting's value in words."""
    if isinstance(value, bool):
        return "Enabled" if value else "Disabled"
    if isinstance(value, list | tuple):
        return ", ".join(value) or "None"
    return str(capfirst(setting.choices[value])) if setting.choices else f"{value:g}"
