"""How each part of the portal is."""

import errno
import shutil
import socket
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from typing import Final, Literal, TypedDict, cast

import redis
from django.apps import apps
from django.conf import settings
from django.db import DatabaseError, connection
from django.db.migrations.executor import MigrationExecutor
from django.template.defaultfilters import filesizeformat
from django.utils import timezone

from nfvportal.environment.paths import fleet_sockets
from nfvportal.lab.client import LabClient, LabRefused, LabUnavailable
from nfvportal.plugins.queues import QUEUES
from nfvportal.portal.jobs.models import Job, JobState
from nfvportal.portal.runtime.health.heartbeats import heartbeat_ages_s, server_ages_s, valkey, waiting_counts
from nfvportal.portal.runtime.servers.backup_status import backup_problem, newest_backup
from nfvportal.portal.runtime.servers.keys import keys_problem
from nfvportal.portal.runtime.servers.models import Backup
from nfvportal.portal.web.rest.outages import full_disk_words

STALE_S = 15.0
WAITING_MAX: Final = 1000  # tasks; more are minutes of work
FREE_MIN: Final = 0.1
STARTED_S = time.time()
PartState = Literal["ok", "degraded", "down", "off"]


class PartData(TypedDict):
    """One part: ``detail`` says in words how it is and what to do."""

    name: str
    title: str
    state: PartState
    detail: str


def part_health() -> list[PartData]:
    """Return the health of every part; never raises, a part that cannot be asked is down."""
    parts = [_part("web", "Web", lambda: ("ok", "serving pages, REST and the live stream"))]
    parts.append(_part("fleet", "Fleet processes", _fleet))
    parts.append(_part("postgres", "PostgreSQL", _postgres))
    parts.append(_part("valkey", "Valkey", _valkey))
    parts.append(_part("disk", "Disk", _disk))
    parts.append(_part("backups", "Backups", _backups))
    parts.extend(_servers())
    parts.extend(_workers())
    parts.append(_part("agents", "Agents", _agents))
    parts.append(_part("lab", "Lab", _lab))
    return parts


def readiness() -> dict[str, str]:
    """Return part -> ``ok`` or what is wrong, for the parts without which no request can be served."""
    checks: dict[str, Callable[[], tuple[PartState, str]]] = {
        "postgres": _postgres,
        "valkey": _valkey,
        "migrations": _migrations,
    }
    result = {}
    for name, check in checks.items():
        part = _part(name, name, check)
        result[name] = "ok" if part["state"] == "ok" else part["detail"]
    with suppress(DatabaseError):
        if problem := keys_problem():  # another server changed the keys after this one started
            result["keys"] = problem
    return result


def _part(name: str, title: str, check: Callable[[], tuple[PartState, str]]) -> PartData:
    try:
        state, detail = check()
    except (DatabaseError, redis.RedisError, OSError) as error:
        state, detail = "down", f"unreachable: {type(error).__name__}"
    return {"name": name, "title": title, "state": state, "detail": detail}


def _postgres() -> tuple[PartState, str]:
    started_s = time.perf_counter()
    with connection.cursor() as cursor:
        cursor.execute("SELECT current_setting('server_version')")
        (version,) = cursor.fetchone()
    return "ok", f"version {version}, response time {(time.perf_counter() - started_s) * 1000:.1f} ms"


def _valkey() -> tuple[PartState, str]:
    started_s = time.perf_counter()
    # redis-py types one answer for its blocking and its asyncio client.
    info = cast("dict[str, str]", valkey().info("server"))
    version = info.get("valkey_version") or info.get("redis_version", "?")
    return "ok", f"version {version}, response time {(time.perf_counter() - started_s) * 1000:.1f} ms"


def _disk() -> tuple[PartState, str]:
    if full := full_disk_words():
        return "down", full
    state = settings.PATHS.state
    disk = shutil.disk_usage(next(path for path in (state, *state.parents) if path.exists()))
    words = f"{disk.free / 1e9:.1f} GB of {disk.total / 1e9:.0f} GB free at {state}"
    return (
        ("ok", words) if disk.free > FREE_MIN * disk.total else ("degraded", f"{words}; free some disk space")
    )


def _backups() -> tuple[PartState, str]:
    if not Backup.objects.exists():
        return "off", "none since the installation or restore; one is due 10 minutes after the portal's start"
    newest = newest_backup()
    problem = backup_problem()
    if problem or newest is None:
        return "degraded", problem
    size = filesizeformat(newest.size_bytes)
    return "ok", f"newest {newest.created_at:%Y-%m-%d %H:%M} UTC, {size}, on {newest.server}: {newest.path}"


