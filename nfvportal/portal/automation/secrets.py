"""Secrets in a rule's arguments: never shown, and kept only while the action and its other arguments stay the same."""

from collections.abc import Callable
from typing import Any, Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.registry import registry
from nfvportal.portal.accounts.sealing import HIDDEN, SECRET
from nfvportal.portal.automation.arguments import REFERENCE
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.config.section import FieldPath

# Older releases stored arguments of any depth. What lies deeper is hidden, so that nothing recurses into it.
DEPTH_MAX: Final = 50


def is_secret_argument(path: FieldPath) -> bool:
    """Whether an argument is named like a secret. Numbers that an action declares, such as MPTCP tokens, are not."""
    if len(path) > DEPTH_MAX:
        return True
    if not path or not SECRET.search(str(path[-1])):
        return False
    inputs = (action.input.get(str(path[0])) for action in registry().actions.values())
    types = {field.type for field in inputs if field is not None}
    return len(path) > 1 or types != {"integer"}


def shown_arguments(arguments: Any) -> Any:
    """Return arguments without their secrets. A reference to a field of the event is not a secret."""
    return _replaced(
        arguments,
        (),
        lambda _, value: value if isinstance(value, str) and REFERENCE.fullmatch(value) else HIDDEN,
    )


def is_same_destination(action: str, arguments: Any, stored: Rule) -> bool:
    """Whether an action and its arguments differ from a stored rule's in secrets at most."""
    before, after = (_replaced(each, (), lambda *_: HIDDEN) for each in (stored.arguments, arguments))
    return (action, after) == (stored.action, before)


def arguments_with_secrets(action: str, arguments: Any, stored: Rule) -> Any:
    """Return arguments that were read from ``shown_arguments``, with the stored rule's secrets again.

    Raises:
        InvalidInputError: a secret would go to another destination.
    """
    known: dict[FieldPath, Any] = {}
    _replaced(stored.arguments, (), known.setdefault)

    def restored(path: FieldPath, value: Any) -> Any:
        if path not in known or value != HIDDEN:
            return value
        if not is_same_destination(action, arguments, stored):
            field = ".".join(map(str, ("arguments", *path)))
            raise InvalidInputError(field, "must be given again when the action or another argument changes")
        return known[path]

    return _replaced(arguments, (), restored)


def _replaced(value: Any, path: FieldPath, change: Callable[[FieldPath, Any], Any]) -> Any:
    if value and value is not True and is_secret_argument(path):
        return change(path, value)
    if isinstance(value, dict):
        return {name: _replaced(item, (*path, name), change) for name, item in value.items()}
    if isinstance(value, list):
        return [_replaced(item, (*path, index), change) for index, item in enumerate(value)]
    return value
