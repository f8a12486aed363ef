"""Validates the app's portal-wide settings."""

from typing import Final

from apps.wan.internet.engine.policy import MAX_TARGETS, parse_targets
from nfvportal.common.checks import list_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.values import split_list

MAX_HISTORY_DAYS: Final = 90
# A site's two gateways: the defaults of the times that decide a takeover, and their limits.
STANDBY_HOLD_DOWN_S: Final = 30
STANDBY_PREEMPT_S: Final = 10
STANDBY_AGENT_TIMEOUT_S: Final = 20
STANDBY_TIMES_S: Final = (5, 600)


def check_targets(text: str) -> str:
    """Return health check targets, separated by commas. Raises ``InvalidInputError``."""
    addresses = list_of("", list(dict.fromkeys(split_list(text))), 1, MAX_TARGETS, "addresses")
    return ",".join(parse_targets("", addresses))


def check_history_days(text: str) -> str:
    """Return a number of days. Raises ``InvalidInputError``."""
    if text.strip() not in map(str, range(1, MAX_HISTORY_DAYS + 1)):
        raise InvalidInputError("", f"must be a whole number of days from 1 to {MAX_HISTORY_DAYS}")
    return text.strip()


def check_standby_time(text: str) -> str:
    """Return a number of seconds. Raises ``InvalidInputError``."""
    low_s, high_s = STANDBY_TIMES_S
    if text.strip() not in map(str, range(low_s, high_s + 1)):
        raise InvalidInputError("", f"must be a whole number of seconds from {low_s} to {high_s}")
    return text.strip()
