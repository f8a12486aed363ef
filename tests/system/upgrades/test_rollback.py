"""The previous release restores the backup that the upgrade wrote."""

import subprocess
import sys

import pytest

from tests.system.upgrades.installation import RELEASES
from tests.unit.compatibility.history import has_release, release_extract

NOT_BACKED_UP = {"wan_linksample", "wan_trafficbin", "wan_toolrun", "servers_server"}


def backed_up(tables):
    return {name: sorted(map(str, rows)) for name, rows in tables.items() if name not in NOT_BACKED_UP}


@pytest.mark.parametrize("release", RELEASES[-1:])
def test_the_previous_release_restores_the_backup_from_before_the_migrations(
    release, upgrade, upgraded, tmp_path
):
    if not has_release(release):
        pytest.skip(f"git history does not hold {release}: this needs a full clone")
    original = upgrade(release)
    (backup,) = (original.paths.state / "backups").iterdir()
    assert original.output.index(f"backup {backup}") < original.output.index("migration 1/")
    source = tmp_path / "source"
    source.mkdir()
    release_extract(release, source, "nfvportal", "apps", "pyproject.toml", "manage.py")
    command = [sys.executable, "manage.py", "restore", "--replace", "--skip-checks", backup]
    subprocess.run(command, cwd=source, env=upgraded.environment, check=True)
    assert backed_up(upgraded.tables()) == backed_up(original.before)
    assert upgraded.paths.secrets.read_text() == original.paths.secrets.read_text()
