"""A virtual machine with stock Debian. Its CPU is emulated, so nothing about speed can be learnt from it."""

import os
import shlex
import shutil
import socket
import subprocess
import sysconfig
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from nfvportal.server.setup import CHECKOUT
from tests.external.vm.guest_agent import SOCKET_NAME, GuestAgent
from tests.external.vm.images import ARM64, ARM_CPU, X86_64, Image, cached, mac_address, run, wheel_of
from tests.external.vm.namespaces import Namespace
from tests.external.vm.waiting import PATIENCE_S, wait_for

# QEMU's options for the CPU and the board, and the serial console.
BOARDS: Final = {
    # The oldest that numpy runs on; wider vectors are slower to emulate.
    X86_64: (("-cpu", "Nehalem"), "ttyS0"),
    ARM64: (("-cpu", ARM_CPU, "-machine", "virt"), "ttyAMA0"),
}
KERNEL_OPTIONS: Final = (
    "root=/dev/vda ro console={console} quiet "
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
        """``taps`` maps the machine's cards to tap devices in ``cables``."""
        self.image = image
        self.folder = folder
        self._emulator = f"qemu-system-{image.release.architecture.machine}"
        self._cables = cables
        self._taps = taps
        self._agent = GuestAgent(folder)
        self._qemu: subprocess.Popen[bytes] | None = None
        self._disk = folder / "disk.qcow2"
        folder.mkdir()

    def start_new(self) -> None:
        """Start as a new installation whose boot has finished. That state is saved once, and resumed in seconds."""
        self.resume("booted", None, self._start_first)

    def resume(self, name: str, recipe: object, prepare: Callable[[], None]) -> None:
        """Start in the state in which ``prepare``, which starts the machine, has left it. It runs once for a recipe."""

        def build(folder: Path) -> None:
            prepare()
            self._save(folder)

        machine = (self.image.disk, self._hardware(), run(self._emulator, "--version"))
        saved = cached(f"{self.image.release.name}-{name}", (machine, recipe) if recipe else machine, build)
        shutil.copy(saved / self._disk.name, self._disk)
        self._power_on("-incoming", f"exec:cat {shlex.quote(str(saved))}/memory")
        # The clock stood still, and the neighbours are new.
        self.run(f"date --set @{time.time()}; ip neighbour flush all")

    def boot(self, *options: str) -> None:
        """Power on with options of QEMU, and wait until the machine takes commands. Services may still be starting."""
        self._power_on(*options)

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

    def skip_byte_compiling(self) -> None:
        """Keep pip from compiling every module that it installs, which would take many minutes."""
        self.write("/etc/xdg/pip/pip.conf", "[install]\ncompile = false\n")

    def python(self, *arguments: str, timeout_s: float = PATIENCE_S) -> str:
        """Run Debian's Python in the checkout, with the packages of our environment, and return its output.

        Compiled packages such as numpy load only if both have the same version of Python.
        """
        path = "PYTHONPATH=/srv/checkout:/tmp/compiled:/srv/site-packages"
        return self.run(f"cd /srv/checkout; {path} python3 {shlex.join(arguments)}", timeout_s)

    def pytest(self, *arguments: str, timeout_s: float = PATIENCE_S) -> str:
        """Run tests that need no database and no ``conftest.py`` on this kernel; none may be skipped."""
        self.write("/tmp/hypothesis.whl", wheel_of(self.image.release, "hypothesis").read_bytes())
        self.run("test -d /tmp/compiled || python3 -m zipfile -e /tmp/hypothesis.whl /tmp/compiled")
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

    def _power_on(self, *options: str) -> None:
        log = f"qemu-{self.folder.name}"
        command = shlex.join([self._emulator, *self._hardware(), *self._connections(), *options])
        qemu = self._qemu = self._cables.start(command, log)
        wait_for(lambda: qemu.poll() is not None or self._agent.answers(), "the boot")
        assert qemu.poll() is None, self._cables.log_path(log).read_text()
        KERNELS[self.image.release.name] = self.run("uname -r").strip()

    def _start_first(self) -> None:
        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", self.image.disk, self._disk)
        self._power_on()
        cards = " ".join(f"--interface={card}" for card in self._taps)
        self.run(f"""
            systemctl is-system-running --wait || {{ systemctl --failed; false; }}
            /lib/systemd/systemd-networkd-wait-online --ipv4 {cards}
        """)

    def _save(self, folder: Path) -> None:
        # QEMU cannot save a mounted share.
        self.run("systemctl stop srv-packages.mount srv-wheels.mount; sync")
        with socket.socket(socket.AF_UNIX) as monitor:
            monitor.connect(f"{self.folder}/monitor.socket")
            monitor.sendall(f'migrate "exec:cat >{shlex.quote(str(folder))}/memory"\nquit\n'.encode())
            self._qemu.wait(PATIENCE_S)
        self.cut_power()
        shutil.copy(self._disk, folder)

    def _hardware(self) -> list[str]:
        """Return the options of QEMU that a saved state depends on."""
        devices = [
            "virtio-blk-pci,drive=disk",
            "virtio-rng-pci",
            "virtio-serial",
            "virtserialport,chardev=commands,name=org.qemu.guest_agent.0",
            *(f"virtio-9p-pci,fsdev={tag},mount_tag={tag}" for tag in self._shares()),
            *(f"virtio-net-pci,netdev={card},mac={mac_address(card)},romfile=" for card in self._taps),
        ]
        board, console = BOARDS[self.image.release.architecture]
        return [
            "-accel", "tcg", *board, "-smp", os.environ.get("VM_CPUS", "1"), "-m", "3G",
            "-nodefaults", "-display", "none", "-serial", "chardev:console",
            "-append", KERNEL_OPTIONS.format(console=console),
            "-kernel", f"{self.image.system}/vmlinuz", "-initrd", f"{self.image.system}/initrd.img",
            *(word for device in devices for word in ("-device", device)),
        ]  # fmt: skip

    def _connections(self) -> list[str]:
        """Return the options of QEMU that connect the hardware to this run's files and network."""
        options = [
            # A power cut ends only QEMU, so this machine's page cache is as good as a disk.
            "-drive", f"id=disk,file={self._disk},if=none,cache=unsafe",
            "-monitor", f"unix:{self.folder}/monitor.socket,server=on,wait=off",
            "-chardev", f"file,id=console,path={self.folder}/console.log,append=on",
            "-chardev", f"socket,id=commands,path={self.folder}/{SOCKET_NAME},server=on,wait=off",
        ]  # fmt: skip
        for tag, path in self._shares().items():
            options += [
                "-fsdev",
                f"local,id={tag},path={path},security_model=none,readonly=on,multidevs=remap",
            ]
        for card, tap in self._taps.items():
            options += ["-netdev", f"tap,id={card},ifname={tap},script=no,downscript=no"]
        return options

    def _shares(self) -> dict[str, Path]:
        """Return the folders that the machine mounts below ``/srv``."""
        return {
            "packages": self.image.packages,
            "wheels": self.image.wheels,
            "checkout": CHECKOUT,
            "site-packages": Path(sysconfig.get_path("purelib")),
        }
