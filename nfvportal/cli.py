"""The ``nfvportal`` command, which ``manage.py`` runs too: Django's command line, limited to the enabled apps."""

import gc
import os
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from pkgutil import resolve_name

from nfvportal import __version__
from nfvportal.common.layout import IS_CHECKOUT
from nfvportal.datapath.linux.cpu import NUMPY_FOR_OLD_CPUS, lacks_x86_64_v2
from nfvportal.plugins.discovery import AppError
from nfvportal.plugins.registry import registry

DJANGO_COMMANDS = {
    "changepassword": "Set a user's password.",
    "createsuperuser": "Create an administrator.",
    "showmigrations": "List the database migrations and whether they are applied.",
    "shell": "Open a Python shell with the portal's models.",
    "version": "Print the version.",
}


def main() -> None:
    """Run the command in ``sys.argv``."""
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    name = sys.argv[1] if len(sys.argv) > 1 else "help"
    if name in {"version", "--version"}:
        print(f"nfvportal {__version__}")
        return
    if problem := _numpy_problem():
        sys.exit(problem)
    try:
        standalone = registry().commands.get(name)
    except AppError as error:
        sys.exit(str(error))
    if standalone:  # loading Django would take longer than such a command does
        gc.disable()  # what is imported stays: there is nothing to collect
        run = resolve_name(standalone)
        gc.enable()
        sys.exit(run(sys.argv[2:]))
    _run_django(name)


def _numpy_problem() -> str:
    """Return what to do if the installed NumPy cannot run on this CPU. Importing it may kill the process."""
    if not lacks_x86_64_v2():
        return ""
    from importlib.metadata import version

    from packaging.requirements import Requirement

    if version("numpy") in Requirement(NUMPY_FOR_OLD_CPUS).specifier:
        return ""
    folder = Path(sys.executable).parent
    install = f"{folder}/uv pip install --python {sys.executable}" if IS_CHECKOUT else f"{folder}/pip install"
    return (
        f"nfvportal cannot start: NumPy {version('numpy')} needs a CPU with x86-64-v2, which this one lacks.\n"
        "In a virtual machine, choose the CPU type host or x86-64-v2. Otherwise install an older NumPy:\n"
        f"  {install} '{NUMPY_FOR_OLD_CPUS}'"
    )


def _run_django(name: str) -> None:
    import django
    from django.core.exceptions import ImproperlyConfigured
    from django.core.management import execute_from_command_line, get_commands

    try:
        if name == "up":  # needs only the settings; the processes that it starts load the rest
            resolve_name("nfvportal.server.management.commands.up:Command")().run_from_argv(sys.argv)
            return
        gc.disable()  # what is imported stays: there is nothing to collect, now or at the exit
        try:
            django.setup()
        finally:
            gc.freeze()
            gc.enable()
    except ImproperlyConfigured as error:
        sys.exit(str(error))
    disabled = {app.django_app: app.name for app in registry().dormant}
    commands = get_commands()  # cached: Django reads this dictionary again
    if commands.get(name) in disabled:
        sys.exit(f"{name} is a command of the app {disabled[commands[name]]}, which NFV_APPS does not list.")
    for hidden in [command for command, app in commands.items() if app in disabled]:
        del commands[hidden]
    if sys.argv[1:] in ([], ["help"], ["--help"], ["-h"]):
        print(_help({name: app for name, app in commands.items() if name != "makemigrations"}))
        return
    execute_from_command_line(sys.argv)


def _help(commands: Mapping[str, str]) -> str:
    """Return the commands of the core and the enabled apps, then those of Django that an administrator needs."""
    from django.core.management import load_command_class

    apps = {app.django_app for app in registry().apps.values()}
    texts = {name: resolve_name(target).__doc__ or "" for name, target in registry().commands.items()}
    for name, app in commands.items():
        if app in apps or app.startswith("nfvportal."):
            texts[name] = load_command_class(app, name).help
    summaries = {name: re.split(r"(?<=\.)\s", text.strip())[0] for name, text in sorted(texts.items())}
    lines = ["usage: nfvportal COMMAND [OPTIONS]"]
    for title, rows in (("Commands", summaries), ("Administration", DJANGO_COMMANDS)):
        lines += ["", f"{title}:", *(f"  {name:<16} {text}" for name, text in rows.items())]
    lines += [
        "",
        "`nfvportal help COMMAND` shows a command's options; `nfvportal help --commands` lists all commands.",
    ]
    return "\n".join(lines)
