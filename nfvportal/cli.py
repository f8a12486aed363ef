"""The ``nfvportal`` command, which ``manage.py`` runs too: Django's command line, limited to the enabled apps."""

import gc
import os
import sys
from pkgutil import resolve_name

from nfvportal import __version__
from nfvportal.plugins.discovery import AppError
from nfvportal.plugins.registry import registry


def main() -> None:
    """Run the command in ``sys.argv``."""
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    name = sys.argv[1] if len(sys.argv) > 1 else "help"
    if name in {"version", "--version"}:
        print(f"nfvportal {__version__}")
        return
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


def _run_django(name: str) -> None:
    import django
    from django.core.exceptions import ImproperlyConfigured
    from django.core.management import execute_from_command_line, get_commands

    try:
        if name == "up":  # needs only the settings; the processes that it starts load the rest
            resolve_name("nfvportal.supervise.management.commands.up:Command")().run_from_argv(sys.argv)
            return
        django.setup()
    except ImproperlyConfigured as error:
        sys.exit(str(error))
    disabled = {app.django_app: app.name for app in registry().dormant}
    commands = get_commands()  # cached: Django reads this dictionary again
    if commands.get(name) in disabled:
        sys.exit(f"{name} is a command of the app {disabled[commands[name]]}, which NFV_APPS does not list.")
    for hidden in [command for command, app in commands.items() if app in disabled]:
        del commands[hidden]
    execute_from_command_line(sys.argv)
