"""apt's real upgrade to the next release. It runs natively in a chroot, because emulation would take hours."""

import shutil
from dataclasses import replace
from pathlib import Path
from typing import Final

from tests.external.vm.images import DISK_SIZE, IN_ROOT, Image, cached, download_packages, run
from tests.external.vm.machine import Machine

FULL_UPGRADE: Final = """
apt-get update -q
apt-get full-upgrade -qy --no-install-recommends -o Dpkg::Options::=--force-confold
"""
COPY_DISK: Final = 'mount -o loop "$0" /mnt; cp -a /mnt "$1"; umount /mnt'


def run_in(system: Path, image: Image, script: str) -> str:
    """Run a script in ``system/root``, with an image's packages and wheels and no network. Its daemons end with it."""
    isolated = "unshare", "--mount", "--net", "--pid", "--ipc", "--fork"
    return run(*isolated, "sh", "-ec", IN_ROOT, system / "root", image.packages, script, image.wheels)


def with_upgrade_packages(image: Image, system: Path) -> Image:
    """Return the image of a release, with the packages that upgrade ``system/root`` to it."""
    installed = run("dpkg-query", f"--root={system / 'root'}", "--show")
    packages = cached(
        f"{image.release.name}-upgrade",
        (image.system.name, installed),
        lambda folder: download_packages(image.release, system, folder, (), "full-upgrade"),
    )
    return replace(image, packages=packages)


def upgrade_disk(machine: Machine, image: Image, afterwards: str) -> None:
    """Upgrade a machine that is off to an image's release, and run a script. It then boots the new kernel."""
    # With the image's name, it shares that image's cache of compiled packet code.
    system, disk = machine.folder / image.system.name, machine.folder / "disk.qcow2"
    root, raw = system / "root", system / "disk.img"
    system.mkdir()
    run("qemu-img", "convert", "-O", "raw", disk, raw)
    run("unshare", "--mount", "sh", "-ec", COPY_DISK, raw, root)
    raw.unlink()
    image = with_upgrade_packages(image, system)
    run_in(system, image, FULL_UPGRADE + afterwards)
    for name in ("vmlinuz", "initrd.img"):
        shutil.copy(root / name, system)
    run("mke2fs", "-q", "-t", "ext4", "-d", root, raw, DISK_SIZE)
    run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", raw, disk)
    shutil.rmtree(root)
    machine.image = replace(image, system=system, disk=raw)
