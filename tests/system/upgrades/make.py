"""Record the stored data of a release: ``python -m tests.system.upgrades.make RELEASE``.

The release is checked out from git history and runs its own ``up --check`` on the lab, which leaves real agent state
and a real failover. ``populate.py`` then adds rows to every app. The result, ``RELEASE.tar.gz``, holds:

- ``database.sql``: a dump of the database;
- ``state/``: the state directory without the servers' files and logs. Since 0.11.0, ``state/agents/`` also has
  the gateways' other files, the connection tables of a NAT, and the snapshots of an etcd member. Since
  0.12.0, it has ``settings.json``, and the files of a gateway with networks and a chain;
- ``recorded.json``: the REST responses of that release, and the secrets in plain text;
- since 0.7.0, ``config.yaml``, the output of ``config export``, and ``map/raft.log``, the log of a replicated map.

A release with the ``backup`` command also writes ``RELEASE-backup.tar.gz``. All keys in these files are throwaway keys.
"""

import argparse
import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

from nfvportal.datapath.plane.jit.directory import cache_directory
from nfvportal.server.postgres import binaries_find
from tests.support.services import Servers
from tests.unit.compatibility.history import release_extract

HERE = Path(__file__).resolve().parent
STATE_FILES = (
    "secrets.json",
    "settings.json",
    "pg/PG_VERSION",
    "agents/*/token",
    "agents/*/desired.json",
    "captures/*",
    "agents/gw-?/*.json",
    "agents/gw-?/no-captures",
    "agents/gw-?/summaries/*",
    "agents/gw-?/wan.gateway/*.json",
    "agents/kiosk-gw/**/*.json",
    "agents/*/chains.server/tables",
    "agents/*/cluster.server/snapshots/*/*",
)


def record(release: str, source: Path, servers: Servers) -> None:
    state = servers.paths.state
    environment = {**os.environ, "NFV_STATE_DIR": str(state), "NFV_RUN_DIR": str(servers.paths.run)}
    # Kernels whose source is unchanged are not compiled again. Health checks get a documentation address.
    environment |= {"NFV_CACHE_DIR": str(cache_directory()), "INTERNET_TARGETS": "192.0.2.101"}
    environment.pop("PYTHONDONTWRITEBYTECODE", None)

    def run(*arguments: str | Path) -> None:
        subprocess.run([sys.executable, *arguments], cwd=source, env=environment, check=True)

    run("manage.py", "up", "--check", "--topology", "branch")
    # From here on only the servers run, so the responses, the dump and the backup show the same moment.
    servers.start()
    environment |= {name: os.environ[name] for name in ("DATABASE_URL", "VALKEY_URL", "WEBHOOK_NETWORKS")}
    environment |= {"PYTHONPATH": str(source), "DJANGO_SETTINGS_MODULE": "nfvportal.settings"}
    run(HERE / "populate.py", source / "recorded.json")
    dump = [binaries_find({}) / "pg_dump", "--no-owner", "--no-privileges", "--file", source / "database.sql"]
    subprocess.run([*dump, environment["DATABASE_URL"]], check=True)
    if any(source.glob("nfvportal/**/commands/config.py")):
        run("manage.py", "config", "export", "--output", "config.yaml")
    with tarfile.open(HERE / f"{release}.tar.gz", "w:gz") as archive:
        for name in ("database.sql", "recorded.json", "config.yaml", "map/raft.log"):
            if (source / name).exists():
                archive.add(source / name, name)
        for path in sorted({path for pattern in STATE_FILES for path in state.glob(pattern)}):
            archive.add(path, f"state/{path.relative_to(state)}")
    if any(source.glob("nfvportal/**/commands/backup.py")):
        run("manage.py", "backup", HERE / f"{release}-backup.tar.gz")


def main() -> None:
    parser = argparse.ArgumentParser(description="Record the stored data of a release.")
    parser.add_argument("release", help="a commit, e.g. 8486d07")
    release = parser.parse_args().release
    servers = Servers()
    try:
        with tempfile.TemporaryDirectory(prefix="nfvrelease-") as source:
            release_extract(release, Path(source))
            record(release, Path(source), servers)
    finally:
        servers.stop()


if __name__ == "__main__":
    main()
