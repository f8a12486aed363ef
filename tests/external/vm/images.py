"""Root images of stock Debian, and the packages that a virtual machine may install without a network.

Everything is built once into ``$XDG_CACHE_HOME/nfvportal-vm``, under a name that holds the hash of its recipe.
Nothing of the product is in it.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from importlib.metadata import version
from pathlib import Path
from typing import Final

from nfvportal.server.setup import CHECKOUT, VENV, pip_script

CACHE: Final = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "nfvportal-vm"
KEYRING: Final = "/usr/share/keyrings/debian-archive-keyring.gpg"
DISK_SIZE: Final = "12G"  # sparse
ARM_CPU: Final = "cortex-a76"  # that of a Raspberry Pi 5

# Added to Debian's base system, which is all packages of the priority "important", beside the kernel.
INSTALLED: Final = (
    "apparmor", "dbus", "systemd-resolved", "openssh-server", "qemu-guest-agent", "sudo",
    "curl", "ca-certificates", "python3", "zstd",
)  # fmt: skip
# What apt can install in a machine.
OFFERED: Final = (
    "wireguard-tools", "wireguard-go", "bird2", "keepalived", "openssl", "dnsmasq-base", "unbound",
    "iputils-ping", "nftables", "ddclient", "libio-socket-ssl-perl", "bind9-dnsutils",
    "python3-venv", "python3-numpy", "etcd-server", "network-manager", "git", "postgresql", "redis-server", "nginx",
    "tcpdump", "ethtool", "iperf3", "conntrackd", "dhcpcd-base",
    "charon-systemd", "libstrongswan-standard-plugins",
)  # fmt: skip
CARDS: Final = ("lan0", "wan1", "wan2")


@dataclass(frozen=True, slots=True)
class Architecture:
    name: str  # Debian's
    machine: str  # that of Linux, QEMU and wheels
    kernel_package: str


X86_64: Final = Architecture("amd64", "x86_64", "linux-image-amd64")
# Pages of 16 kB, as on a Raspberry Pi 5.
ARM64: Final = Architecture("arm64", "aarch64", "linux-image-arm64-16k")


@dataclass(frozen=True, slots=True)
class Release:
    name: str
    codename: str
    python_version: str
    architecture: Architecture = X86_64

    @property
    def installed(self) -> tuple[str, ...]:
        return (self.architecture.kernel_package, *INSTALLED)


DEBIAN_12: Final = Release("debian12", "bookworm", "3.11.2")
DEBIAN_13: Final = Release("debian13", "trixie", "3.13.5")
RELEASES: Final = (DEBIAN_12, DEBIAN_13)
# Only for the scenarios that ask for it.
DEBIAN_13_ARM: Final = replace(DEBIAN_13, name="arm64", architecture=ARM64)


@dataclass(frozen=True, slots=True)
class Image:
    """The cached files of one release."""

    release: Release
    system: Path  # holds vmlinuz, initrd.img, and the stock system's files as root/
    disk: Path
    packages: Path
    wheels: Path

    def after(self, script: str) -> "Image":
        """Return the image on whose disk a script has run. It runs outside a machine, and starts no service."""
        folder = cached(
            f"{self.release.name}-disk",
            (self.packages.name, script),
            lambda to: _run_on_disk(self, script, to),
        )
        return replace(self, disk=folder / "disk.img")

    def with_packages(self, packages: tuple[str, ...], script: str = "") -> "Image":
        """Return the image with some of ``OFFERED`` installed, and their services disabled. A script follows."""
        return self.after(INSTALL_DISABLED.format(" ".join(packages)) + script) if packages else self


def mac_address(card: str) -> str:
    """Return the address by which the image recognises one of ``CARDS``."""
    return f"52:54:00:00:00:{CARDS.index(card):02x}"


FILES: Final = {
    "etc/hostname": "debian\n",
    "etc/hosts": "127.0.0.1 localhost debian\n",
    "etc/fstab": "/dev/vda / ext4 errors=remount-ro 0 1\n"
    + "".join(
        f"{share} /srv/{share} 9p ro,trans=virtio,cache=loose,msize=512000,x-systemd.automount 0 0\n"
        for share in ("packages", "wheels", "checkout", "site-packages")
    ),
    "etc/apt/sources.list": "deb [trusted=yes] file:/srv/packages ./\n",
    "etc/pip.conf": "[global]\nno-index = true\nfind-links = /srv/wheels\n",
    "etc/systemd/network/lan0.network": "[Match]\nName=lan0\n[Network]\nAddress=10.11.1.1/24\nAddress=10.11.2.1/24\n",
    **{
        f"etc/systemd/network/wan{n}.network": f"[Match]\nName=wan{n}\n[Network]\nDHCP=ipv4\n"
        f"[DHCPv4]\nRouteMetric={n}00\n"
        for n in (1, 2)
    },
    **{
        f"etc/systemd/network/10-{card}.link": f"[Match]\nMACAddress={mac_address(card)}\n[Link]\nName={card}\n"
        for card in CARDS
    },
}
# An initial RAM disk with only the drivers of the root disk saves much of an emulated boot.
INITRD_FILES: Final = {
    "etc/initramfs-tools/conf.d/small": "MODULES=list\nRESUME=none\n",
    "usr/share/initramfs-tools/modules.d/virtio": "virtio_pci\nvirtio_blk\next4\ncrc32c_generic\n",
}
# Runs in the new system. Maintenance timers and first-boot work would only take time from the scenarios.
FINISH: Final = """
mkdir -p /srv/packages /srv/wheels /srv/checkout /srv/site-packages
rm -f /etc/apt/apt.conf.d/99mmdebstrap /etc/apt/sources.list.d/*
ln -sf /run/systemd/resolve/stub-resolv.conf /etc/resolv.conf
systemctl enable systemd-networkd
systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap.service \
    fstrim.timer logrotate.timer
systemd-machine-id-setup
touch /etc/.updated /var/.updated
"""
INSTALL_DISABLED: Final = """
before=$(ls /etc/systemd/system/multi-user.target.wants)
apt-get update -q
apt-get install -qy --no-install-recommends {}
ls /etc/systemd/system/multi-user.target.wants | grep -vxF "$before" | xargs -r systemctl disable
"""
# Arguments: the root, the packages, the script, and the wheels.
IN_ROOT: Final = """
mount -t proc proc "$0/proc"
mount --rbind /dev "$0/dev"
mount -t tmpfs tmpfs "$0/run"
mount --bind -o ro "$1" "$0/srv/packages"
mount --bind -o ro "$3" "$0/srv/wheels"
printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin "$0/usr/sbin/policy-rc.d"
chroot "$0" env -i QEMU_CPU="${QEMU_CPU-}" PATH=/usr/sbin:/usr/bin LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
    sh -ec "$2"
rm "$0/usr/sbin/policy-rc.d"
touch "$0/etc/.updated" "$0/var/.updated"
"""


def image_of(release: Release) -> Image:
    """Return the files of a release; build those that are not cached."""
    system = cached(
        f"{release.name}-system",
        (release.codename, release.installed, FILES, INITRD_FILES, FINISH, DISK_SIZE),
        lambda folder: _build_system(release, folder),
    )
    packages = cached(
        f"{release.name}-packages",
        (system.name, OFFERED),
        lambda folder: download_packages(release, system, folder),
    )
    return Image(release, system, system / "disk.img", packages, wheels_of(release))


def wheels_of(release: Release) -> Path:
    """Return the folder with the product's locked dependencies."""
    return cached(
        f"{release.name}-wheels",
        (release.python_version, (CHECKOUT / "requirements/base.txt").read_text()),
        lambda folder: _download_wheels(release, folder),
    )


def container_base(release: Release) -> Path:
    """Return a folder whose ``root`` is a minimal system. It installs from ``/srv/packages`` and ``/srv/wheels``."""
    files = {name: FILES[name] for name in ("etc/apt/sources.list", "etc/pip.conf")}

    def build(folder: Path) -> None:
        _bootstrap(release, folder / "root", "--variant=minbase")
        _write(folder / "root", files)

    return cached(f"{release.name}-minimal", files, build)


def cached(name: str, recipe: object, build: Callable[[Path], None]) -> Path:
    """Return the folder that ``build`` has filled for this recipe. Concurrent runs wait for one build."""
    folder = CACHE / f"{name}-{hashlib.sha256(repr(recipe).encode()).hexdigest()[:12]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            unfinished = folder.with_suffix(".unfinished")
            # An interrupted build may have left /dev or /proc mounted in it.
            run("rm", "-rf", "--one-file-system", unfinished)
            unfinished.mkdir(mode=0o755)
            build(unfinished)
            unfinished.rename(folder)
    return folder


def run(*command: str | Path, cwd: Path | None = None) -> str:
    """Run a command on this machine and return its output."""
    done = subprocess.run(
        command, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, f"{' '.join(map(str, command))}:\n{done.stdout[-2000:]}{done.stderr[-4000:]}"
    return done.stdout


def _unshared(release: Release) -> list[str | Path]:
    """Return the start of a command that has mounts of its own, and can execute the release's programs."""
    if release.architecture == X86_64:
        return ["unshare", "--mount"]
    # In a user namespace, only the owner of a PID namespace may mount /proc.
    wrapper = Path(__file__).with_name("foreign_programs.py")
    return [sys.executable, wrapper, "env", f"QEMU_CPU={ARM_CPU}", "unshare", "--mount", "--pid", "--fork"]


def _sources(release: Release) -> list[str]:
    """Return the release's package sources, on the Debian mirrors that this machine uses."""
    lines = []
    for label, suite in (("Debian", release.codename), ("Debian-Security", f"{release.codename}-security")):
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", f"Label: {label}").split()
        lines += [f"deb [signed-by={KEYRING}] {mirror} {suite} main" for mirror in mirrors[:1]]
    assert lines, "apt knows no Debian mirror on this machine: run apt-get update"
    return lines


def _write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def _bootstrap(release: Release, root: Path, *options: str) -> None:
    # mmdebstrap ignores this machine's apt configuration, which may name a proxy.
    access = run(
        "apt-config", "dump", "--no-empty", "Acquire::http", "Acquire::https", "Acquire::Check-Valid-Until"
    )
    run(
        *_unshared(release), "mmdebstrap", *options, *(f"--aptopt={line}" for line in access.splitlines()),
        release.codename, root, *_sources(release),
    )  # fmt: skip


def _build_system(release: Release, folder: Path) -> None:
    root, early = folder / "root", folder / "early"
    _write(early, INITRD_FILES)
    foreign = (f"--architectures={release.architecture.name}", "--mode=unshare", "--skip=check/qemu")
    _bootstrap(
        release, root, "--variant=important", f"--include={','.join(release.installed)}",
        *(foreign if release.architecture != X86_64 else ()), f'--essential-hook=cp -r "{early}/." "$1"',
    )  # fmt: skip
    shutil.rmtree(early)
    _write(root, FILES)
    run(
        *_unshared(release),
        "sh",
        "-ec",
        'mount -t proc proc "$0/proc"; chroot "$0" sh -ec "$1"',
        root,
        FINISH,
    )
    for name in ("vmlinuz", "initrd.img"):
        shutil.copy(root / name, folder)
    run("mke2fs", "-q", "-t", "ext4", "-d", root, folder / "disk.img", DISK_SIZE)


def _run_on_disk(image: Image, script: str, folder: Path) -> None:
    root = folder / "root"
    run("cp", "-a", image.system / "root", root)
    run(
        *_unshared(image.release),
        "--net",
        "--pid",
        "--fork",
        "sh",
        "-ec",
        IN_ROOT,
        root,
        image.packages,
        script,
        image.wheels,
    )
    run("mke2fs", "-q", "-t", "ext4", "-d", root, folder / "disk.img", DISK_SIZE)
    shutil.rmtree(root)


def package_of(image: Image, name: str) -> Path:
    """Return a Debian package that needs no others. Adding it to ``OFFERED`` would rebuild every disk."""
    folder = cached(
        f"{image.release.name}-{name}",
        image.system.name,
        lambda to: download_packages(image.release, image.system, to, (name,)),
    )
    return next(folder.glob(f"{name}_*.deb"))


def image_apart(image: Image, packages: tuple[str, ...]) -> Image:
    """Return the image with packages installed that conflict with some of ``OFFERED``."""
    folder = cached(
        f"{image.release.name}-packages",
        (image.system.name, packages),
        lambda to: download_packages(image.release, image.system, to, packages),
    )
    return replace(image, packages=folder).with_packages(packages)


def download_packages(
    release: Release, system: Path, folder: Path, names: tuple[str, ...] = OFFERED, action: str = "install"
) -> None:
    """Make a repository of these packages and of those dependencies that the image lacks."""
    state = folder / "apt"
    for name in ("apt/lists/partial", "partial"):
        (folder / name).mkdir(parents=True)
    (state / "sources.list").write_text("\n".join(_sources(release)))
    options = {
        "APT::Architecture": release.architecture.name,
        "APT::Architectures": release.architecture.name,
        "Dir::Etc::SourceList": state / "sources.list",
        "Dir::Etc::SourceParts": "-",
        "Dir::State::Lists": state / "lists",
        "Dir::State::Status": system / "root/var/lib/dpkg/status",
        "Dir::Cache": state,
        "Dir::Cache::Archives": folder,
        "Debug::NoLocking": 1,
        "Acquire::Languages": "none",
    }
    apt = ["apt-get", "-q", *(f"-o{key}={value}" for key, value in options.items())]
    run(*apt, "update", "--error-on=any")
    run(*apt, action, "-y", "--download-only", "--no-install-recommends", *names)
    shutil.rmtree(state)
    (folder / "Packages").write_text(run("apt-ftparchive", "packages", ".", cwd=folder))


def _download_wheels(release: Release, folder: Path) -> None:
    """Download the locked dependencies of the product for the release's Python."""
    # uv selects them, because pip evaluates the lock's markers only for the Python that runs it.
    wanted = folder / "requirements.txt"
    run(
        VENV / "bin/uv", "pip", "compile", "--quiet", "--python-version", release.python_version, "--no-header",
        "--python-platform", f"{release.architecture.machine}-manylinux_2_36",
        "--constraints", CHECKOUT / "requirements/base.txt", CHECKOUT / "pyproject.toml", "-o", wanted,
    )  # fmt: skip
    _pip_download(release, folder, "-r", wanted)


def wheel_of(release: Release, package: str) -> Path:
    """Return a compiled package of our environment, built for the release's Python."""
    wanted = f"{package}=={version(package)}"
    folder = cached(
        f"{release.name}-{package}",
        (release.python_version, wanted),
        lambda to: _pip_download(release, to, wanted),
    )
    return next(folder.glob("*.whl"))


def _pip_download(release: Release, folder: Path, *wanted: str | Path) -> None:
    platforms = ["manylinux1", "manylinux2014", *(f"manylinux_2_{minor}" for minor in range(17, 37))]
    run(
        VENV / "bin/python", "-I", str(pip_script()), "download", "--quiet", "--no-deps", "--only-binary", ":all:",
        "--python-version", release.python_version,
        *(f"--platform={name}_{release.architecture.machine}" for name in platforms),
        *wanted, "--dest", folder,
    )  # fmt: skip
