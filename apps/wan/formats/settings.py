"""Validates the app's portal-wide settings."""

from typing import Final

from apps.wan.engine.internet_policy import MAX_TARGETS, parse_targets
from nfvportal.inputs.values import split_list
from nfvportal.lib.checks import list_of
from nfvportal.lib.errors import InvalidInputError

MAX_HISTORY_DAYS: Final = 90


def check_targets(text: str) -> str:
    """Return health check targets, separated by commas. Raises ``InvalidInputError``."""
    addresses = list_of("", list(dict.fromkeys(split_list(text))), 1, MAX_TARGETS, "IPv4 addresses")
    return ",".join(parse_targets("", addresses))


def check_history_days(text: str) -> str:
    """Return a number of days. Raises ``InvalidInputError``."""
    if text.strip() not in map(str, range(1, MAX_HISTORY_DAYS + 1)):
        raise InvalidInputError("", f"must be a whole number of days from 1 to {MAX_HISTORY_DAYS}")
    return text.strip()
