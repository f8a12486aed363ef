"""``nfvportal install`` from the wheel, in a mount namespace whose changes to the system are thrown away."""

import os
import re
import socket
import subprocess
import urllib.request

import pytest

from nfvportal.server.postgres import binaries_find
from tests.support.waiting import wait_until
from tests.system.package.installation import run

# Makes the system's directories private, hides systemd, and lets the user nfvportal reach the test's servers.
SANDBOX = """
set -eu
mount -t tmpfs tmpfs "$1"
for folder in etc var/lib var/log; do
    mkdir -p "$1/$folder/upper" "$1/$folder/work"
    mount -t overlay overlay -o "lowerdir=/$folder,upperdir=$1/$folder/upper,workdir=$1/$folder/work" "/$folder"
done
rm -rf /var/lib/nfvportal /etc/nfvportal
mount -t tmpfs tmpfs /run
for name in .s.PGSQL.5432 valkey.sock; do
    touch "/run/$name"
    mount --bind "$2/$name" "/run/$name"
done
echo ready
exec sleep infinity
"""
SERVERS = (
    "--database-url",
    "postgresql://nfvportal@/server?host=/run",
    "--valkey-url",
    "unix:///run/valkey.sock",
)


@pytest.fixture
def inside(installed, servers, tmp_path):
    """The prefix of a command that runs in the sandbox."""
    if os.geteuid() != 0:
        pytest.skip("installing needs root")
    psql = [binaries_find({}) / "psql", servers.paths.database_url, "-c"]
    run(*psql, "CREATE DATABASE server")
    for name in (".s.PGSQL.5432", "valkey.sock"):
        (servers.paths.run / name).chmod(0o777)  # their directory stays private
    argv = ["unshare", "--mount", "sh", "-c", SANDBOX, "sh", tmp_path, servers.paths.run]
    with installed.process("sandbox", argv) as holder:
        log = installed.home / "sandbox.log"
        wait_until(lambda: "ready" in log.read_text() or holder.poll() is not None, "the sandbox")
        if holder.poll() is not None:
            pytest.skip(f"no overlay mounts here: {log.read_text()}")
        yield ["nsenter", "--target", str(holder.pid), "--mount"]
    run(*psql, "DROP DATABASE server WITH (FORCE)")


def test_install_sets_up_a_server_whose_units_run_the_package(installed, inside):
    command = [*inside, installed.python.with_name("nfvportal"), "install", "localhost", *SERVERS]
    env = installed.environment(NFV_APPS="wan,diskwatch")
    done = subprocess.run(command, env=env, text=True, capture_output=True, timeout=900, check=False)
    if "outside home directories" in done.stderr:
        pytest.skip("this Python is in a directory that other users cannot read")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "one-time password" in done.stdout
    assert '"nfv_apps": "wan,diskwatch"' in run(*inside, "cat", "/var/lib/nfvportal/settings.json")

    unit = run(*inside, "cat", "/etc/systemd/system/nfvportal-web@.service")
    values = dict(re.findall(r"^(\w+)=(.*)$", unit, re.MULTILINE))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    as_user = ["setpriv", "--reuid", values["User"], "--regid", values["User"], "--clear-groups"]
    service = ["env", "-i", "-C", values["WorkingDirectory"], *values["Environment"].split()]
    with installed.process(
        "web", [*inside, *as_user, *service, *values["ExecStart"].replace("%i", str(port)).split()]
    ):
        page = wait_until(lambda: fetch(port, "/diskwatch/"), "the web process", every_s=0.2)
        assert 'name="password"' in page
        assert "--" in fetch(port, "/static/css/tokens.css")


def fetch(port, path):
    """Ask as nginx does; return the page that redirects lead to, or nothing while the port is closed."""
    headers = {"Host": f"localhost:{port}", "X-Forwarded-Proto": "https"}
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(
            urllib.request.Request(f"http://127.0.0.1:{port}{path}", headers=headers), timeout=120
        ) as answer:
            return answer.read().decode()
    except urllib.error.URLError as error:
        if isinstance(error.reason, ConnectionRefusedError):
            return ""
        raise
