"""An installed portal as its units start it: web and fleet processes behind nginx, replaced while they serve."""

import contextlib
import itertools
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from nfvportal.server import installation
from nfvportal.server.check import RoundTrip
from nfvportal.server.handover import socket_path
from nfvportal.server.installation import NGINX, TLS, UNITS, WEB_PORTS, Server, files_of
from nfvportal.server.setup import tool_path
from nfvportal.server.tether import tether
from tests import CHECKOUT
from tests.bed.client import Operator
from tests.bed.portal import WholePortal, whole_portal
from tests.bed.traffic import repeating
from tests.support.examples import examples
from tests.support.form_pages import FormPage
from tests.support.waiting import PATIENCE_S, wait_until

FILES = files_of(Server("localhost", {"/api/v1/mptcp/captures/": 10**9}))
FLEET_NUMBERS = (1, 2)
NGINX_PROGRAM = shutil.which("nginx", path=tool_path())
NGINX_CONF = """
daemon off; pid {folder}/nginx.pid; error_log stderr; worker_rlimit_nofile 10000;
events {{ worker_connections 4096; }}
http {{
    include /etc/nginx/mime.types; access_log off;
    client_body_temp_path {folder}/body; proxy_temp_path {folder}/proxy; fastcgi_temp_path {folder}/fastcgi;
    uwsgi_temp_path {folder}/uwsgi; scgi_temp_path {folder}/scgi;
    include {folder}/site.conf;
}}
"""


def test_systemd_understands_the_units(tmp_path: Path) -> None:
    program = shutil.which("systemd-analyze")
    if program is None:
        pytest.skip("no systemd here")
    units = [tmp_path / path.name for path in FILES if path.parent == UNITS]
    for unit in units:
        unit.write_text(FILES[UNITS / unit.name].replace(f"User={installation.USER}\n", ""))
    names = [str(unit).replace("@.", "@8001.") for unit in units]
    done = subprocess.run([program, "verify", *names], capture_output=True, text=True, check=False)
    ours = [line for line in done.stderr.splitlines() if "nfvportal" in line]
    assert not ours, done.stderr


class Machine:
    """What systemd and nginx do on a server, for one portal's database."""

    def __init__(self, portal: WholePortal, folder: Path) -> None:
        self.portal = portal
        self.folder = folder
        self.ports = {str(port): _free_port() for port in (80, 443, *WEB_PORTS)}
        self.fleets = {number: self.start_fleet(number) for number in FLEET_NUMBERS}
        self.webs = {port: self.start_web(port) for port in WEB_PORTS}
        self.url = f"https://localhost:{self.ports['443']}"

    def start_unit(self, name, instance):
        """Start a process by its unit's command."""
        (line,) = [line for line in FILES[UNITS / name].splitlines() if line.startswith("ExecStart=")]
        command = shlex.split(line.removeprefix("ExecStart=").replace("%i", str(instance)))
        command[0] = sys.executable  # of this checkout, wherever its environment lies
        return subprocess.Popen(
            command, cwd=CHECKOUT, env=self.portal.environment, preexec_fn=tether(signal.SIGKILL)
        )

    def start_web(self, port: int) -> "subprocess.Popen[bytes]":
        process = self.start_unit("nfvportal-web@.service", self.ports[str(port)])
        wait_until(lambda: _listens(self.ports[str(port)]), "a web process serves")
        return process

    def start_fleet(self, number):
        """The first takes the socket of the one that came with the database."""
        (path := socket_path(self.portal.paths.run, number)).unlink(missing_ok=True)
        process = self.start_unit("nfvportal-fleet@.service", number)
        wait_until(path.exists, "a fleet process listens")
        return process

    def replace(self, processes, start) -> None:
        """Do what an update does: one after the other."""
        for instance, process in processes.items():
            process.terminate()
            process.wait(timeout=PATIENCE_S)
            processes[instance] = start(instance)

    def start_nginx(self) -> "subprocess.Popen[bytes]":
        """Start nginx with the installed site; only ports and folders differ."""
        site = FILES[NGINX].replace(str(TLS), str(self.folder))
        site = "\n".join(line for line in site.splitlines() if "listen [::]" not in line)
        for port, free in self.ports.items():
            site = site.replace(f"listen {port}", f"listen 127.0.0.1:{free}").replace(
                f"127.0.0.1:{port} ", f"127.0.0.1:{free} "
            )
        (self.folder / "site.conf").write_text(site)
        config = self.folder / "nginx.conf"
        config.write_text(NGINX_CONF.format(folder=self.folder))
        command = [str(NGINX_PROGRAM), "-c", str(config), "-p", str(self.folder), "-e", "stderr"]
        process = subprocess.Popen(command, preexec_fn=tether(signal.SIGTERM))
        wait_until(lambda: _listens(self.ports["443"]), "nginx listens")
        return process


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def _listens(port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


@pytest.fixture(scope="module")
def machine() -> Iterator[Machine]:
    if NGINX_PROGRAM is None:
        pytest.skip("no nginx here")
    folder = Path(tempfile.mkdtemp(prefix="nfvtls-"))
    folder.chmod(0o755)  # nginx's workers have a user of their own
    with whole_portal(
        "--no-lab", "--no-demo", NFV_PROFILE="production", has_disk=os.geteuid() == 0
    ) as portal:
        made = Machine(portal, folder)
        subprocess.run(
            ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
             "-days", "1", "-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost",
             "-keyout", folder / "key.pem", "-out", folder / "certificate.pem"],
            check=True, capture_output=True,
        )  # fmt: skip
        nginx = made.start_nginx()
        yield made
        for process in (nginx, *made.webs.values(), *made.fleets.values()):
            process.terminate()
            process.wait(timeout=PATIENCE_S)
    shutil.rmtree(folder, ignore_errors=True)


