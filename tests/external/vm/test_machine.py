"""The machines are what the other scenarios take them for."""

from tests.external.vm.machine import Machine
from tests.external.vm.network import PORTAL_NAME
from tests.external.vm.waiting import wait_for


def test_the_machine_is_stock_debian(machine: Machine):
    assert f"VERSION_CODENAME={machine.image.release.codename}" in machine.read("/etc/os-release").decode()
    assert machine.run("systemctl is-system-running --wait || systemctl --failed") == "running\n"
    assert machine.run("aa-enabled; systemctl is-active systemd-networkd").split() == ["Yes", "active"]
    wait_for(lambda: machine.attempt(f"getent hosts {PORTAL_NAME}").stdout, "DHCP and DNS")
    assert machine.python("-c", "import nfvportal; print(nfvportal.__file__)").startswith("/srv/checkout/")
    machine.write("/root/kept", b"\xff\0")
    machine.reboot()
    assert machine.read("/root/kept") == b"\xff\0"
