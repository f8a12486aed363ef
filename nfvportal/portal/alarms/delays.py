"""The setting ``ALARM_DELAYS``. It is checked before Django is set up."""

import difflib
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import quoted, split_list
from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.plugins import AlarmKind
from nfvportal.plugins.registry import registry

MAX_DELAY_S: Final = 3600
_ENTRY: Final = re.compile(r"([\w.]+)=([0-9]{1,9})s?(?:/([0-9]{1,9})s?)?")


def check_delays(text: str) -> str:
    """Return the setting if it is valid. Raises ``InvalidInputError``."""
    with_delays(registry().alarms, text)
    return text


def with_delays(kinds: Mapping[str, AlarmKind], text: str) -> dict[str, AlarmKind]:
    """Return the kinds with the delays of entries ``KIND=OPENS`` or ``KIND=OPENS/CLOSES``, in seconds.

    Entries of a built-in app that is disabled are ignored.

    Raises:
        InvalidInputError: an entry is malformed, repeated, or names an unknown kind.
    """
    disabled_apps = set(DEFAULT_APPS) - {name.partition(".")[0] for name in kinds}
    changed: dict[str, AlarmKind] = {}
    for entry in split_list(re.sub(r"\s*([=/])\s*", r"\1", text)):
        name, opens_s, closes_s = _parse_entry(entry)
        if name.partition(".")[0] in disabled_apps:
            continue
        if name not in kinds:
            similar = difflib.get_close_matches(name, kinds, n=1)
            hint = f"; did you mean {similar[0]}?" if similar else ""
            raise InvalidInputError("", f"{quoted(name)} is not a kind of alarm{hint}")
        if name in changed:
            raise InvalidInputError("", f"{quoted(name)} is given twice")
        kind = replace(kinds[name], opens_after_s=opens_s)
        changed[name] = kind if closes_s is None else replace(kind, closes_after_s=closes_s)
    return {**kinds, **changed}


def _parse_entry(entry: str) -> tuple[str, int, int | None]:
    found = _ENTRY.fullmatch(entry)
    if not found:
        raise InvalidInputError(
            "", f"{quoted(entry)} must be KIND=OPENS or KIND=OPENS/CLOSES, in whole seconds"
        )
    opens_s = int(found[2])
    closes_s = int(found[3]) if found[3] else None
    if max(opens_s, closes_s or 0) > MAX_DELAY_S:
        raise InvalidInputError("", f"{quoted(entry)} exceeds the longest delay, {MAX_DELAY_S} s")
    return found[1], opens_s, closes_s
