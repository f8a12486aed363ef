"""A production server. The commands are read from the manual, so it is tested as written.

Each scenario takes an emulated CPU half an hour, so each runs on one release. An upgrade repeats the installer.
"""

from collections.abc import Iterator
from pathlib import Path

import pytest

from nfvportal import __version__
from nfvportal.server.setup import CHECKOUT
from tests.bed.portal import PASSWORD
from tests.external.vm.images import DEBIAN_12, DEBIAN_13, Image, cached
from tests.external.vm.manual import build_wheel, commands_of
from tests.external.vm.network import SERVER, Network, new_network
from tests.external.vm.portal import Administrator, make_certificates
from tests.external.vm.releases import only_on
from tests.external.vm.waiting import PATIENCE_S, wait_for_value
from tests.unit.compatibility.history import release_extract

RELEASE = "645a898"
DEVICE = "hq-gw"
# The workers' periodic tasks take most of an emulated CPU.
WEB_FIRST = "[Service]\nSlice=system.slice\nCPUWeight=1000\n"
COMMANDS_FIRST = "systemctl set-property --runtime qemu-guest-agent CPUWeight=1000"
# Otherwise each service of that release compiles all modules, and its installer does not wait so long.
SHARE_BYTECODE = "export PYTHONPYCACHEPREFIX=/var/lib/nfvportal/pycache"


@pytest.fixture(scope="module")
def new_wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    build_wheel(CHECKOUT, folder := tmp_path_factory.mktemp("wheel"))
    return next(folder.glob("*.whl"))


@pytest.fixture
def old_wheel(tmp_path: Path) -> Path:
    def build(folder: Path) -> None:
        release_extract(RELEASE, tmp_path)
        build_wheel(tmp_path, folder)

    return next(cached("release", RELEASE, build).glob("*.whl"))


class Server:
    """A machine for the portal, with a headquarters whose agent runs natively."""

    def __init__(self, network: Network, image: Image) -> None:
        self.network = network
        install_packages, *self._other_steps = commands_of("install.md", "Install")
        self.machine = network.add_machine("server", image.after(install_packages))

    def install(self, wheel: Path, *before: str) -> None:
        """Start the machine and follow the manual."""
        self.machine.start_new()
        self.machine.skip_byte_compiling()
        self.machine.write("/etc/systemd/system/nfvportal-web@.service.d/emulated.conf", WEB_FIRST)
        make_certificates(self.network.folder, has_key_usage=False)
        for name, path in (
            ("portal.crt", "fullchain.pem"),
            ("portal.key", "privkey.pem"),
            ("ca.crt", "ca.crt"),
        ):
            self.machine.write(f"/root/{path}", (self.network.folder / name).read_bytes())
        said = self.follow([*before, *self._other_steps], SOURCE=self.upload(wheel))
        self.machine.write("/root/password", PASSWORD.search(said)[1])
        self.wait_ready()

    def enrol_headquarters(self) -> None:
        network, authority = self.network, self.network.folder / "ca.crt"
        authority.write_bytes(self.machine.read("/root/ca.crt"))
        self.wait_ready()
        self.admin = Administrator(network, authority, self.machine.read("/root/password").decode())
        self.admin.enrol_natively(network.hq, self.admin.add_site(name="hq"), network.folder / DEVICE)
        self.wait_connected()

    def upload(self, wheel: Path) -> str:
        self.machine.write(f"/root/{wheel.name}", wheel.read_bytes())
        return f"/root/{wheel.name}"

    def follow(self, commands: list[str], **placeholders: str) -> str:
        """Run commands of the manual in root's home, and return their output."""
        script = "\n".join([COMMANDS_FIRST, "cd /root", *commands])
        for name, value in placeholders.items():
            script = script.replace(name, value)
        return self.machine.run(script, timeout_s=4 * PATIENCE_S)

    def wait_ready(self) -> None:
        for port in (8001, 8002):
            ask = f"curl -s -o /dev/null -w %{{http_code}} http://127.0.0.1:{port}/readyz"
            wait_for_value(lambda ask=ask: self.machine.attempt(ask).stdout, "200", "the portal is ready")

    def wait_connected(self) -> None:
        wait_for_value(lambda: self.admin.row("inventory/devices", DEVICE)["status"], "online", "the agent")

    def site_names(self) -> set[str]:
        return {row["name"] for row in self.admin.browser.rows("/api/v1/inventory/sites/")}


@pytest.fixture
def server(image: Image) -> Iterator[Server]:
    with new_network(portal_address=SERVER) as network:
        yield Server(network, image)


@only_on(DEBIAN_13)
def test_a_server_is_installed_backed_up_and_restored(server: Server, new_wheel: Path):
    server.install(new_wheel)
    server.enrol_headquarters()
    assert server.machine.run("systemctl --failed --no-legend") == ""
    server.follow(commands_of("upgrade.md", "Back up"))
    server.admin.call("inventory/sites", name="later", title="Added after the backup")
    assert server.site_names() == {"hq", "later"}

    # On the same server, the manual starts at step 4.
    server.follow(commands_of("upgrade.md", "Restore a backup")[2:])
    server.wait_ready()
    assert server.site_names() == {"hq"}
    server.wait_connected()


@only_on(DEBIAN_12)
def test_a_server_of_645a898_is_upgraded(server: Server, old_wheel: Path, new_wheel: Path):
    machine = server.machine
    machine.resume(
        "released-server",
        (RELEASE, machine.image.wheels.name),
        lambda: server.install(old_wheel, SHARE_BYTECODE),
    )
    server.enrol_headquarters()
    assert __version__ not in machine.run("nfvportal version")
    server.follow(commands_of("upgrade.md", "Upgrade"), WHEEL_OR_GIT_URL=server.upload(new_wheel))
    server.wait_ready()
    assert __version__ in machine.run("nfvportal version")
    assert server.site_names() == {"hq"}
    server.wait_connected()
    server.admin.update_agent(DEVICE)
