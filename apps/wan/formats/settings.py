"""Validates the app's portal-wide settings."""

from apps.wan.engine.internet_policy import MAX_TARGETS, parse_targets
from nfvportal.inputs.values import split_list
from nfvportal.lib.checks import list_of


def check_targets(text: str) -> str:
    """Return health check targets, separated by commas. Raises ``InvalidInputError``."""
    addresses = list_of("", list(dict.fromkeys(split_list(text))), 1, MAX_TARGETS, "IPv4 addresses")
    return ",".join(parse_targets("", addresses))
