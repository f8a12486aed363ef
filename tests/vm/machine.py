"""A virtual machine with stock Debian. Its CPU is emulated, so nothing about speed can be learnt from it."""

import os
import shlex
import subprocess
import sysconfig
from pathlib import Path
from typing import Final

from nfvportal.supervise.setup import CHECKOUT
from tests.vm.guest_agent import SOCKET_NAME, GuestAgent
from tests.vm.images import Image, mac_address, run
from tests.vm.namespaces import Namespace
from tests.vm.waiting import PATIENCE_S, wait_for

CPU_MODEL: Final = "Nehalem"  # the oldest that numpy runs on; wider vectors are slower to emulate
KERNEL_OPTIONS: Final = (
    "root=/dev/vda ro console=ttyS0 quiet "
    # On a busy machine, a service may need longer than the usual 90 s.
    "systemd.default_timeout_start_sec=900 "
    # These save a quarter of a boot. With fixed addresses, QEMU translates a library once, not for each process.
    "norandmaps nokaslr mitigations=off init_on_alloc=0 cryptomgr.notests audit=0 tsc=reliable nosoftlockup "
    "i8042.nokbd i8042.noaux modprobe.blacklist=floppy,ata_piix,ata_generic,pcspkr,i2c_piix4"
)
# Release name -> kernel version, as its machines reported it.
KERNELS: Final[dict[str, str]] = {}


class Machine:
    """It has a disk of its own, and sees the checkout read-only at ``/srv/checkout``."""

    def __init__(self, image: Image, folder: Path, cables: Namespace, taps: dict[str, str]) -> None:
        """Make the disk. ``taps`` maps the machine's cards to tap devices in ``cables``."""
        self.image = image
        self.folder = folder
        self._cables = cables
        self._taps = taps
        self._agent = GuestAgent(folder)
        self._qemu: subprocess.Popen[bytes] | None = None
        folder.mkdir()
        run(
            "qemu-img",
            "create",
            "-f",
            "qcow2",
            "-F",
            "raw",
            "-b",
            image.system / "disk.img",
            folder / "disk.qcow2",
        )

    def boot(self) -> None:
        """Power on, and wait until the machine takes commands. Other services may still be starting."""
        qemu = self._qemu = self._cables.start(shlex.join(self._qemu_command()), f"qemu-{self.folder.name}")
        wait_for(lambda: qemu.poll() is not None or self._agent.answers(), "the boot")
        assert qemu.poll() is None, self._cables.log_path(f"qemu-{self.folder.name}").read_text()
        KERNELS[self.image.release.name] = self.run("uname -r").strip()

    def shut_down(self) -> None:
        """Stop all services in order and power off."""
        self.run("systemd-run --quiet --on-active=1 --timer-property=AccuracySec=100ms systemctl poweroff")
        self._qemu.wait(PATIENCE_S)
        self.cut_power()

    def reboot(self) -> None:
        self.shut_down()
        self.boot()

    def cut_power(self) -> None:
        """Stop at once: what the guest has not written to its disk is lost. ``boot`` starts it again."""
        if self._qemu is not None:
            self._qemu.kill()
            self._cables.stop(self._qemu)
            self._qemu = None

    def attempt(self, command: str, timeout_s: float = PATIENCE_S) -> subprocess.CompletedProcess[str]:
        """Run a shell command as root; it may fail. Start background programs with ``systemd-run``."""
        done = self._agent.execute(command, b"", timeout_s)
        stdout, stderr = (output.decode(errors="replace") for output in (done.stdout, done.stderr))
        return subprocess.CompletedProcess(command, done.returncode, stdout, stderr)

    def run(self, command: str, timeout_s: float = PATIENCE_S) -> str:
        """Run a shell command as root, which must succeed, and return its output."""
        done = self.attempt(command, timeout_s)
        assert done.returncode == 0, f"{command}\nexit code {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout

    def write(self, path: str, content: bytes | str) -> None:
        data = content.encode() if isinstance(content, str) else content
        done = self._agent.execute(f"install -D -m 644 <(cat) {shlex.quote(path)}", data, PATIENCE_S)
        assert done.returncode == 0, done.stderr

    def read(self, path: str) -> bytes:
        """Return a file of at most 16 MB, which is the guest agent's limit."""
        done = self._agent.execute(f"cat {shlex.quote(path)}", b"", PATIENCE_S)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def install(self, *packages: str) -> None:
        """Install some of ``images.OFFERED``."""
        self.run(
            "apt-get update -q; "
            f"DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends {' '.join(packages)}"
        )

    def python(self, *arguments: str, timeout_s: float = PATIENCE_S) -> str:
        """Run Debian's Python in the checkout, with the packages of our environment, and return its output.

        Compiled packages such as numpy load only if both have the same version of Python.
        """
        path = "PYTHONPATH=/srv/checkout:/srv/site-packages"
        return self.run(f"cd /srv/checkout; {path} python3 {shlex.join(arguments)}", timeout_s)

    def pytest(self, *arguments: str, timeout_s: float = PATIENCE_S) -> str:
        """Run tests that need no database and no ``conftest.py`` on this kernel; none may be skipped."""
        said = self.python(
            "-m", "pytest", "--disable-plugin-autoload", "-p", "pytest_asyncio.plugin", "-p", "no:cacheprovider",
            "--noconftest", "--assert=plain", "-o", "addopts=", "-W", "ignore", "-q", "-rs", *arguments,
            timeout_s=timeout_s,
        )  # fmt: skip
        assert "skipped" not in said.splitlines()[-1], said
        return said

    def journal(self) -> str:
        """Return the end of the system's log, for the report of a failed test."""
        if not self._agent.answers():
            return "The machine does not answer."
        return self.attempt("journalctl --no-pager -n 2000 | grep -v qemu-ga").stdout

    def _qemu_command(self) -> list[str]:
        shares = {
            "packages": self.image.packages,
            "wheels": self.image.wheels,
            "checkout": CHECKOUT,
            "site-packages": sysconfig.get_path("purelib"),
        }
        command = [
            "qemu-system-x86_64", "-accel", "tcg", "-cpu", CPU_MODEL, "-smp", os.environ.get("VM_CPUS", "1"),
            "-m", "3G", "-nodefaults", "-display", "none", "-device", "virtio-rng-pci",
            "-kernel", f"{self.image.system}/vmlinuz", "-initrd", f"{self.image.system}/initrd.img",
            "-append", KERNEL_OPTIONS,
            # The guest's flushes still order its writes; only this machine's disk is not waited for.
            "-drive", f"file={self.folder}/disk.qcow2,if=virtio,cache=unsafe",
            "-chardev", f"file,id=console,path={self.folder}/console.log,append=on", "-serial", "chardev:console",
            "-chardev", f"socket,id=commands,path={self.folder}/{SOCKET_NAME},server=on,wait=off",
            "-device", "virtio-serial", "-device", "virtserialport,chardev=commands,name=org.qemu.guest_agent.0",
        ]  # fmt: skip
        for tag, path in shares.items():
            command += [
                "-virtfs",
                f"local,path={path},mount_tag={tag},security_model=none,readonly=on,multidevs=remap",
            ]
        for card, tap in self._taps.items():
            command += ["-netdev", f"tap,id={card},ifname={tap},script=no,downscript=no"]
            command += ["-device", f"virtio-net-pci,netdev={card},mac={mac_address(card)},romfile="]
        return command
