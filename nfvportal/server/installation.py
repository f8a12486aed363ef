"""What ``nfvportal install`` writes: units of the same processes as ``nfvportal up``, and a TLS proxy's site. Pure.

systemd supervises a production portal because operators already know how to manage units. Each web process has its own
port instead of sharing a socket that systemd holds: requests would wait in that socket during a restart, whereas nginx
passes a refused connection to the other process at once.
"""

import os
import re
import shlex
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from nfvportal.common.layout import IMPORT_ROOT, SERVER_STATE_DIR
from nfvportal.plugins.queues import PREFERRED
from nfvportal.server.children import ProcessSpec
from nfvportal.server.processes import beat_spec, fleet_count, worker_specs

USER = "nfvportal"
UNITS = Path("/etc/systemd/system")
NGINX = Path("/etc/nginx/sites-enabled/nfvportal.conf")
TLS = Path("/etc/nfvportal/tls")
# Debian's file lets a worker hold 768 connections; each agent and each open page takes two.
NGINX_MAIN = Path("/etc/nginx/nginx.conf")
NGINX_FILES = Path("/etc/nginx/modules-enabled/99-nfvportal.conf")
CONNECTIONS = re.compile(
    r"worker_connections\s+(768|16384);"
)  # the second is that of an earlier installation
CONNECTIONS_MAX = 32768
# One after the other is replaced by an update; the proxy goes on to the next where nobody listens.
WEB_PORTS = (8001, 8002)
# At least two, so that one serves the agents while an update replaces the other.
FLEET_UNITS = tuple(f"nfvportal-fleet@{number}.service" for number in range(1, max(fleet_count(), 2) + 1))
TARGET = "nfvportal.target"
CERTIFICATE_DAYS = 3650
BYTECODE_CACHE = f"PYTHONPYCACHEPREFIX={SERVER_STATE_DIR}/pycache"
# It sends its websockets to the other one for up to 10 s. Whatever it answers longer than that, browsers ask again.
WEB_STOPS_WITHIN_S = 16
# A weight counts only within a slice, and the instances of a template would get a slice of their own.
PREFERRED_WEIGHT = "Slice=system.slice\nCPUWeight=1000\n"


@dataclass(frozen=True, slots=True)
class Server:
    """The machine that a portal is installed on.

    Attributes:
        name: what browsers and agents call it, such as ``portal.example.net``.
        uploads: path of a REST route that takes large files -> the largest size in bytes.
        python: the interpreter of the virtual environment that nfvportal runs in.
        tls: the folder of the certificate and its key.
        ports: those of the proxy, for HTTP and HTTPS.
    """

    name: str
    uploads: Mapping[str, int]
    python: str = sys.executable
    tls: Path = TLS
    ports: tuple[int, int] = (80, 443)
    web_ports: tuple[int, ...] = WEB_PORTS


def certificate_command(server: Server) -> list[str]:
    """Return the command that writes a self-signed certificate."""
    return [
        "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
        "-days", str(CERTIFICATE_DAYS), "-subj", f"/CN={server.name}", "-addext", f"subjectAltName=DNS:{server.name}",
        "-keyout", str(server.tls / "key.pem"), "-out", str(server.tls / "certificate.pem"),
    ]  # fmt: skip


def files_of(server: Server) -> dict[Path, str]:
    """Return path -> content of the system's files."""
    specs = [*worker_specs({}, IMPORT_ROOT), beat_spec({}, IMPORT_ROOT)]
    names = [f"nfvportal-{spec.name}.service" for spec in specs]
    names += [f"nfvportal-web@{port}.service" for port in server.web_ports]
    return {
        UNITS / TARGET: _target([*names, *FLEET_UNITS]),
        UNITS / "nfvportal-web@.service": _service(
            server,
            "nfvportal: pages, REST and the live stream",
            [server.python, "-m", "nfvportal.server.web", "--port", "%i"],
            WEB_STOPS_WITHIN_S,
        ),
        UNITS / "nfvportal-fleet@.service": _service(
            server,
            "nfvportal: agents",
            [server.python, "-m", "nfvportal.server.fleet", "%i", "--relieved"],
            WEB_STOPS_WITHIN_S,
        )
        + PREFERRED_WEIGHT,
        **{UNITS / f"nfvportal-{spec.name}.service": _service_of(server, spec) for spec in specs},
        NGINX: proxy_site(server),
        NGINX_FILES: f"worker_rlimit_nofile {2 * CONNECTIONS_MAX};\n",
    }


