"""``nfvportal install``: set up the production portal on this machine. Run it again after each upgrade."""

import contextlib
import json
import os
import pwd
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError, CommandParser

from nfvportal.agent.files import replace_text
from nfvportal.common.layout import IMPORT_ROOT, SERVER_STATE_DIR
from nfvportal.environment.configuration import read_settings_file
from nfvportal.environment.paths import Paths
from nfvportal.plugins.registry import registry
from nfvportal.server.handover import socket_path
from nfvportal.server.installation import (
    BYTECODE_CACHE,
    CONNECTIONS,
    CONNECTIONS_MAX,
    FLEET_UNITS,
    NGINX,
    NGINX_MAIN,
    TARGET,
    TLS,
    USER,
    WEB_PORTS,
    Server,
    certificate_command,
    files_of,
)
from nfvportal.server.keys import keys_ensure

# Where Debian's servers are.
PLACES = {
    "database_url": "postgresql:///nfvportal?host=/var/run/postgresql",
    "valkey_url": "redis://127.0.0.1:6379/0",
}
# A busy machine may need minutes; a process that cannot start is not waited for.
WEB_READY_WITHIN_S = 600
RESTARTS_MAX = 3


def _web_lives(port: int) -> None:
    build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}/livez", timeout=5).close()


def _fleet_listens(number: int) -> None:
    run = Paths.from_env({"NFV_STATE_DIR": str(SERVER_STATE_DIR)}).run
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as probe:
        probe.connect(str(socket_path(run, number)))


