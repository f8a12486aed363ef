"""What a manifest says about a program, and how parameters become its arguments."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any, Final, NamedTuple

from apps.chains.engine.appliances import TWO_SIDED
from apps.chains.engine.catalogue import NfType
from apps.chains.engine.programs.collector import Collector, collector_of
from apps.chains.engine.programs.output import OutputRule
from apps.chains.engine.programs.templates import as_text, placeholders, render_text
from nfvportal.common.errors import InvalidInputError
from nfvportal.sdk.nf import Needs
from nfvportal.sdk.nf_parameters import checked_params

# The agent creates these in a program's working directory.
EVENTS_FILE, EMPTY_CAPTURE = "events", "empty.pcap"
MESSAGE_LENGTH_MAX: Final = 400
BYPASS_MAX: Final = 64
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")


class Argument(NamedTuple):
    """One word of a command. With a ``condition``, it is left out unless that parameter is true or not empty."""

    template: str
    condition: str = ""


class Forbidden(NamedTuple):
    """Text that a parameter must not contain."""

    parameter: str
    regex: re.Pattern[str]
    reason: str


class Check(NamedTuple):
    """A command that validates the configuration. Output that matches ``success`` overrides its exit code."""

    command: Sequence[Argument]
    parameter: str
    success: re.Pattern[str] | None


class Reload(NamedTuple):
    """How the running program takes new ``parameters``, or changes of the files that match ``watch``."""

    parameters: frozenset[str]
    signal: int
    done: re.Pattern[str] | None
    watch: Sequence[str]


class Log(NamedTuple):
    """The file that keeps the lines of the pipe ``events``, other than those that match ``omit``."""

    file: str
    size_bytes: int
    omit: re.Pattern[str] | None


@dataclass(frozen=True, slots=True, eq=False)
class Manifest:
    """A validated manifest; ``source`` is its file's name. See docs/reference/program-manifest.md."""

    source: str
    version: str
    nf_type: NfType
    is_inline: bool
    normalises: bool
    requires: Mapping[str, str]
    forbidden: Sequence[Forbidden]
    files: Mapping[str, str]
    links: Mapping[str, Sequence[str]]
    command: Sequence[Argument]
    check: Check | None
    ready: re.Pattern[str] | None
    errors: re.Pattern[str] | None
    timeout_s: float
    reload: Reload | None
    deduplicate_s: float
    output: Sequence[OutputRule]
    needs: Needs | None
    has_rules: bool = False
    log: Log | None = None
    release_after_packets: int = 0
    collector: str = ""
    intercept_port: str = ""
    intercept_bypass: str = ""
    keeps_connections: bool = False
    progress: str = ""

    @property
    def is_two_sided(self) -> bool:
        """Whether it has the interfaces ``lan`` and ``wan``."""
        return self.nf_type.attachment == TWO_SIDED

    @property
    def program(self) -> str:
        """The program's name in messages."""
        return next(iter(self.requires))

    @property
    def live(self) -> frozenset[str]:
        """The parameters that change without a restart."""
        return self.reload.parameters if self.reload else frozenset()

    def checked(self, params: Mapping[str, object]) -> dict[str, Any]:
        """Return the parameters with their defaults, validated as far as that needs no program.

        Raises:
            InvalidInputError: names ``params.<field>`` and its limit.
        """
        values = checked_params(self.nf_type.parameters, params)
        for name, value in values.items():
            if _CONTROL.search(as_text(value)):
                raise InvalidInputError(f"params.{name}", "must not contain control characters")
        for name, regex, reason in self.forbidden:
            if found := regex.search(as_text(values.get(name))):
                line = found.string.count("\n", 0, found.end() - 1) + 1
                raise InvalidInputError(
                    f"params.{name}", f"line {line}: {render_text(reason, found.groupdict())}"
                )
        render_command(self.command, {"params": values})
        self.collector_for(values)
        self.intercepted_port(values)
        self.bypassed_servers(values)
        return values

    def collector_for(self, params: Mapping[str, Any]) -> Collector | None:
        """Return where the program may send its records, if anywhere. Raises ``InvalidInputError``."""
        names, text = placeholders(self.collector), render_text(self.collector, {"params": params})
        return collector_of([*names, "collector"][0], text, may_be_local=not names) if text else None

    def intercepted_port(self, params: Mapping[str, Any]) -> int:
        """Return the TCP port whose connections end at the program; 0 for none. Raises ``InvalidInputError``."""
        field = [*placeholders(self.intercept_port), "intercept_port"][0]
        return (
            port_of(field, render_text(self.intercept_port, {"params": params})) if self.intercept_port else 0
        )

    def bypassed_servers(self, params: Mapping[str, Any]) -> list[IPv4Network | IPv6Network]:
        """Return the servers whose connections pass the program by. Raises ``InvalidInputError``."""
        field = [*placeholders(self.intercept_bypass), "intercept_bypass"][0]
        return networks_of(field, render_text(self.intercept_bypass, {"params": params}))

    def restriction(self, rule: str) -> str:
        """Return why a rule of a rule set would be rejected in the parameter ``rules``; empty if it is allowed."""
        if _CONTROL.search(rule):
            return "it contains control characters"
        for name, regex, reason in self.forbidden:
            if name == "rules" and (found := regex.search(rule)):
                return render_text(reason, found.groupdict())
        return ""

    def error_message(self, lines: Sequence[str]) -> str:
        """Return why the program failed: the first lines of its output that match ``errors``, or else the last line."""
        matches = filter(None, map(self.errors.search, lines)) if self.errors else ()
        messages = [" ".join(filter(None, found.groups())) or found.string for found in matches][:2]
        messages = messages or [line for line in lines if line.strip()][-1:]
        return "; ".join(message.strip().rstrip(".") for message in messages)[:MESSAGE_LENGTH_MAX]


def port_of(field: str, text: str) -> int:
    """Return the port in a text. Raises ``InvalidInputError``."""
    if not re.fullmatch("[0-9]{1,5}", text) or not 0 < int(text) < 65_536:
        raise InvalidInputError(field, "must be a port from 1 to 65535")
    return int(text)


def networks_of(field: str, text: str) -> list[IPv4Network | IPv6Network]:
    """Return the addresses and prefixes in a text, between commas or spaces. Raises ``InvalidInputError``."""
    words = text.replace(",", " ").split()
    if len(words) > BYPASS_MAX:
        raise InvalidInputError(field, f"must have at most {BYPASS_MAX} addresses or prefixes")
    try:
        return [ip_network(word) for word in words]
    except ValueError as error:
        raise InvalidInputError(field, f"must list addresses or prefixes: {error}") from None


def render_command(command: Sequence[Argument], values: Mapping[str, Any]) -> list[str]:
    """Return the words of a command. A value stays inside its word.

    Raises:
        InvalidInputError: a parameter would become an option.
    """
    words: list[str] = []
    for template, condition in command:
        if condition and not values["params"].get(condition):
            continue
        word = render_text(template, values)
        if word.startswith("-") and not template.startswith("-") and "--" not in words:
            raise InvalidInputError(placeholders(template)[0], "must not start with a hyphen")
        words.append(word)
    return words
