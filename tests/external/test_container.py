"""The portal in a container. The commands are read from the manual, so it is tested as written.

Podman runs in a namespace without a route out, with a store of its own. The base image installs from local folders.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from zipfile import ZipFile

import pytest

from nfvportal.server.setup import CHECKOUT
from tests.bed.portal import PASSWORD
from tests.external.vm.images import DEBIAN_13, cached, container_base, download_packages, run, wheels_of
from tests.external.vm.manual import build_wheel, commands_of
from tests.external.vm.network import NAME_SERVER, Network, new_network
from tests.external.vm.portal import Administrator, make_certificates
from tests.external.vm.waiting import wait_for

pytestmark = pytest.mark.timeout(3600)

EXAMPLE = CHECKOUT / "examples/container"
DEVICE = "hq-gw"
MIGRATIONS = "nfvportal/portal/inventory/migrations"
NEXT_MIGRATION = """
from django.db import migrations

class Migration(migrations.Migration):
    dependencies = [("inventory", "{}")]
"""
STORAGE = '[storage]\ndriver = "overlay"\ngraphroot = "{0}/store"\nrunroot = "{0}/run"\n'
# crun refuses mixed versions of control groups, and Podman's own limits may be above those of the test run.
ENGINE = """
[containers]
default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"]
[engine]
runtime = "runc"
tmp_dir = "{0}/engine"
[network]
network_config_dir = "{0}/networks"
"""


class ContainerHost:
    """The folder of the manual, and Podman."""

    def __init__(self, network: Network, folder: Path) -> None:
        self.network, self.folder, self._own = network, folder / "container", folder
        shutil.copytree(EXAMPLE, self.folder, ignore=shutil.ignore_patterns("*.whl", ".env"))
        (folder / "storage.conf").write_text(STORAGE.format(folder))
        (folder / "containers.conf").write_text(ENGINE.format(folder))
        base = container_base(DEBIAN_13)
        recipe = (EXAMPLE / "Containerfile").read_text()
        names = tuple(re.search(r"no-install-recommends \\\n(.*)\\", recipe)[1].split())
        packages = cached(
            "container-packages", (base.name, names), lambda to: download_packages(DEBIAN_13, base, to, names)
        )
        self._build = (
            "podman build --network none --build-arg BASE=localhost/base "
            f"--volume {packages}:/srv/packages:ro --volume {wheels_of(DEBIAN_13)}:/srv/wheels:ro"
        )
        self.run(f"tar -C {base}/root -c . | podman import - localhost/base")

    def run(self, script: str) -> str:
        """Run commands in the folder. Unlike ``Namespace.run``, they see the machine's control groups."""
        files = (
            f"CONTAINERS_STORAGE_CONF={self._own}/storage.conf CONTAINERS_CONF={self._own}/containers.conf"
        )
        script = f"export {files}\ncd {self.folder}\n{script.replace('podman build', self._build)}"
        with self.network.internet.entered():
            return run("sh", "-ec", script)

    def follow(self, heading: str) -> None:
        self.run("\n".join(commands_of("container.md", heading)))
        self.wait_healthy()

    def wait_healthy(self) -> None:
        ask = "podman healthcheck run nfvportal >&2 && echo healthy || true"
        wait_for(lambda: self.run(ask), "the container is healthy")

    def image(self) -> str:
        return self.run("podman inspect --format {{.Image}} nfvportal")


def add_migration(wheel: Path) -> None:
    """Make the wheel that of a later release."""
    last = max((CHECKOUT / MIGRATIONS).glob("0*.py")).stem
    with ZipFile(wheel, "a") as archive:
        archive.writestr(f"{MIGRATIONS}/9999_next.py", NEXT_MIGRATION.format(last))


@pytest.fixture
def host(tmp_path: Path) -> Iterator[ContainerHost]:
    with new_network(portal_address=NAME_SERVER) as network:
        made = ContainerHost(network, tmp_path)
        try:
            yield made
        finally:
            print(made.run("podman logs nfvportal 2>&1 || true"))
            made.run(
                "podman-compose down --timeout 60; podman network prune --force; podman rmi --all --force"
            )


def test_it_starts_enrols_an_agent_and_survives_an_upgrade_a_kill_and_the_loss_of_its_data(host):
    network = host.network
    build_wheel(CHECKOUT, host.folder)
    host.follow("Start")
    password = PASSWORD.search(host.run("podman logs nfvportal"))[1]
    assert set(host.run("podman top nfvportal user").split()[1:]) == {"nfvportal"}

    authority = make_certificates(network.folder, has_key_usage=True)
    shutil.copy(network.folder / "portal.crt", host.folder / "fullchain.pem")
    shutil.copy(network.folder / "portal.key", host.folder / "privkey.pem")
    host.follow("Use your own certificate")
    admin = Administrator(network, authority, password)
    admin.enrol_natively(network.hq, admin.add_site(name="hq"), network.folder / DEVICE)

    def wait_whole(*sites: str) -> None:
        assert {row["name"] for row in admin.rows("inventory/sites")} == set(sites)
        seen_before = admin.row("inventory/devices", DEVICE)["last_seen_at"]
        wait_for(
            lambda: admin.row("inventory/devices", DEVICE)["last_seen_at"] != seen_before, "the agent is seen"
        )

    wait_whole("hq")
    host.follow("Back up")
    admin.call("inventory/sites", name="later", title="Added after the backup")

    first_image = host.image()
    add_migration(next(host.folder.glob("*.whl")))
    host.follow("Upgrade")
    assert host.image() != first_image
    assert "[X] 9999_next" in host.run("podman exec nfvportal nfvportal showmigrations inventory")
    assert "before-" in host.run("podman exec nfvportal ls /var/backups/nfvportal")
    wait_whole("hq", "later")

    host.run("podman kill nfvportal; podman wait nfvportal; podman start nfvportal")
    host.wait_healthy()
    wait_whole("hq", "later")

    host.run("podman-compose down --timeout 60; podman volume rm nfvportal-data nfvportal-backups")
    for heading in ("Start", "Use your own certificate", "Restore a backup"):
        host.follow(heading)
    admin = Administrator(network, authority, password)
    wait_whole("hq")
