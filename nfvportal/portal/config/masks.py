"""Masks stand for secrets in change records and forms.

A mask has a short keyed hash of its secret, so that a later change of the secret is a conflict like any other.
"""

import json
import re
from collections.abc import Callable
from typing import Any, Final

from django.core.serializers.json import DjangoJSONEncoder
from django.utils.crypto import salted_hmac

from nfvportal.portal.accounts.sealing import SECRET
from nfvportal.portal.config.entries import stored_data
from nfvportal.portal.config.references import HIDDEN
from nfvportal.portal.config.section import Data, FieldPath, Section

_MASK: Final = re.compile(r"\(secret [0-9a-f]{6}\)")
_ENCODER: Final = DjangoJSONEncoder(ensure_ascii=False)


def snapshot(section: Section, row: Any, secrets: dict[str, Any] | None = None) -> Data:
    """Return a stored object as JSON values with masks. ``secrets`` receives the value of each mask."""

    def walk(value: Any, path: FieldPath) -> Any:
        if path and value and value is not True and _is_secret(section, path, value):
            digest = salted_hmac(f"{section.name} {row.pk}", _text_of(value), algorithm="sha256").hexdigest()
            mask = f"(secret {digest[:6]})"
            if secrets is not None:
                secrets[mask] = value
            return mask
        return _mapped(value, path, walk)

    text = _ENCODER.encode(stored_data(section, row))
    # Few objects have a secret, and the walk takes longer than all else.
    may_have_secrets = section.has_secrets or section.unrecorded or SECRET.search(text)
    return dict(walk(json.loads(text), ()) if may_have_secrets else json.loads(text))


def is_mask(value: object) -> bool:
    """Whether a value stands for a secret."""
    return isinstance(value, str) and _MASK.fullmatch(value) is not None


def masks_replaced(data: Data, replace: Callable[[FieldPath, str], Any] = lambda *_: HIDDEN) -> Data:
    """Return an object with each mask replaced, by default with a word for display."""

    def walk(value: Any, path: FieldPath) -> Any:
        return replace(path, value) if is_mask(value) else _mapped(value, path, walk)

    return dict(walk(data, ()))


def _text_of(secret: Any) -> str:
    try:
        return json.dumps(secret)
    except RecursionError:  # older releases stored a rule's arguments at any depth
        return ""


def _is_secret(section: Section, path: FieldPath, value: Any) -> bool:
    is_named = isinstance(value, str) and path[0] not in section.key and SECRET.search(str(path[-1]))
    return bool(is_named) or path[0] in section.unrecorded or section.is_secret(path)


def _mapped(value: Any, path: FieldPath, walk: Callable[[Any, FieldPath], Any]) -> Any:
    if isinstance(value, dict):
        return {name: walk(item, (*path, name)) for name, item in value.items()}
    return [walk(item, (*path, at)) for at, item in enumerate(value)] if isinstance(value, list) else value