@pytest.fixture
def operator(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> Operator:
    """An operator who logged in through the proxy."""
    monkeypatch.setenv("SSL_CERT_FILE", str(machine.folder / "certificate.pem"))
    return Operator(machine.url, machine.portal.password)


def test_pages_have_style_and_no_demo(operator: Operator) -> None:
    status, headers, page = operator.browser.request("GET", "/")
    assert status == 200
    assert headers["strict-transport-security"]
    for reference in {word for word in page.decode().split('"') if word.startswith("/static/")}:
        assert operator.browser.request("GET", reference)[0] == 200, reference
    assert operator.rows("inventory/devices/") == []
    assert "firewall" in {row["slug"] for row in operator.rows("chains/nf-types/")}


def test_deployment_check_is_clean(machine: Machine) -> None:
    machine.portal.manage("check", "--deploy", "--fail-level", "WARNING")


AGENTS = int(os.environ.get("NFV_AGENTS", examples(60)))  # 1000 work too, and take two minutes more
DEVICES = f"""
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.inventory.services import TOKEN_PREFIX, token_hash
site = Site.objects.create(name="fleet")
tokens = {{f"gw-{{number}}": TOKEN_PREFIX + f"{{number:040}}" for number in range({AGENTS})}}
Device.objects.bulk_create(
    Device(name=name, site=site, kind="gateway", roles=["wan.gateway"], token_hash=token_hash(token))
    for name, token in tokens.items()
)
print(*(f"{{name}} {{token}}" for name, token in tokens.items()), sep="\\n")
"""


class Fleet:
    """Agents that come through the proxy all at once, and report events."""

    def __init__(self, machine: Machine) -> None:
        self.portal = machine.portal
        folder = machine.folder / "fleet"
        folder.mkdir()
        environment = {**os.environ, "SSL_CERT_FILE": str(machine.folder / "certificate.pem")}
        devices = self.portal.manage("shell", "-v", "0", "-c", DEVICES)
        self.process = subprocess.Popen(
            [sys.executable, "-m", "tests.system.agent_crowd", machine.url.replace("https", "wss"), str(folder)],
            cwd=CHECKOUT, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            preexec_fn=tether(signal.SIGKILL),
        )  # fmt: skip
        self._tell(f"{devices.strip()}\n\n")
        self.wait_seen()

    def wait_seen(self) -> None:
        """Wait until the portal has heard all agents from now on."""
        ((now,),) = self.portal.ask("SELECT now()")
        seen = f"SELECT count(*) FROM inventory_device WHERE status = 'online' AND last_seen_at > '{now}'"
        wait_until(lambda: self.portal.ask(seen) == [(AGENTS,)], "all agents are seen", every_s=0.2)

    def check_events(self) -> None:
        """Check that each event that the agents told is stored once, and that their summaries are committed."""
        self._tell("\n")
        assert self.process.stdout is not None
        count, summary_count = map(int, self.process.stdout.readline().split())
        told = "SELECT count(*), count(DISTINCT data->'number') FROM events_event WHERE type = 'wan.counted'"
        so_far = f"(data->>'number')::int < {count}"  # they go on telling
        assert self.portal.ask(f"{told} AND {so_far}") == [(count, count)]
        ((stored_count,),) = self.portal.ask("SELECT sum(last_id) FROM inventory_summarystream")
        assert stored_count >= summary_count

    def _tell(self, text: str) -> None:
        assert self.process.stdin is not None
        self.process.stdin.write(text)
        self.process.stdin.flush()


@pytest.fixture(scope="module")
def fleet(machine: Machine) -> Iterator[Fleet]:
    fleet = Fleet(machine)
    yield fleet
    fleet.process.kill()
    fleet.process.communicate()


@pytest.mark.long
def test_processes_are_replaced_without_a_failed_request_or_a_lost_event(
    machine: Machine, fleet: Fleet, operator: RoundTrip
) -> None:
    answers: list[int] = []
    sessions = "SELECT name, session_id FROM inventory_device ORDER BY name"
    before = machine.portal.ask(sessions)
    with repeating(
        lambda: answers.append(operator.browser.request("GET", "/api/v1/inventory/sites/")[0]), 0.03
    ):
        machine.replace(machine.webs, machine.start_web)
        assert machine.portal.ask(sessions) == before
        machine.replace(machine.fleets, machine.start_fleet)
    assert len(answers) > 10
    assert set(answers) == {200}
    fleet.wait_seen()
    assert machine.portal.ask(sessions) != before
    fleet.check_events()


class Writer:
    """Each method writes, notes what was acknowledged, and returns whether it was refused with the reason."""

    def __init__(self, portal: WholePortal, operator: Operator) -> None:
        self.browser, self.valkey = operator.browser, redis.Redis.from_url(portal.paths.valkey_url)
        self.sites: list[str] = []
        self.keys: list[str] = []
        self._names = (f"full-{number}" for number in itertools.count())

    def by_rest(self) -> bool:
        site = {"name": next(self._names), "title": "x" * 200}
        body = json.dumps(site).encode()
        status, _, answer = self.browser.request("POST", "/api/v1/inventory/sites/", body, "application/json")
        return self._is_refused(site["name"], status, 201, answer.decode())

    def by_page(self) -> bool:
        form, name = FormPage(self.browser, "/config/objects/sites/add/"), f"page-{next(self._names)}"
        if form.send(name=name, title="x" * 200).status == 200:
            form.confirm()
        return self._is_refused(name, form.status, 302, form.text)

    def in_valkey(self) -> bool:
        try:
            self.valkey.set(key := f"{next(self._names)}.", "x" * 4096, ex=3600)
        except redis.ResponseError as error:
            return "No space left" in str(error)
        self.keys.append(key)
        return False

    def _is_refused(self, name: str, status: int, acknowledged: int, text: str) -> bool:
        if status == acknowledged:
            self.sites.append(name)
            return False
        assert status == 503, text
        return "is full" in text


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a disk to fill")
def test_a_full_disk_gets_an_alarm_and_clear_errors_and_loses_nothing(
    machine: Machine, fleet: Fleet, operator: Operator
) -> None:
    portal, writer = machine.portal, Writer(machine.portal, operator)
    sessions = "SELECT name, session_id FROM inventory_device ORDER BY name"
    before, backup, reserve = (
        portal.ask(sessions),
        portal.paths.state / "old.tar.gz",
        portal.paths.state / "reserve",
    )
    backup.write_text("an earlier backup")
    capture = (
        b'--x\r\nContent-Disposition: form-data; name="file"; filename="a.pcap"\r\n\r\ndata\r\n--x--\r\n'
    )
    wait_until(reserve.exists, "the portal has its reserve")

    with portal.full_disk():
        told = "SELECT 1 FROM alarms_alarm WHERE opened_at IS NOT NULL AND words LIKE %s"
        wait_until(lambda: portal.ask(told, "%/state is % full%"), "the alarm opens", every_s=0.2)
        wait_until(lambda: not reserve.exists(), "the reserve is used")
        status, _, answer = operator.browser.request(
            "POST", "/api/v1/mptcp/captures/", capture, "multipart/form-data; boundary=x"
        )
        assert (status, b"not enough disk space" in answer) == (507, True), answer
        with pytest.raises(AssertionError, match="too little free space for a backup"):
            portal.manage("backup", str(backup))
        portal.fill_disk()
        for write in (writer.in_valkey, writer.by_rest, writer.by_page):
            wait_until(write, f"a write {write.__name__} is refused")
        for path in ("/", "/devices/", "/wan/", "/alarms/"):
            status, _, page = operator.browser.request("GET", path)
            assert b"Free some disk space" in page, (path, status)
            assert status == 200, path

    wait_until(lambda: not writer.in_valkey(), "Valkey takes writes again")
    saved_count = len(writer.sites)
    writer.by_rest()
    writer.by_page()
    assert len(writer.sites) == saved_count + 2
    fleet.check_events()
    fleet.wait_seen()
    assert portal.ask(sessions) == before
    stored = {name for (name,) in portal.ask("SELECT name FROM inventory_site")}
    assert stored >= set(writer.sites)
    assert not [each for each in stored.difference(writer.sites) if each.startswith("full-")], (
        "refused by REST"
    )
    saved = b"".join(each.read_bytes() for each in portal.paths.valkey_data.glob("*/*.aof"))
    assert [each for each in writer.keys if each.encode() not in saved] == []
    assert [each.read_text() for each in backup.parent.glob("old.*")] == ["an earlier backup"]
    assert not list(portal.paths.state.glob("captures/*"))
    wait_until(reserve.exists, "the reserve is back")
    writer.valkey.close()


SITES = """
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.inventory.models import Site
print(
    Site.objects.filter(name__startswith="site-").count(),
    AuditEntry.objects.filter(subject__startswith="site-").count(),
)
"""


@pytest.mark.long
def test_a_backup_under_load_is_the_same_portal_on_another_machine(
    machine: Machine, operator: Operator
) -> None:
    operator.post("inventory/sites/", {"name": "lyon"})
    device = operator.post("inventory/devices/", {"name": "gw", "site": "lyon", "kind": "gateway"})
    token = operator.post(f"inventory/devices/{device['id']}/rotate-token/", {})["token"]
    look = (
        "from nfvportal.portal.inventory.services import device_authenticate; "
        "from nfvportal.portal.accounts.sealing import {}"
    )
    sealed = machine.portal.manage(
        "shell", "-v", "0", "-c", f"{look.format('seal')}; print(seal('secret'))"
    ).strip()
    file = machine.folder / "portal.tar.gz"
    made: list[dict[str, str]] = []
    with repeating(
        lambda: made.append(operator.post("inventory/sites/", {"name": f"site-{len(made)}"})), 0.03
    ):
        machine.portal.manage("backup", str(file))
    with whole_portal("--no-lab", "--no-demo", NFV_PROFILE="production") as other:
        newer = "CREATE TABLE newer (site bigint REFERENCES inventory_site)"  # of a version after the backup
        other.manage(
            "shell", "-c", f"from django.db import connection; connection.cursor().execute({newer!r})"
        )
        other.manage("restore", str(file))
        other.commands.end()  # they knew the keys of before
        words = f"{look.format('unseal')}; print(device_authenticate({token!r}), unseal({sealed!r}))"
        assert other.manage("shell", "-v", "0", "-c", words).strip() == "gw secret"
        # One moment of a portal at work: whoever is there has been noted, and nobody else.
        sites, noted = other.manage("shell", "-v", "0", "-c", SITES).split()
        assert 0 < int(sites) == int(noted) <= len(made)
        with pytest.raises(AssertionError, match="add --replace"):
            other.manage("restore", str(file))
