"""``commands.md``: the commands and their arguments, from their parsers."""

import argparse
import runpy
from collections.abc import Collection, Iterator
from typing import Final
from unittest import mock

from django.core.management import BaseCommand, get_commands, load_command_class

from tools.reference.markdown import UndocumentedError, codes, sentence, table

INTRO: Final = """\
Look up a command and its arguments. `nfvportal help NAME` prints the same for one command, and `nfvportal version` the version.

In a checkout, the command is `.venv/bin/nfvportal`, and `make help` lists the development targets. On a production server,
[run commands as the portal's user](../install.md#run-commands)."""
DJANGO: Final = {
    "changepassword USER": "Set a user's password.",
    "createsuperuser": "Create an administrator with access to the *Admin* area.",
    "showmigrations": "List the database migrations, and which are applied.",
    "check --deploy": "Check the settings for production use.",
    "shell": "Open a Python shell with the portal's models.",
    "spectacular --file FILE": "Write the OpenAPI document.",
}
AGENT: Final = """\
The [enrolment command](../devices.md#enrol-a-device) installs the agent and writes this command line into the service
`nfvportal-agent`. To run it by hand, set `PYTHONPATH=/opt/nfvportal-agent/agent.zip`."""


class _ParserFound(BaseException):
    """Stops a program at the moment it would parse its arguments."""


def page() -> Iterator[str]:
    """Yield the page's blocks."""
    parsers = {
        name: load_command_class(package, name).create_parser("nfvportal", name)
        for name, package in sorted(get_commands().items())
        if package.startswith(("nfvportal.", "apps.")) and name != "makemigrations"  # for plugin authors
    }
    # Django adds these to every command.
    common = {action.dest for action in BaseCommand().create_parser("", "")._actions} | {"skip_checks"}
    yield from ("# Commands", INTRO)
    summaries = {name: (parser.description or "").split(". ")[0] for name, parser in parsers.items()}
    yield table(
        ("Command", "Purpose"), [(f"[`{name}`](#{name})", sentence(summaries[name])) for name in parsers]
    )
    for name, parser in parsers.items():
        yield from (f"## {name}", parser.description or "")
        yield from _arguments(f"nfvportal {name}", parser, common)
    yield "## Django commands"
    yield table(
        ("Command", "Purpose"), [(f"`nfvportal {line}`", purpose) for line, purpose in DJANGO.items()]
    )
    yield from ("## Agent", AGENT)
    yield from _arguments("python3 -m nfvportal.agent", _parser_of("nfvportal.agent"), {"help"})
    yield "Enrolment also installs this command, for root:"
    yield from _arguments("nfvportal-agent", _parser_of("nfvportal.agent.command"), {"help"})


def _parser_of(module: str) -> argparse.ArgumentParser:
    """Return the parser that ``python -m module`` builds."""
    with mock.patch.object(argparse.ArgumentParser, "parse_args", autospec=True) as parse:
        parse.side_effect = _ParserFound
        try:
            runpy.run_module(module, run_name="__main__")
        except _ParserFound:
            parser: argparse.ArgumentParser = parse.call_args.args[0]
            return parser
    raise UndocumentedError(f"{module} parses no arguments")


def _arguments(command: str, parser: argparse.ArgumentParser, hidden: Collection[str]) -> Iterator[str]:
    """Yield the synopsis and the table of arguments, then the same for each subcommand."""
    actions = [one for one in parser._actions if one.dest not in hidden and one.help != argparse.SUPPRESS]
    nested = next((one for one in actions if isinstance(one, argparse._SubParsersAction)), None)
    own = [action for action in actions if action is not nested]
    synopsis = [command, *(_synopsis(action) for action in own), *(["SUBCOMMAND ..."] if nested else [])]
    yield f"```text\n{' '.join(synopsis)}\n```"
    if own:
        yield table(("Argument", "Meaning"), [(f"`{_name(one)}`", _meaning(command, one)) for one in own])
    if nested is None:
        return
    for choice in nested._choices_actions:
        subcommand = f"{command} {choice.dest}"
        yield from (f"### {subcommand.removeprefix('nfvportal ')}", _meaning(subcommand, choice))
        yield from _arguments(subcommand, nested.choices[choice.dest], hidden)


def _name(action: argparse.Action) -> str:
    value = str(action.metavar or action.dest.upper())
    if not action.option_strings:
        return f"{value} ..." if action.nargs in {"*", "+"} else value
    return action.option_strings[-1] + ("" if action.nargs == 0 else f" {value}")


def _synopsis(action: argparse.Action) -> str:
    return _name(action) if action.required and action.nargs != "*" else f"[{_name(action)}]"


def _meaning(command: str, action: argparse.Action) -> str:
    if not action.help:
        raise UndocumentedError(f"give {_name(action)} of `{command}` a help text")
    parts = [sentence(action.help.replace("%%", "%"))]
    if action.choices:
        parts.append(f"One of {codes(action.choices)}.")
    default = action.default
    # A default with a path in it differs between installations.
    is_plain = type(default) in {int, float} or (isinstance(default, str) and default.isalnum())
    if is_plain and "default" not in action.help:
        parts.append(f"Default: `{default}`.")
    return " ".join(parts)
