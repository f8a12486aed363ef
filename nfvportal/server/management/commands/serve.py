"""``nfvportal serve``: the whole production portal in the foreground, as its container runs it."""

import os
import resource
import tempfile
from pathlib import Path
from typing import Any, Final

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError, CommandParser

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.groups import parse_host_name
from nfvportal.environment.paths import Paths
from nfvportal.plugins.registry import registry
from nfvportal.server.errors import StopRequested, SuperviseError
from nfvportal.server.installation import Server
from nfvportal.server.own_proxy import proxy_prepare
from nfvportal.server.portal import Portal, PortalOptions

PORTS: Final = (8080, 8443)


class Command(BaseCommand):
    """Exit code 0 after a wanted stop, 1 when something could not start."""

    help = (
        "Run a production portal in the foreground, for a container. "
        "It has its own PostgreSQL, Valkey and nginx, and listens on 8443 for HTTPS and on 8080 for redirects."
    )
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("name", help="the portal's DNS name")

    def handle(self, *args: Any, **options: Any) -> None:
        """Run until stopped."""
        try:
            self._run(parse_host_name("name", options["name"]))
        except (InvalidInputError, SuperviseError) as error:
            raise CommandError(str(error)) from error
        except StopRequested:
            self._say("Stopped.")

    def _run(self, name: str) -> None:
        _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # nginx needs two for each agent
        env = {**os.environ, "NFV_PROFILE": "production", "ALLOWED_HOSTS": name}
        paths = Paths.from_env(env)
        portal = Portal(paths, PortalOptions(public_url=f"https://{name}/"), env, self._say)
        uploads = {path: getattr(settings, limit) for path, limit in registry().uploads.items()}
        server = Server(name, uploads, tls=paths.state / "tls", ports=PORTS, web_ports=(portal.port,))
        with tempfile.TemporaryDirectory(prefix="nfvproxy-") as folder, portal.running():
            portal.supervisor.wait_ready([portal.supervisor.start(proxy_prepare(server, Path(folder)))])
            portal.serve()

    def _say(self, text: str) -> None:
        self.stdout.write(text)
        self.stdout.flush()
