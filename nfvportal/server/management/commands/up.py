"""``nfvportal up``: run the whole portal until Ctrl-C; ``--check`` proves that it works and ends."""

import argparse
import os
import sys
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand

from nfvportal.environment.paths import Paths
from nfvportal.lab.topology import list_topologies
from nfvportal.server.errors import StopRequested, SuperviseError
from nfvportal.server.portal import Portal, PortalOptions
from nfvportal.server.setup import SYSTEM_TOOLS, tools_ensure


def _port(text: str) -> int:
    if not text.isdigit() or not 0 <= int(text) <= 65535:
        raise argparse.ArgumentTypeError(f"{text!r} is not a port: use 1 to 65535, or 0 for any free port")
    return int(text)


def _absolute(topology: str) -> str:
    """Return topologies with the paths among them made absolute: the portal's processes run in another directory."""
    return "+".join(
        str(Path(name).absolute()) if Path(name).is_file() else name for name in topology.split("+")
    )


class Command(BaseCommand):
    """Exit code 0 after a wanted stop, 1 when something could not start or the check failed."""

    help = "Run the portal in the foreground, with its own PostgreSQL and Valkey. Ctrl-C stops everything."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Declare the command's arguments; the environment gives the defaults."""
        host = os.environ.get("HOST_ADDRESS") or "127.0.0.1"
        parser.add_argument(
            "--host", default=host, help="address to listen on (HOST_ADDRESS; default 127.0.0.1)"
        )
        parser.add_argument(
            "--port",
            type=_port,
            default=os.environ.get("PORT") or "8000",
            help="port to listen on (PORT; default 8000)",
        )
        parser.add_argument(
            "--lab",
            action="store_true",
            help="start the demo, an emulated network with live traffic (LAB_ENABLED=1; default: an empty portal)",
        )
        parser.add_argument(
            "--no-lab",
            action="store_true",
            help="with --lab, --topology or --check: do not start the emulated network and its agents",
        )
        parser.add_argument(
            "--no-demo",
            action="store_true",
            help="with --lab, --topology or --check: do not create the demo inventory",
        )
        parser.add_argument(
            "--topology",
            help=f"start the lab with these topologies, joined by +: {', '.join(list_topologies())}, "
            f"or a .yml file (--lab uses {PortalOptions().topology})",
        )
        parser.add_argument(
            "--check",
            action="store_true",
            help="start the demo in a temporary directory, test it once, and exit",
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Run until stopped."""
        is_demo = settings.LAB_ENABLED or options["lab"] or options["check"] or bool(options["topology"])
        portal_options = PortalOptions(
            host=options["host"],
            port=options["port"],
            lab=is_demo and not options["no_lab"],
            demo=is_demo and not options["no_demo"],
            topology=_absolute(options["topology"] or "") or PortalOptions().topology,
        )
        if portal_options.lab:
            tools_ensure(SYSTEM_TOOLS)  # an installed package has had no `make setup`
        try:
            if options["check"]:
                self._check(portal_options)
            else:
                self._run(portal_options)
        except SuperviseError as error:
            self.stderr.write(str(error))
            sys.exit(1)
        except StopRequested:
            self._say("Stopped.")

    def _run(self, options: PortalOptions) -> None:
        portal = Portal(Paths.from_env(os.environ), options, os.environ, self._say)
        with portal.running():
            self._say("Press Ctrl-C to stop.")
            portal.serve()

    def _check(self, options: PortalOptions) -> None:
        """Run the round trip on a free port, in a temporary place unless NFV_STATE_DIR names one."""
        with tempfile.TemporaryDirectory(prefix="nfvcheck-") as fresh:
            given = (
                {}
                if os.environ.get("NFV_STATE_DIR")
                else {"NFV_STATE_DIR": fresh, "NFV_RUN_DIR": fresh + "/run"}
            )
            env = {**os.environ, **given}
            portal = Portal(
                Paths.from_env(env), replace(options, port=0, is_temporary=bool(given)), env, self._say
            )
            with portal.running():
                portal.check()
        self._say("Check passed. All processes have stopped.")

    def _say(self, text: str) -> None:
        self.stdout.write(text)
        self.stdout.flush()
