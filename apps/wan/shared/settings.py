"""How a feature declares its settings: as fields of a dataclass in its ``settings.py``, each with a ``Setting``.

The model names the column with ``shared/portal/columns.py``. REST field, form field, CSV column, file key, page row and
reference entry follow from that. If a record of the spec inherits the dataclass, the agent gets the value too.

The default of the dataclass field is the value in data that is older than the setting, such as a stored spec.
"""

from collections.abc import Mapping
from dataclasses import dataclass, fields, replace
from functools import cache
from typing import Any, get_type_hints

from nfvportal.common.checks import flag_of
from nfvportal.common.inputs.records import Reader


@dataclass(frozen=True)
class Setting:
    """One setting. It is also the reader of its field in a spec.

    Args:
        group: its step in the form.
        default: of a new object, if that differs from the field's. Empty text leaves the choice to the service.
        check: raises ``InvalidInputError``.
        limits: of a number.
        choices: value -> label.
        is_individual: no two objects share its value, so it is neither copied nor changed at many sites.
        name, former: ``settings_of`` takes these from the field.
    """

    label: str
    help: str
    group: str
    default: Any = None
    check: Reader = flag_of
    limits: tuple[float, float] | None = None
    choices: Mapping[str, str] | None = None
    is_individual: bool = False
    name: str = ""
    former: Any = None

    def __call__(self, path: str, value: object) -> Any:
        """Return a checked value."""
        return self.check(path, value)


@cache
def settings_of(*declarations: Any) -> Mapping[str, Setting]:
    """Return the settings of some dataclasses, by name."""
    found = {}
    for declaration in declarations:
        hints = get_type_hints(declaration, include_extras=True)
        for field in fields(declaration):
            setting = hints[field.name].__metadata__[0]
            default = field.default if setting.default is None else setting.default
            found[field.name] = replace(setting, name=field.name, default=default, former=field.default)
    return found


def values_of(row: object, *declarations: Any) -> dict[str, Any]:
    """Return the values that a row has for the settings of some dataclasses."""
    return {name: getattr(row, name) for name in settings_of(*declarations)}
