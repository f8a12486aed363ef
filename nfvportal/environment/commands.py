"""The built-in commands, known without their code or any manifest: importing those takes longer than many commands."""

from collections.abc import Mapping
from importlib import import_module
from importlib.util import find_spec
from typing import Final, NamedTuple

from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.environment.configuration import listed_apps


class Command(NamedTuple):
    """A command, and how little it has to load.

    Args:
        function: runs it without Django. It takes the arguments, and returns the exit code.
        package: has it as a management command that needs Django's settings, but no apps or models.
    """

    summary: str
    function: str = ""
    package: str = ""


_CORE: Final = {
    "agent": Command("Export the agent for signing, or add its signature."),
    "apps": Command(
        "List the installed apps, and what the core and each enabled app declare.", package="nfvportal.server"
    ),
    "backup": Command("Back up the database, keys and settings to one file."),
    "bench": Command("Run benchmark suites and compare each result with its goal."),
    "config": Command("Export, compare and apply the configuration as YAML or JSON files."),
    "install": Command("Set up or upgrade a production portal on this machine."),
    "keys": Command("Check that this server's SECRET_KEY and FIELD_KEYS match the database."),
    "lab": Command(
        "Control the lab, an emulated network of Linux namespaces.", package="nfvportal.server.lab"
    ),
    "migrate": Command("Back up the database, then migrate it."),
    "netbox": Command("Import sites, devices, interfaces, addresses and circuits from NetBox."),
    "paper": Command(
        "Compare the last benchmark results with papers and other systems.", package="nfvportal.server.bench"
    ),
    "purge": Command("Delete the tables, alarms and automation rules of a third-party app."),
    "reset_second_factor": Command("Remove a user's authenticator app and recovery codes."),
    "restore": Command("Replace the database and keys with those of a backup."),
    "seed": Command("Create the demo's devices, links and traffic from the lab's topologies."),
    "serve": Command(
        "Run a production portal in the foreground, for a container.", package="nfvportal.server"
    ),
    "up": Command(
        "Run the portal in the foreground, with its own PostgreSQL and Valkey.", package="nfvportal.server"
    ),
}
_OF_DJANGO: Final = {
    "changepassword": "Set a user's password.",
    "createsuperuser": "Create an administrator.",
    "showmigrations": "List the database migrations and whether they are applied.",
    "shell": "Open a Python shell with the portal's models.",
    "version": "Print the version.",
}


def built_in_commands() -> dict[str, Command]:
    """Return those of the core, and the ``COMMANDS`` in the package ``management`` of each enabled built-in app."""
    commands = dict(_CORE)
    for name in (each for each in listed_apps() if each in DEFAULT_APPS):
        if find_spec(package := f"apps.{name}.management"):
            commands |= import_module(package).COMMANDS
    return commands


def has_built_in_apps_only() -> bool:
    """Whether ``built_in_commands`` returns all commands."""
    return set(listed_apps()) <= set(DEFAULT_APPS)


def help_text(summaries: Mapping[str, str]) -> str:
    """Return some commands, and then those of Django that an administrator needs."""
    lines = ["usage: nfvportal COMMAND [OPTIONS]"]
    for title, rows in (("Commands", sorted(summaries.items())), ("Administration", _OF_DJANGO.items())):
        lines += ["", f"{title}:", *(f"  {name:<16} {text}" for name, text in rows)]
    more = (
        "`nfvportal help COMMAND` shows a command's options; `nfvportal help --commands` lists all commands."
    )
    return "\n".join([*lines, "", more])
