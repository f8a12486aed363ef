"""The traffic classes of a gateway, and how a site pair steers them over its links."""

from dataclasses import dataclass
from typing import Annotated, Final

from apps.wan.qos.engine.class_limits import parse_limit
from apps.wan.qos.engine.traffic_classes import CLASSES, SWITCHES, parse_match
from apps.wan.shared.settings import Setting, settings_of
from nfvportal.common.errors import InvalidInputError

GROUP: Final = "QoS"
MAX_ITEMS: Final = 64


def _check_classes(field: str, value: object) -> None:
    known = [name for name in SWITCHES if isinstance(value, list) and value.count(name) == 1]
    if not isinstance(value, list) or len(known) < len(value):
        raise InvalidInputError(field, f"must be a list of values from: {', '.join(SWITCHES)}")


def _check_matches(field: str, value: object) -> None:
    example = 'like ["voice=udp:5004-5010", "backup=10.20.0.7/32"]'
    if not isinstance(value, list) or len(value) > MAX_ITEMS:
        raise InvalidInputError(field, f"must be a list of at most {MAX_ITEMS} items {example}")
    for item in value:
        name, _, match = str(item).partition("=")
        if name not in SWITCHES:
            raise InvalidInputError(
                field, f"{item!r} must begin with one of {', '.join(SWITCHES)}, {example}"
            )
        try:
            parse_match(field, match)
        except InvalidInputError as error:
            raise InvalidInputError(field, f"{match!r} {error.limit}") from error


def _check_avoids(field: str, value: object) -> None:
    """The service checks the names of the links."""
    names = [each.name for each in CLASSES]
    if not isinstance(value, list) or any(str(item).partition("=")[0] not in names for item in value):
        limit = f'must be a list like ["backup=lte"], with classes from: {", ".join(names)}'
        raise InvalidInputError(field, limit)


def _check_limits(field: str, value: object) -> None:
    if not isinstance(value, list) or len(value) > MAX_ITEMS:
        raise InvalidInputError(field, f'must be a list of at most {MAX_ITEMS} items like ["voice=150ms"]')
    for item in value:
        try:
            parse_limit(field, item)
        except InvalidInputError as error:
            raise InvalidInputError(field, f"{item!r} {error.limit}") from error


@dataclass(frozen=True, kw_only=True)
class ClassSettings:
    """Of a gateway: for its uplinks, and for the tunnels to its headquarters."""

    traffic_classes: Annotated[
        tuple[str, ...],
        Setting(
            "QoS classes",
            f'Enabled classes, from {", ".join(SWITCHES)}, e.g. ["voice", "backup"].',
            GROUP,
            check=_check_classes,
        ),
    ] = ()
    class_matches: Annotated[
        tuple[str, ...],
        Setting(
            "additional class matches",
            'Added to the built-in ports and DSCP values, e.g. ["voice=udp:5004-5010", "backup=10.20.0.7/32", '
            '"interactive=name:erp.example.com"].',
            GROUP,
            check=_check_matches,
        ),
    ] = ()


@dataclass(frozen=True, kw_only=True)
class SteeringSettings:
    """Of a site pair."""

    call_copies: Annotated[
        str,
        Setting(
            "voice packet duplication",
            "Send each voice packet over two links. The other gateway drops the duplicate.",
            GROUP,
            choices={"never": "never", "doubtful": "while the link is degraded", "always": "always"},
        ),
    ] = "doubtful"
    class_limits: Annotated[
        tuple[str, ...],
        Setting(
            "link thresholds",
            'Maximum RTT, loss, price or monthly metered volume, e.g. ["voice=150ms", "voice=1%", '
            '"bulk=0.5/GB", "backup=20GB"]. A link beyond a threshold becomes a last resort.',
            GROUP,
            check=_check_limits,
        ),
    ] = ()
    class_avoids: Annotated[
        tuple[str, ...],
        Setting(
            "last-resort links",
            'A class uses such a link only if no other works, e.g. ["backup=lte", "other=lte"].',
            GROUP,
            check=_check_avoids,
            is_individual=True,
        ),
    ] = ()


QOS: Final = settings_of(ClassSettings)
STEERING: Final = settings_of(SteeringSettings)
