"""From Debian 12 to 13.

apt's upgrade runs natively, in a chroot on the files of the powered-off gateway, and so does the compiling of packet
code. The portal's server is a chroot throughout, so systemd does not start its services.
"""

import sys
from pathlib import Path

from nfvportal.server.setup import CHECKOUT
from tests.external.vm.branch import GATEWAY, OTHER_PORT, new_branch, seen_as
from tests.external.vm.images import DEBIAN_12, DEBIAN_13, Image, image_of, mac_address, run
from tests.external.vm.kernels import install_kernels
from tests.external.vm.manual import build_wheel, commands_of
from tests.external.vm.network import HQ_HOST, PORTAL_NAME, WEB
from tests.external.vm.os_upgrade import FULL_UPGRADE, run_in, upgrade_disk, with_upgrade_packages
from tests.external.vm.probes import Probes
from tests.external.vm.releases import only_on
from tests.external.vm.site_chain import FIREWALL
from tests.external.vm.waiting import wait_for, wait_for_value

KERNELS = "apps.chains.agent.fast.warming"
INDEX_PORT = 8081
# The worst case: the old Python and python3-venv are gone, forwarding is on at boot, and wheels need the network.
AFTER_THE_UPGRADE = f"""
apt-get purge -qy '?name(python3.11)' python3-venv python3.13-venv
echo 'net.ipv4.ip_forward = 1' >/etc/sysctl.d/forwarding.conf
cat >/etc/pip.conf <<END
[global]
no-index = true
find-links = http://{PORTAL_NAME}:{INDEX_PORT}/
trusted-host = {PORTAL_NAME}
END
"""
START_DATABASES = "ip link set lo up; service postgresql start; service redis-server start\n"
STOP_DATABASES = "\nservice postgresql stop; service redis-server stop"
SITES = "runuser -u nfvportal -- nfvportal shell -c 'from nfvportal.portal.inventory.models import Site; {}'"


@only_on(DEBIAN_12)
def test_a_fail_closed_gateway_returns_after_an_upgrade_without_a_login(image: Image):
    def alarm() -> str:
        return next((each for each in admin.alarms() if each.startswith("Packages missing")), "")

    with new_branch(image, has_numba=True) as branch:
        admin, gateway, network = branch.admin, branch.gateway, branch.network
        gateway.skip_byte_compiling()
        branch.change(internet_allows_ssh=False)
        branch.enrol()
        install_kernels(branch, KERNELS)
        admin.attach(site="lyon", name=GATEWAY, mode="routed", lan_interface="lan0")
        branch.wait_working()
        wait_for(lambda: seen_as(network.host, WEB, OTHER_PORT), "the port is open without a chain")
        gateway.run("while pgrep -f 'chains.agent.server.self_tes[t]'; do sleep 15; done")
        admin.deploy("site", GATEWAY, {"firewall": FIREWALL})
        branch.wait_working()
        gateway.shut_down()
        upgrade_disk(gateway, image_of(DEBIAN_13), AFTER_THE_UPGRADE)
        for provider in (network.isp1, network.isp2):
            provider.run("tc qdisc delete dev inner root")  # the wheels would take six minutes

        # Otherwise the first probes of the boot would wait for ARP.
        network.host.run(
            f"ip neighbour replace 10.11.1.1 lladdr {mac_address('lan0')} dev eth0 nud permanent"
        )
        probes = Probes(network)
        probes.has_chain = True
        with probes.running():
            gateway.boot()
            assert gateway.run("python3 -V").startswith("Python 3.13")
            install_kernels(branch, KERNELS)
            assert wait_for(alarm, "the alarm").endswith("sudo nfvportal-agent install-packages")
            wait_for_value(
                lambda: admin.role_states(admin.device_id(GATEWAY))["wan.gateway"], "applied", "the WAN role"
            )
            assert [seen_as(network.host, server) for server in (WEB, HQ_HOST)] == ["", ""]

            wheels = gateway.image.wheels
            network.internet.start(f"{sys.executable} -m http.server -d {wheels} {INDEX_PORT}", "index")
            requests = network.internet.log_path("index")
            for wheel in ("numba-", "hyperscan-"):
                wait_for(lambda wheel=wheel: wheel in requests.read_text(), f"the download of {wheel}")
            wait_for(lambda: not alarm(), "the alarm closes")
            branch.wait_working()
            probes.pause()
        assert probes.leaks() == set()
        assert seen_as(network.host, HQ_HOST, OTHER_PORT) == ""
        assert "All packages are installed" in gateway.run("sudo nfvportal-agent install-packages")


@only_on(DEBIAN_12)
def test_the_portals_server_is_upgraded_with_the_commands_of_the_manual(image: Image, tmp_path: Path):
    def follow(release: Image, *commands: str) -> str:
        script = "\n".join(("cd /root", "PATH=/usr/local/bin:$PATH", *commands))
        return run_in(tmp_path, release, script.replace("SOURCE", "/root/nfvportal-*.whl"))

    run("cp", "-a", image.system / "root", tmp_path / "root")
    build_wheel(CHECKOUT, tmp_path / "root/root")
    packages, environment, install, *_ = commands_of("install.md", "Install")
    add_site = SITES.format('Site.objects.create(name="lyon")')
    follow(image, packages, START_DATABASES, environment, install, add_site, STOP_DATABASES)

    stop, rebuild, database, start, clean_up = commands_of("os-upgrade.md", "Upgrade the portal's server")
    follow(image, stop)
    upgraded = with_upgrade_packages(image_of(DEBIAN_13), tmp_path)
    follow(upgraded, FULL_UPGRADE)
    assert "are for Python 3.11, but Python is now 3.13" in follow(upgraded, "! nfvportal version 2>&1")
    list_sites = SITES.format('print(*Site.objects.values_list("name"))')
    said = follow(
        upgraded, START_DATABASES, rebuild, database, start, clean_up, list_sites, "pg_lsclusters -h"
    )
    assert "('lyon',)" in said
    assert said.splitlines()[-1].split()[:4] == ["17", "main", "5432", "online"]
