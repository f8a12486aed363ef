"""The ``nfvportal`` command, which ``manage.py`` runs too: Django's command line, limited to the enabled apps."""

import gc
import os
import re
import sys
from pathlib import Path
from pkgutil import resolve_name

from nfvportal import __version__
from nfvportal.common.layout import IS_CHECKOUT
from nfvportal.datapath.linux.cpu import NUMPY_FOR_OLD_CPUS, lacks_x86_64_v2


def main() -> None:
    """Run the command in ``sys.argv``."""
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    name = sys.argv[1] if len(sys.argv) > 1 else "help"
    if name in {"version", "--version"}:
        print(f"nfvportal {__version__}")
        return
    if problem := _numpy_problem():
        sys.exit(problem)
    gc.disable()  # what is imported stays: there is nothing to collect, now or at the exit
    from nfvportal.environment.commands import built_in_commands, has_built_in_apps_only, help_text

    wants_help, commands = sys.argv[1:] in ([], ["help"], ["--help"], ["-h"]), built_in_commands()
    if wants_help and has_built_in_apps_only():
        print(help_text({name: each.summary for name, each in commands.items()}))
        return
    target = commands[name].function if name in commands else ""
    if target := target or _plugin_command(name):  # loading Django would take longer than such a command does
        run = resolve_name(target)
        gc.freeze()
        gc.enable()
        sys.exit(run(sys.argv[2:]))
    _run_django(name, commands[name].package if name in commands else "", wants_help=wants_help)


def _plugin_command(name: str) -> str:
    """Return the function that an app's manifest declares for a command; empty if none does."""
    from nfvportal.plugins.discovery import AppError
    from nfvportal.plugins.registry import registry

    try:
        return registry().commands.get(name, "")
    except AppError as error:
        sys.exit(str(error))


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


def _run_django(name: str, package: str, *, wants_help: bool) -> None:
    import django
    from django.core.exceptions import ImproperlyConfigured
    from django.core.management import execute_from_command_line, get_commands, load_command_class

    from nfvportal.environment.commands import help_text
    from nfvportal.plugins.registry import registry

    try:
        if package:
            gc.enable()
            load_command_class(package, name).run_from_argv(sys.argv)
            return
        django.setup()
    except ImproperlyConfigured as error:
        sys.exit(str(error))
    gc.freeze()
    gc.set_threshold(100_000, 10, 10)  # commands read thousands of rows
    gc.enable()
    disabled = {app.django_app: app.name for app in registry().dormant}
    commands = get_commands()  # cached: Django reads this dictionary again
    if commands.get(name) in disabled:
        sys.exit(f"{name} is a command of the app {disabled[commands[name]]}, which NFV_APPS does not list.")
    for hidden in [command for command, app in commands.items() if app in disabled]:
        del commands[hidden]
    if wants_help:
        print(help_text(loaded_summaries()))
        return
    execute_from_command_line(sys.argv)


def loaded_summaries() -> dict[str, str]:
    """Return the first sentence of the help of each command of the core and the enabled apps. It imports them all."""
    from django.core.management import get_commands, load_command_class

    from nfvportal.plugins.registry import registry

    apps = {app.django_app for app in registry().apps.values()}
    texts = {name: resolve_name(target).__doc__ or "" for name, target in registry().commands.items()}
    for name, app in get_commands().items():
        if (app in apps or app.startswith("nfvportal.")) and name != "makemigrations":
            texts[name] = load_command_class(app, name).help
    return {name: re.split(r"(?<=\.)\s", text.strip())[0] for name, text in texts.items()}
