"""Two portal servers that share only PostgreSQL and Valkey, a load balancer, and a lab with real agents.

    agents (lab) -- nginx --+-- server-a --+-- PostgreSQL, Valkey
    this test ------'       +-- server-b --+

Each server is a machine of the bed with its own host name, process IDs, and disk for its data and temporary files.
"""

import base64
import secrets
import shutil
import signal
import sys
from collections.abc import Iterable
from pathlib import Path

import yaml

from nfvportal.environment.paths import Paths
from nfvportal.lab.client import LabClient
from nfvportal.lab.topology import TOPOLOGIES
from nfvportal.server.postgres import postgres_plan
from nfvportal.server.valkey import valkey_answers, valkey_argv, valkey_find
from tests import CHECKOUT
from tests.bed.network import (
    HERE,
    MANAGEMENT,
    PORTAL_ADDRESS,
    add_machines,
    connect_management,
    inside,
    ip,
    pids_of,
)
from tests.bed.portal import MANAGE, WholePortal, portal_environment
from tests.bed.processes import Processes, end
from tests.support.services import POSTGRES_TEST_SETTINGS
from tests.support.template import tables_copy
from tests.support.waiting import wait_until

CORE = PORTAL_ADDRESS
URL = f"http://{CORE}:8080/"
WEBHOOK_URL = f"http://{CORE}:8090/hook"
DATABASE_URL = f"postgresql://nfvportal@{CORE}:5432/nfvportal"
VALKEY_URL = f"redis://{CORE}:6379/0"
PORT = 8000
OWN_PIDS = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", '"$@"; exit $?', "sh")
NGINX = """
daemon off; master_process off; pid {folder}/nginx.pid; error_log stderr; events {{}}
http {{
    access_log off; client_body_temp_path {folder}; proxy_temp_path {folder}; fastcgi_temp_path {folder};
    uwsgi_temp_path {folder}; scgi_temp_path {folder};
    upstream portal {{ {upstreams} }}
    server {{
        listen 10.255.7.1:8080; listen unix:{folder}/portal.sock;
        location / {{
            proxy_pass http://portal; proxy_connect_timeout 1s; proxy_read_timeout 90s; proxy_http_version 1.1;
            proxy_set_header Host $http_host;
            proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
        }}
    }}
    server {{
        listen 10.255.7.1:8090;
        location / {{ proxy_pass http://127.0.0.1:{webhook_port}; proxy_set_header X-Sender $remote_addr; }}
    }}
}}
"""


class Server:
    """A machine that runs ``nfvportal up``. Its disk and its network outlast its processes."""

    def __init__(self, name: str, processes: Processes, environment: dict[str, str]) -> None:
        self.name = name
        self.disk = processes.folder / f"{name}-disk"
        self.disk.mkdir()
        add_machines(name)
        self.address = connect_management(name, "eth0")
        # Without ARP failures, a vanished server is as silent as one behind a router.
        mac = ip(name, "-brief link show eth0").split()[2]
        ip(HERE, f"neighbour replace {self.address} lladdr {mac} dev {MANAGEMENT} nud permanent")
        boot = f"mount -t tmpfs tmpfs {self.disk} && hostname {name} && echo booted && exec sleep infinity"
        self._machine = processes.start(name, inside(name, "unshare", "--mount", "--uts", "sh", "-c", boot))
        wait_until(lambda: "booted" in processes.log(name).read_text(), f"{name} has its disk")
        (folder := processes.folder / name).mkdir()
        own = {"NFV_STATE_DIR": f"{self.disk}/state", "TMPDIR": str(self.disk)}
        self.portal = WholePortal(
            folder, program=self.inside(*OWN_PIDS, *MANAGE), environment=environment | own
        )
        processes.callback(lambda: self.portal.process and end(self.portal.process, signal.SIGKILL))

    def inside(self, *command: str) -> list[str]:
        namespaces = (f"--target={self._machine.pid}", "--net", "--mount", "--uts")
        return ["nsenter", *namespaces, "env", "-C", str(CHECKOUT), *command]

    def sees(self, path: Path) -> Path:
        """Return a path as this server sees it."""
        return Path(f"/proc/{self._machine.pid}/root{path}")

    def start(self, **changes: str) -> bool:
        """Start the portal; return whether it became ready."""
        ip(HERE, f"link set {self.name} master {MANAGEMENT}")
        self.portal.spawn("--host", self.address, "--port", str(PORT), **changes)
        return self.portal.wait_ready()

    def kill(self, *, silently: bool) -> None:
        """SIGKILL all processes at once; ``silently`` pulls the cable first, so no peer sees a connection close."""
        if silently:
            ip(HERE, f"link set {self.name} nomaster")
        assert len(self._pids()) > 10
        self.portal.process.kill()  # its child is the init of the PID namespace
        self.portal.process.wait()
        wait_until(lambda: not self._pids(), f"no process of {self.name} is left")

    def _pids(self) -> set[int]:
        return set(pids_of(self.name)) - {self._machine.pid}


