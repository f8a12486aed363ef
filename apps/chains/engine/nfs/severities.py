"""Reads the severity of an alert as users and programs write it."""

from apps.chains.engine.nfs.alerts import SEVERITIES
from nfvportal.common.inputs.values import parse_choice


def parse_severity(field: str, value: object) -> str:
    """Return one of ``SEVERITIES``, from any case; ``critical`` means ``high``. Raises ``InvalidInputError``."""
    severity = parse_choice(field, value, (*SEVERITIES, "critical"))
    return "high" if severity == "critical" else severity
