"""Validators of the prefixes and lists in a site pair."""

from ipaddress import ip_address

from django.core.exceptions import ValidationError

from apps.wan.formats.pair_spec import MAX_NAME_SERVERS
from apps.wan.shared.engine.addresses import check_prefix
from apps.wan.shared.portal.columns import validator

MAX_REMOTE_PREFIXES = 256


validate_prefix = validator(check_prefix)


def validate_prefixes(value: object) -> None:
    """Accept a list of different prefixes."""
    if not isinstance(value, list) or len(value) > MAX_REMOTE_PREFIXES:
        raise ValidationError(
            f'must be a list of at most {MAX_REMOTE_PREFIXES} prefixes like ["10.20.0.0/24"]'
        )
    for prefix in value:
        validate_prefix(prefix)
    if len(set(value)) < len(value):
        raise ValidationError("must not list a prefix twice")


def validate_name_servers(value: object) -> None:
    """Accept a list of addresses."""
    words = f'must be a list of at most {MAX_NAME_SERVERS} addresses like ["10.20.0.53"]'
    if not isinstance(value, list) or len(value) > MAX_NAME_SERVERS or "%" in str(value):
        raise ValidationError(words)
    for item in value:
        try:
            ip_address(str(item))
        except ValueError as error:
            raise ValidationError(words) from error
