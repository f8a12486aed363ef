"""Finds constants in a manifest's ``output`` that ``OutputParser`` cannot use, and would ignore or replace."""

from collections.abc import Callable, Mapping, Sequence
from ipaddress import ip_address
from typing import Final

from apps.chains.engine.nfs.settings import PROTOCOLS
from apps.chains.engine.nfs.severities import parse_severity
from apps.chains.engine.programs.output import COUNT, COUNTER_NAME, OutputRule, count_of
from apps.chains.engine.programs.templates import placeholders, with_placeholders_as
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.documents import flag_or_text
from nfvportal.common.inputs.values import MAX_PORT, quoted


def _is_number(text: str, most: int) -> bool:
    return bool(COUNT.fullmatch(text)) and int(text) <= most


def _is_flag(text: str) -> bool:
    return isinstance(flag_or_text(text), bool) or text == "0"


_ADDRESS: Final = (lambda text: ip_address(text.strip("[]")), "an IP address")
_PORT: Final = (lambda text: _is_number(text, MAX_PORT), f"a port from 0 to {MAX_PORT}")
# Each test returns a false value or raises ``ValueError`` for a text that is not what the second item describes.
_ALERT_FIELDS: Final[Mapping[str, tuple[Callable[[str], object], str]]] = {
    "severity": (lambda text: parse_severity("", text), "low, medium, high or critical"),
    "is_blocked": (_is_flag, "yes or no"),
    "proto": (
        lambda text: text.lower() in PROTOCOLS or _is_number(text, 255),
        f"{', '.join(PROTOCOLS)} or a number from 0 to 255",
    ),
    "src": _ADDRESS,
    "dst": _ADDRESS,
    "src_port": _PORT,
    "dst_port": _PORT,
}


def check_output(rules: Sequence[OutputRule]) -> None:
    """Raise ``InvalidInputError`` for the first constant that cannot have its intended effect."""
    for index, rule in enumerate(rules):
        at = f"output[{index}]"
        for name, template in rule.alert.items():
            table = rule.translate.get(name, {})
            if template not in table and "*" not in table:
                _check_alert_field(f"{at}.alert.{name}", name, template)
            for key, text in table.items():
                _check_alert_field(f"{at}.translate.{name}.{key}", name, text)
        for name, template in rule.release.items():
            _check_alert_field(f"{at}.release.{name}", name, template)
        for key, counters in (("add", rule.add), ("set", rule.set)):
            for name, template in counters.items():
                _check_counter(f"{at}.{key}.{name}", name, template)


def _check_alert_field(path: str, name: str, template: str) -> None:
    if name not in _ALERT_FIELDS or not template or placeholders(template):
        return
    test, expected = _ALERT_FIELDS[name]
    try:
        is_valid = bool(test(template))
    except ValueError:
        is_valid = False
    if not is_valid:
        raise InvalidInputError(path, f"must be {expected}, not {quoted(template)}")


def _check_counter(path: str, name: str, template: str) -> None:
    if not placeholders(name) and not COUNTER_NAME.fullmatch(name):
        raise InvalidInputError(path, "a counter's name must be printable ASCII")
    if count_of(with_placeholders_as(template, "1")) is None:
        raise InvalidInputError(
            path, f"must be a whole number of 0 or more, or a placeholder, not {quoted(template)}"
        )
