"""Finds NF classes through the entry point group ``nfvportal.nfs``, and validates what they declare."""

import inspect
import traceback
from collections.abc import Collection, Iterable
from dataclasses import asdict
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Final

from apps.chains.engine.fields import WRITABLE, Field
from apps.chains.engine.nfs.needs import needs_of
from apps.chains.engine.profiles import ActionProfile, Flag, StateScope
from nfvportal.common.checks import choice_of, flag_of, number_of, text_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf import Needs, NetworkFunction, Profile
from nfvportal.sdk.nf_parameters import checked_schema

GROUP: Final = "nfvportal.nfs"
# Time limits for import and setup together, and for one packet.
START_WITHIN_S, HANG_S = 15.0, 2.0
ERROR_LENGTH_MAX: Final = 250
_FLAGS: Final = (Flag.BOTH_WAYS, Flag.LEN_CHANGE, Flag.TIME_DEPENDENT, Flag.RANDOM)
_LINK_FIELDS: Final = frozenset({Field.ETH_DST, Field.ETH_SRC, Field.VLAN})
_NOT_THE_AUTHORS: Final = ("apps.", "nfvportal.", "importlib", "ipaddress", "json", "pathlib")


def package_entry_points() -> dict[str, EntryPoint]:
    """Return the NFs of installed packages by type name, without importing them."""
    return {point.name: point for point in entry_points(group=GROUP)}


def load_class(name: str) -> type[NetworkFunction]:
    """Import and return an NF class. This runs the package's code, which may raise anything.

    Raises:
        InvalidInputError: it is not installed, or a class attribute is invalid.
    """
    points = entry_points(group=GROUP, name=name)
    if not points:
        raise InvalidInputError("", f"the NF type {name} is not installed")
    if len(targets := sorted({point.value for point in points})) > 1:
        raise InvalidInputError("", f"several packages provide {name}: {', '.join(targets)}")
    return checked_class(points[name].load())


def checked_class(found: object) -> type[NetworkFunction]:
    """Return a class that meets the contract, or raise ``InvalidInputError``."""
    if not (isinstance(found, type) and issubclass(found, NetworkFunction)):
        raise InvalidInputError(
            "", "the entry point must name a subclass of nfvportal.sdk.nf.NetworkFunction"
        )
    if found.process is NetworkFunction.process or inspect.iscoroutinefunction(found.process):
        raise InvalidInputError("process", "must be implemented, without async")
    if found.__init__ is not NetworkFunction.__init__:
        raise InvalidInputError("__init__", "must not be overridden; implement setup instead")
    action_profile(getattr(found, "profile", None))
    class_needs(found)
    checked_schema("parameters", found.parameters)
    text_of("title", found.title, 100)
    number_of("service_us", found.service_us, 0.001, 1e6)
    _names("queries", found.queries)
    return found


def class_needs(nf_class: type[NetworkFunction]) -> Needs | None:
    """Return the needs that a class declares. An older class may use that attribute for something else."""
    return needs_of("needs", asdict(nf_class.needs)) if isinstance(nf_class.needs, Needs) else None


def action_profile(profile: object) -> ActionProfile:
    """Return the planner's form of a class's profile, or raise ``InvalidInputError``."""
    if not isinstance(profile, Profile):
        raise InvalidInputError("profile", "must be an nfvportal.sdk.nf.Profile")
    reads = frozenset(map(Field, _names("profile.reads", profile.reads, Field)))
    writes = frozenset(map(Field, _names("profile.writes", profile.writes, sorted(WRITABLE))))
    flags = set(map(Flag, _names("profile.flags", profile.flags, _FLAGS)))
    if writes - _LINK_FIELDS:
        flags.add(Flag.WRITES_CHECKSUM)
    if writes & _LINK_FIELDS:
        flags.add(Flag.L2_REWRITE)
    if flag_of("profile.replies", profile.replies):
        flags.add(Flag.REPLIES)
    drops = flag_of("profile.drops", profile.drops) or profile.replies
    return ActionProfile(
        reads=reads,
        writes=writes,
        drops=drops,
        drop_reads=reads if drops else frozenset(),
        flags=frozenset(flags),
        state=StateScope(choice_of("profile.state", profile.state, StateScope)),
    )


def _names(field: str, value: object, choices: Iterable[str] | None = None) -> list[str]:
    if isinstance(value, str) or not isinstance(value, Collection):
        raise InvalidInputError(field, "must be a list of names")
    if choices is None:
        return [text_of(field, name, 100, 1) for name in value]
    return [choice_of(f"{field}: {name!r}", name, choices) for name in value]


def error_text(error: BaseException) -> str:
    """Return an exception on one line, with the place in the NF's code that raised it."""
    text = str(error) if isinstance(error, InvalidInputError) else f"{type(error).__name__}: {error}"
    places = [
        f" ({Path(frame.f_code.co_filename).name}, line {line})"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if not f"{frame.f_globals.get('__package__') or frame.f_globals.get('__name__')}.".startswith(
            _NOT_THE_AUTHORS
        )
    ]
    printable = "".join(letter if letter.isprintable() else " " for letter in text[:ERROR_LENGTH_MAX])
    return printable.rstrip(": ") + "".join(places[-1:])
