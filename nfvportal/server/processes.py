"""TABLE: the processes of a portal, as specs for the supervisor."""

import http.client
import os
import signal
import socket
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

from nfvportal.environment.paths import Paths
from nfvportal.plugins.queues import QUEUES, THREADED, WORKERS
from nfvportal.server.children import Child, ProcessSpec
from nfvportal.server.postgres import Postgres
from nfvportal.server.valkey import valkey_answers, valkey_argv

LAB_NOT_POSSIBLE = 78
HTTP_TIMEOUT_S = 5
# Each takes up to seven of the 100 connections that Debian's PostgreSQL allows.
MAX_FLEET_PROCESSES = 4


def _says(text: str) -> Callable[[Child], bool]:
    return lambda child: text in child.said()


def postgres_spec(postgres: Postgres, env: Mapping[str, str]) -> ProcessSpec:
    """Return PostgreSQL; a killed supervisor's server shuts down fast but cleanly."""
    return ProcessSpec(
        name="postgres",
        argv=tuple(postgres.argv({}, "INT")),
        env=env,
        is_ready=lambda _: postgres.is_ready(),
        before_start=postgres.clear_leftovers,
        stop_signal=signal.SIGINT,
        stop_within_s=15,
        death_signal=signal.SIGINT,
        user_id=postgres.user_id,
        is_server=True,
    )


def valkey_spec(program: Path, paths: Paths, env: Mapping[str, str]) -> ProcessSpec:
    """Return Valkey; a killed supervisor's server writes its file and ends."""
    return ProcessSpec(
        name="valkey",
        argv=tuple(valkey_argv(program, paths.valkey_socket, paths.valkey_data)),
        env=env,
        is_ready=lambda _: valkey_answers(paths.valkey_url),
        stop_within_s=10,
        death_signal=signal.SIGTERM,
        is_server=True,
    )


def web_spec(
    env: Mapping[str, str], cwd: Path, fds: tuple[int, ...], gate_fd: int, socket_path: Path
) -> ProcessSpec:
    """Return the web process on inherited listening sockets."""
    listening = [word for fd in fds for word in ("--fd", str(fd))]
    return ProcessSpec(
        name="web",
        argv=(sys.executable, "-m", "nfvportal.server.web", *listening, "--gate-fd", str(gate_fd)),
        env=env,
        # First its own word: its sockets are open from the beginning, asking too early would wait.
        is_ready=lambda child: "web ready" in child.said() and web_lives(socket_path),
        pass_fds=(*fds, gate_fd),
        ready_within_s=300,  # the gate opens when the database is prepared
        stop_within_s=6,
        cwd=cwd,
    )


def fleet_count() -> int:
    """Return how many fleet processes this machine runs: one for every two cores."""
    return min(max(len(os.sched_getaffinity(0)) // 2, 1), MAX_FLEET_PROCESSES)


def fleet_specs(env: Mapping[str, str], cwd: Path, gate_fd: int) -> list[ProcessSpec]:
    """Return the processes that serve the agents."""
    return [
        ProcessSpec(
            name=f"fleet-{number}",
            argv=(sys.executable, "-m", "nfvportal.server.fleet", str(number), "--gate-fd", str(gate_fd)),
            env=env,
            is_ready=_says("fleet ready"),
            pass_fds=(gate_fd,),
            ready_within_s=300,  # the gate opens when the database is prepared
            stop_within_s=6,
            cwd=cwd,
        )
        for number in range(1, fleet_count() + 1)
    ]


def web_lives(socket_path: Path) -> bool:
    """Whether the portal answers on its Unix socket."""
    connection = http.client.HTTPConnection("nfvportal", timeout=HTTP_TIMEOUT_S)
    try:
        connection.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        connection.sock.settimeout(HTTP_TIMEOUT_S)
        connection.sock.connect(os.fspath(socket_path))
        connection.request("GET", "/livez")
        return connection.getresponse().status == http.HTTPStatus.OK
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


def worker_specs(env: Mapping[str, str], cwd: Path) -> list[ProcessSpec]:
    """Return the Celery workers. Celery completes their names with the host name."""
    return [
        ProcessSpec(
            name=name,
            argv=(
                sys.executable, "-m", "celery", "-A", "nfvportal.celery", "worker", "-n", f"{name}@",
                "-Q", ",".join(queue for queue in QUEUES if QUEUES[queue] == name),
                "-c", str(concurrency), *(("-P", "threads") if name in THREADED else ()),
                "-l", "INFO", "--without-gossip", "--without-mingle",
            ),
            env=env,
            is_ready=_says("ready."),
            # Unfinished tasks are acknowledged late: whoever comes next does them.
            stop_within_s=5,
            cwd=cwd,
        )
        for name, concurrency in WORKERS.items()
    ]  # fmt: skip


def beat_spec(env: Mapping[str, str], cwd: Path, gate_fd: int | None = None) -> ProcessSpec:
    """Return Celery beat; with a gate, it starts when that pipe closes."""
    gate = () if gate_fd is None else ("--gate-fd", str(gate_fd))
    return ProcessSpec(
        name="beat",
        argv=(sys.executable, "-m", "nfvportal.beat", *gate),
        env=env,
        is_ready=_says("beat: Starting"),
        pass_fds=() if gate_fd is None else (gate_fd,),
        stop_within_s=3,
        cwd=cwd,
    )


def lab_spec(env: Mapping[str, str], cwd: Path, paths: Paths, topology: str) -> ProcessSpec:
    """Return the lab with one agent per device; the portal goes on without it where namespaces are forbidden."""
    return ProcessSpec(
        name="lab",
        argv=(
            sys.executable, "-m", "nfvportal.lab", "up", "--topology", topology, "--socket", str(paths.lab_socket),
            "--agents-dir", str(paths.agents), "--portal", f"unix:{paths.web_socket}",
        ),
        env=env,
        is_ready=_says("lab ready"),
        stop_within_s=8,
        give_up_code=LAB_NOT_POSSIBLE,
        cwd=cwd,
    )  # fmt: skip
