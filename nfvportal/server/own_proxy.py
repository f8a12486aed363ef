"""An nginx that the portal's supervisor runs without root, with the site of an installed server."""

import os
import shutil
import signal
import socket
import subprocess
from pathlib import Path
from typing import Final

from nfvportal.server.children import ProcessSpec
from nfvportal.server.errors import SuperviseError
from nfvportal.server.installation import CONNECTIONS_MAX, Server, certificate_command, proxy_site
from nfvportal.server.setup import tool_path

_MAIN: Final = """daemon off;
pid "{folder}/nginx.pid";
error_log stderr;
events {{ worker_connections {connections}; }}
http {{
access_log off;
server_tokens off;
ssl_protocols TLSv1.2 TLSv1.3;
{buffers}
{site}}}
"""
_BUFFERS: Final = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")


def proxy_prepare(server: Server, folder: Path) -> ProcessSpec:
    """Write the configuration into a folder, and a self-signed certificate if there is none. Return the process.

    Raises:
        SuperviseError: nginx or OpenSSL is missing.
    """
    nginx = shutil.which("nginx", path=tool_path())
    if not (nginx and shutil.which("openssl")):
        raise SuperviseError("nginx or OpenSSL is missing. Install the packages nginx and openssl.")
    if not (server.tls / "certificate.pem").exists():
        server.tls.mkdir(mode=0o700, exist_ok=True)
        subprocess.run(certificate_command(server), check=True, capture_output=True)
    folder.chmod(0o711)  # under root, nginx's workers have a user of their own
    buffers = "\n".join(f'{name}_temp_path "{folder}/{name}";' for name in _BUFFERS)
    main = _MAIN.format(folder=folder, connections=CONNECTIONS_MAX, buffers=buffers, site=proxy_site(server))
    (folder / "nginx.conf").write_text(main)
    return ProcessSpec(
        name="nginx",
        argv=(nginx, "-e", "stderr", "-c", str(folder / "nginx.conf")),
        env=os.environ,
        is_ready=lambda _: _listens(server.ports[1]),
        death_signal=signal.SIGTERM,  # so that it ends its workers
    )


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