def _target(names: Iterable[str]) -> str:
    return f"""[Unit]
Description=nfvportal
Wants={" ".join(names)}

[Install]
WantedBy=multi-user.target
"""


def _service_of(server: Server, spec: ProcessSpec) -> str:
    # The journal keeps for weeks what a log file keeps for a start: no line per task.
    argv = [server.python, *("WARNING" if word == "INFO" else word for word in spec.argv[1:])]
    weight = PREFERRED_WEIGHT if spec.name == PREFERRED else ""
    return _service(server, f"nfvportal: {spec.name}", argv, spec.stop_within_s) + weight


def _service(server: Server, description: str, argv: list[str], stop_within_s: float) -> str:
    command = shlex.join(argv)
    launcher = shlex.quote(str(Path(server.python).with_name("nfvportal")))
    state = SERVER_STATE_DIR
    return f"""[Unit]
Description={description}
PartOf={TARGET}
After=network.target postgresql.service redis-server.service valkey-server.service
# Keep restarting, however long the database is unavailable.
StartLimitIntervalSec=0

[Service]
User={USER}
WorkingDirectory={IMPORT_ROOT}
Environment=PYTHONUNBUFFERED=1 {BYTECODE_CACHE} NUMBA_CACHE_DIR={state}/numba CELERY_SKIP_CHECKS=1
# After an upgrade of the operating system, this logs how to repair the environment.
ExecStartPre=-{launcher} version
ExecStart={command}
Restart=always
RestartSec=1
# The keys do not match the database.
RestartPreventExitStatus={os.EX_CONFIG}
TimeoutStopSec={stop_within_s:.0f}
LimitNOFILE=65536
NoNewPrivileges=yes
PrivateTmp=yes
ProtectSystem=full
"""


def proxy_site(server: Server) -> str:
    """Return nginx's site: TLS, and websockets that stay open."""
    upstream = "\n".join(f"    server 127.0.0.1:{port} max_fails=0;" for port in server.web_ports)
    plain, secure = server.ports
    uploads = "".join(_upload_location(path, size_bytes) for path, size_bytes in server.uploads.items())
    return f"""# Written by `nfvportal install`. Replace the certificate in {server.tls} with your own.
map $http_upgrade $nfvportal_connection {{
    default upgrade;
    "" "";
}}
upstream nfvportal {{
    least_conn;
{upstream}
    keepalive 16;
}}
server {{
    listen {plain};
    listen [::]:{plain};
    server_name {server.name};
    return 301 https://$host$request_uri;
}}
server {{
    listen {secure} ssl http2;
    listen [::]:{secure} ssl http2;
    server_name {server.name};
    ssl_certificate {server.tls}/certificate.pem;
    ssl_certificate_key {server.tls}/key.pem;
    client_max_body_size 11m;
    gzip on;
    gzip_types text/css text/javascript application/javascript application/json;
    proxy_http_version 1.1;
    proxy_set_header Host $http_host;
    proxy_set_header X-Forwarded-Proto https;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header Upgrade $http_upgrade;
    proxy_set_header Connection $nfvportal_connection;
    proxy_read_timeout 90s;
    location / {{
        proxy_pass http://nfvportal;
    }}
{uploads}}}
"""


def _upload_location(path: str, size_bytes: int) -> str:
    return f"""    # The portal checks the login before it reads a large file, so nginx must not buffer it.
    location = {path} {{
        client_max_body_size {size_bytes};
        proxy_request_buffering off;
        # The response follows once the file has been copied to the storage.
        proxy_read_timeout 15m;
        proxy_pass http://nfvportal;
    }}
"""