class Command(BaseCommand):
    """Every step may be repeated; what is right already stays."""

    help = (
        "Set up or upgrade a production portal on this machine. "
        "Creates the user, database, keys, systemd units and nginx site. "
        "Run it again after an upgrade to migrate the database and restart the services one at a time."
    )
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument(
            "name", nargs="?", default=socket.getfqdn(), help="the portal's DNS name (default: this host's)"
        )
        parser.add_argument(
            "--database-url", default="", help="URL of an external PostgreSQL database (default: local)"
        )
        parser.add_argument(
            "--valkey-url", default="", help="URL of an external Valkey or Redis server (default: local)"
        )

    def handle(self, *args: Any, **options: Any) -> None:
        """Do all steps, and say each."""
        if os.getuid() != 0:
            raise CommandError("This command changes the system. Run it as root, for example with sudo.")
        name = options["name"]
        if os.environ.get("NFV_STATE_DIR", str(SERVER_STATE_DIR)) != str(SERVER_STATE_DIR):
            raise CommandError(f"A server keeps its data in {SERVER_STATE_DIR}. Unset NFV_STATE_DIR.")
        self._ensure_user()
        self._check_readable()
        paths = self._write_settings(name, {place: options[place] for place in PLACES if options[place]})
        uploads = {path: getattr(settings, limit) for path, limit in registry().uploads.items()}
        server = Server(name, uploads)
        self._ensure_certificate(server)
        for path, text in files_of(server).items():
            self._write(path, text)
        if NGINX_MAIN.exists():
            more = f"worker_connections {CONNECTIONS_MAX};"
            self._write(NGINX_MAIN, CONNECTIONS.sub(more, NGINX_MAIN.read_text()))
        password = self._prepare()
        self._start()
        self._say(f"The portal is at https://{name}/")
        if password:
            self._say(f"Log in as admin with the one-time password {password}   (shown only now)")
            paths.password_unseen.unlink(missing_ok=True)

    def _ensure_user(self) -> None:
        try:
            pwd.getpwnam(USER)
        except KeyError:
            folder = str(SERVER_STATE_DIR)
            self._run(
                "useradd",
                "--system",
                "--user-group",
                "--home-dir",
                folder,
                "--shell",
                "/usr/sbin/nologin",
                USER,
            )

    def _check_readable(self) -> None:
        try:
            self._run("runuser", "-u", USER, "--", sys.executable, "-c", "import nfvportal.cli")
        except CommandError as error:
            raise CommandError(
                f"The portal runs as the user {USER}, who cannot run {sys.executable}. Install nfvportal outside home "
                f"directories, for example in /opt/nfvportal, with the system's Python.\n{error}"
            ) from error

    def _ensure_database(self) -> None:
        """Give the user a role and a database of its own name in this machine's PostgreSQL."""
        as_postgres = "runuser", "-u", "postgres", "--"
        questions = "SELECT rolname FROM pg_roles", "SELECT datname FROM pg_database"
        roles, databases = (
            self._run(*as_postgres, "psql", "-XAtc", question).split() for question in questions
        )
        if USER not in roles:
            self._run(*as_postgres, "createuser", USER)
        if USER not in databases:
            self._run(*as_postgres, "createdb", "-O", USER, USER)

    def _write_settings(self, name: str, places: Mapping[str, str]) -> Paths:
        """Write what every process and every command of this installation reads.

        What was given or added before stays: an update does not repeat it.
        """
        paths = Paths.from_env({"NFV_STATE_DIR": str(SERVER_STATE_DIR)})
        paths.state.mkdir(mode=0o700, parents=True, exist_ok=True)
        paths.state.chmod(0o700)  # it may have been created by copying another server's files
        keys_ensure(paths)
        kept = read_settings_file(paths.settings)
        hosts = kept.get("allowed_hosts") or ""
        names = dict.fromkeys([name, *filter(None, hosts.split(",") if isinstance(hosts, str) else hosts)])
        content = {**PLACES, **kept, **places, "nfv_profile": "production", "allowed_hosts": ",".join(names)}
        if os.environ.get("NFV_APPS"):  # the services do not inherit this shell's environment
            content["nfv_apps"] = ",".join(registry().apps)
        if content["database_url"] == PLACES["database_url"]:
            self._ensure_database()
        self._write(paths.settings, json.dumps(content, indent=1) + "\n")
        user = pwd.getpwnam(USER)
        for path in (paths.state, *paths.state.rglob("*")):
            with contextlib.suppress(FileNotFoundError):  # processes work there meanwhile
                os.chown(path, user.pw_uid, user.pw_gid, follow_symlinks=False)
        return paths

    def _ensure_certificate(self, server: Server) -> None:
        if (TLS / "certificate.pem").exists():
            return
        TLS.mkdir(parents=True, exist_ok=True)
        self._run(*certificate_command(server))
        self._say(f"Created a self-signed certificate. Replace it with your own in {TLS}.")

    def _prepare(self) -> str | None:
        """Bring the tables up to date; return the first administrator's password if there was none."""
        prepare = sys.executable, "-m", "nfvportal.server.prepare", "--progress"
        # It fills the services' cache of bytecode. Otherwise each of them would compile the same modules.
        report = self._run_with_progress("runuser", "-u", USER, "--", "env", BYTECODE_CACHE, *prepare)
        password: str | None = json.loads(report)["password"]
        return password

    def _start(self) -> None:
        """Start or replace the processes; fleet and web processes one by one, so that one always answers.

        Workers come first: they throw away tasks whose names they do not know, and the others would send new ones.
        """
        if not Path("/run/systemd/system").exists():
            self._say(f"systemd is not running, so nothing was started. Start {TARGET} and nginx once it is.")
            return
        self._run("systemctl", "daemon-reload")
        self._run("systemctl", "enable", "--now", TARGET)
        self._run("systemctl", "restart", "nfvportal-worker-*")
        self._run("systemctl", "restart", "nfvportal-beat")
        for number, unit in enumerate(FLEET_UNITS, 1):
            self._run("systemctl", "restart", unit)
            self._wait_for(unit, partial(_fleet_listens, number))
        for port in WEB_PORTS:
            unit = f"nfvportal-web@{port}.service"
            self._run("systemctl", "restart", unit)
            self._wait_for(unit, partial(_web_lives, port))
        self._run("nginx", "-t")
        self._run("systemctl", "reload-or-restart", "nginx")

    def _wait_for(self, unit: str, probe: Callable[[], None]) -> None:
        """Wait until a unit's probe raises no ``OSError``."""
        deadline_s = time.monotonic() + WEB_READY_WITHIN_S
        restarts = "systemctl", "show", "--property=NRestarts", "--value", unit
        while time.monotonic() < deadline_s and int(self._run(*restarts)) < RESTARTS_MAX:
            with contextlib.suppress(OSError):
                probe()
                return
            time.sleep(0.5)
        raise CommandError(f"{unit} does not respond. See journalctl -u {unit}.")

    def _write(self, path: Path, text: str) -> None:
        if path.exists() and path.read_text() == text:
            return
        path.parent.mkdir(parents=True, exist_ok=True)
        replace_text(path, text, 0o644)
        if path == NGINX:
            Path("/etc/nginx/sites-enabled/default").unlink(missing_ok=True)
        self._say(f"  {path}")

    def _run(self, *command: str) -> str:
        done = subprocess.run(command, cwd=IMPORT_ROOT, check=False, text=True, capture_output=True)
        if done.returncode != 0:
            raise CommandError(f"{' '.join(command)}:\n{done.stderr.strip() or done.stdout.strip()}")
        return done.stdout

    def _run_with_progress(self, *command: str) -> str:
        """Show each complete line of a command's output as it comes; return the rest, which is its result."""
        result = ""
        with tempfile.TemporaryFile("w+") as log:
            with subprocess.Popen(
                command, cwd=IMPORT_ROOT, text=True, stdout=subprocess.PIPE, stderr=log
            ) as process:
                for line in process.stdout or ():
                    if line.endswith("\n"):
                        self._say(line)
                    else:
                        result = line
            if process.returncode != 0:
                log.seek(0)
                raise CommandError(f"{' '.join(command)}:\n{log.read().strip()}")
        return result

    def _say(self, text: str) -> None:
        self.stdout.write(text)
        self.stdout.flush()