def shared_environment() -> dict[str, str]:
    """Return the settings that all servers have in common."""
    return portal_environment() | {
        "DATABASE_URL": DATABASE_URL,
        "VALKEY_URL": VALKEY_URL,
        "SECRET_KEY": secrets.token_urlsafe(50),
        "FIELD_KEYS": base64.urlsafe_b64encode(secrets.token_bytes(32)).decode(),
        "ALLOWED_HOSTS": f"{CORE},nfvportal",
        "WEBHOOK_NETWORKS": CORE,
    }


def shared_start(processes: Processes, servers: Iterable[Server], webhook_port: int) -> None:
    """Start PostgreSQL, Valkey and nginx, which also relays webhooks to a receiver on the loopback."""
    folder = processes.folder
    paths = Paths(state=folder / "shared", run=folder / "shared" / "run")
    paths.make_directories()
    postgres = postgres_plan(paths, {})
    tables_copy(postgres)
    postgres.initialise()
    (folder / "hba.conf").write_text("local all all trust\nhost all all 10.255.7.0/24 trust\n")
    options = {**POSTGRES_TEST_SETTINGS, "listen_addresses": CORE, "hba_file": str(folder / "hba.conf")}
    processes.start(
        "postgres", postgres.argv(options, "QUIT"), stop=signal.SIGQUIT, cwd="/", user=postgres.user_id
    )
    valkey = valkey_argv(valkey_find({}), paths.valkey_socket, paths.valkey_data)
    processes.start("valkey", [*valkey, "--port", "6379", "--bind", CORE, "--protected-mode", "no"])
    upstreams = " ".join(f"server {each.address}:{PORT} max_fails=0;" for each in servers)
    (folder / "nginx.conf").write_text(
        NGINX.format(folder=folder, upstreams=upstreams, webhook_port=webhook_port)
    )
    processes.start("nginx", [shutil.which("nginx") or "/usr/sbin/nginx", "-c", folder / "nginx.conf"])
    wait_until(
        lambda: postgres.is_ready() and valkey_answers(VALKEY_URL) and (folder / "portal.sock").exists(),
        "PostgreSQL, Valkey and nginx respond",
    )


def topology_write(folder: Path) -> str:
    """Write a topology of a branch and a rack with one server, without traffic; return its path."""
    tree, rack = (
        yaml.safe_load((TOPOLOGIES / f"{name}.yml").read_text()) for name in ("branch", "datacenter")
    )
    for number in (2, 3):
        del rack["nodes"][f"dc-server-{number}"], rack["links"][f"dc-rack-{number}"]
        del rack["nodes"]["dc-switch"]["interfaces"][f"to-server-{number}"]
    tree["nodes"] |= rack["nodes"]
    tree["links"] |= rack["links"]
    for node in tree["nodes"].values():
        kept = ("wan.gateway", "chains.classifier", "chains.server")
        node["roles"] = [role for role in node.get("roles", ()) if role in kept]
    path = folder / "branch.yml"
    path.write_text(yaml.safe_dump(tree, sort_keys=False))
    return str(path)


def lab_start(processes: Processes, topology: str, agents: Path) -> LabClient:
    """Start the lab; its agents connect to the load balancer."""
    socket_path = processes.folder / "lab.sock"
    command = [
        sys.executable, "-m", "nfvportal.lab", "up", "--topology", topology, "--socket", socket_path,
        "--agents-dir", agents, "--portal", f"unix:{processes.folder}/portal.sock", "--journal",
    ]  # fmt: skip
    process = processes.start("lab", command, stop=signal.SIGTERM)
    log = processes.log("lab")
    wait_until(lambda: "lab ready" in log.read_text() or process.poll() is not None, "the lab starts")
    assert process.poll() is None, log.read_text()
    return LabClient(socket_path, timeout_s=60)