def _migrations() -> tuple[PartState, str]:
    executor = MigrationExecutor(connection)
    missing = len(executor.migration_plan(executor.loader.graph.leaf_nodes()))
    return (
        ("ok", "applied")
        if not missing
        else ("down", f"{missing} migrations are not applied: run nfvportal migrate")
    )


def _servers() -> list[PartData]:
    """Return the part that lists the portal's servers; none if there is only one."""
    try:
        ages = server_ages_s()
    except redis.RedisError:
        return []
    if len(ages) < 2:
        return []
    online = [name for name, age_s in ages.items() if age_s <= STALE_S]
    offline = [name for name in ages if name not in online]
    detail = "; ".join(
        f"{state}: {', '.join(names)}" for state, names in (("online", online), ("offline", offline)) if names
    )
    return [PartData(name="servers", title="Servers", state="degraded" if offline else "ok", detail=detail)]


def _workers() -> list[PartData]:
    try:
        ages, waiting = heartbeat_ages_s(), waiting_counts()
    except redis.RedisError:
        ages, waiting = {}, {}
    parts = []
    for queue in QUEUES:
        age_s = ages.get(queue)
        state: PartState = "ok"
        if age_s is None:
            # Beat sends its first tasks seconds after the start.
            state = "degraded" if time.time() - STARTED_S < STALE_S else "down"
            detail = "no heartbeat yet"
        elif age_s > STALE_S and queue == "jobs" and (count := _jobs_running()):
            detail = f"busy; running jobs: {count}"
        elif age_s > STALE_S:
            state, detail = (
                "down",
                f"no heartbeat for {age_s:.0f} s: the worker or the scheduler is busy or stopped",
            )
        else:
            detail = f"last heartbeat {age_s:.0f} s ago"
        if backlog := waiting.get(queue, 0):
            detail += f"; queued tasks: {backlog}"
            state = "degraded" if state == "ok" and backlog > WAITING_MAX else state
        parts.append(
            PartData(name=f"worker-{queue}", title=f"Worker, queue {queue}", state=state, detail=detail)
        )
    return parts


def _jobs_running() -> int:
    """Return how many jobs have a living worker; 0 when the database is away."""
    alive_since = timezone.now() - timedelta(seconds=STALE_S)
    try:
        return Job.objects.filter(state=JobState.RUNNING, heartbeat_at__gt=alive_since).count()
    except DatabaseError:
        return 0


def _agents() -> tuple[PartState, str]:
    # By name: health stands below the inventory and must not import it.
    device = apps.get_model("inventory", "Device")
    names = defaultdict[str, list[str]](list)
    for name, status in device.objects.exclude(roles=[]).order_by("name").values_list("name", "status"):
        names[status].append(name)
    if not (total := sum(map(len, names.values()))):
        return "off", "no device has a role yet"
    online, offline, awaited = len(names["online"]), names["offline"], len(names["unknown"])
    if online == total:
        return "ok", f"all {total} online"
    words = f"{online} of {total} online"
    words += f"; never connected: {awaited}" if awaited else ""
    words += f"; offline: {', '.join(offline[:5])}" if offline else ""
    return "degraded" if online else "down" if offline else "off", words


def _fleet() -> tuple[PartState, str]:
    count = 0
    for path in fleet_sockets(settings.PATHS.run):
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET | socket.SOCK_NONBLOCK) as probe:
            count += probe.connect_ex(str(path)) in (0, errno.EAGAIN)  # the latter: it is busy
    if not count:
        return "down", "none is running on this server, so agents cannot connect to it"
    return "ok", f"{count} listening on this server"


def _lab() -> tuple[PartState, str]:
    if not settings.LAB_ENABLED:
        return "off", "disabled (LAB_ENABLED)"
    try:
        status = LabClient(settings.LAB_SOCKET, timeout_s=1.0).status()
    except (LabUnavailable, LabRefused):
        return "off", "not running; this machine may forbid user namespaces, see the start-up messages"
    if not status["self_test"]["ok"]:
        return "degraded", f"topology {status['topology']}: the connectivity self-test failed"
    faults = [item["name"] for item in (*status["links"], *status["pairs"]) if item["fault"]]
    words = f"; fault on {', '.join(faults)}" if faults else ""
    return "ok", f"topology {status['topology']}, {len(status['nodes'])} nodes{words}"
