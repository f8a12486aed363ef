"""A gateway's life, from enrolment to uninstall: it is never less protected than in normal operation.

The tests share one gateway, and the last one uninstalls its agent.
"""

import contextlib
import subprocess
import sys
import time

import pytest

from tests.external.vm.branch import GATEWAY, OTHER_PORT, PREINSTALLED, PUBLIC, new_branch, seen_as
from tests.external.vm.kernels import install_kernels
from tests.external.vm.network import WEB
from tests.external.vm.probes import SSH, Probes
from tests.external.vm.site_chain import FIREWALL
from tests.external.vm.waiting import wait_for, wait_for_value
from tests.system.upgrades.old_agents import ARCHIVE
from tests.unit.compatibility.history import release_extract

FOLDER = "/opt/nfvportal-agent"
FORWARDING = "/etc/sysctl.d/forwarding.conf"
# What a flush does to a chain. A whole flush would also stop all Internet access, and so hide a leak.
DELETE_ATTACHMENT = "nft 'delete table inet nfvportal_attachment; delete table netdev nfvportal_attachment'"
STATE = """
systemctl list-units --no-legend --plain --type=service,socket --state=running,listening,failed | cut -d' ' -f1 |
    grep -v -e polkit -e hostnamed -e fsckd -e getty  # these come and go by themselves
find /etc /opt /root /usr/local /var/lib/systemd -xdev -not -path '/var/lib/systemd/[tdr]*' -printf '%p %y %m\n' | sort
find /etc -type f -not -name ld.so.cache | sort | xargs sha256sum
sysctl net | grep -v -e conntrack -e netfilter -e _key -e _secret -e _mem -e _time_ms
ip -br address | sed 's/@if[0-9]* *//'; ip route show table all; ip rule; ip nexthop; tc qdisc; nft list ruleset
"""


def settled_state(gateway):
    gateway.run("/lib/systemd/systemd-networkd-wait-online -4 -i lan0 -i wan1 -i wan2")
    wait_for(lambda: not gateway.run("ip address show tentative"), "the addresses are assigned")
    return set(gateway.run(STATE).splitlines())


@pytest.fixture(scope="module")
def life(image):
    """A gateway whose administrator has turned forwarding on at boot, which is the worst case.

    Its portal's certificate suits the agent of the rollback, too.
    """
    with new_branch(image, packages=(*PREINSTALLED, "network-manager"), has_key_usage=True) as branch:
        network, gateway = branch.network, branch.gateway
        for number, provider in enumerate((network.isp1, network.isp2), start=1):
            address, mac = f"192.168.{number}.100", f"52:54:00:00:00:0{number}"
            provider.run(f"ip route add 10.11.0.0/16 via {address}")
            provider.run(f"ip neighbour replace {address} lladdr {mac} dev inner nud permanent")
        network.host.run("ip neighbour replace 10.11.1.1 lladdr 52:54:00:00:00:00 dev eth0 nud permanent")
        gateway.skip_byte_compiling()
        branch.before = settled_state(gateway)
        branch.probes = Probes(network)
        with branch.probes.running():
            gateway.run("sysctl -qw net.ipv4.ip_forward=1")
            seen = set()
            wait_for(
                lambda: seen.update(branch.probes.leaks()) or len(seen) == 3, "each kind of probe can leak"
            )
        gateway.run("sysctl -qw net.ipv4.ip_forward=0")
        branch.change(internet_allows_ssh=False)
        branch.enrol()
        gateway.write(FORWARDING, "net.ipv4.ip_forward = 1\n")
        gateway.run("sync")
        yield branch


@contextlib.contextmanager
def closed_throughout(life):
    life.wait_working()
    with life.probes.running():
        yield life.gateway
        life.probes.pause()
    assert life.probes.leaks() == set()


def test_nothing_leaks_during_a_reboot_or_after_a_power_cut(life):
    with closed_throughout(life) as gateway:
        gateway.reboot()
        life.wait_working()
        gateway.cut_power()
        gateway.boot()
        life.wait_working()


def test_a_boot_with_a_failing_nft_leaves_the_site_closed_and_the_lan_can_log_in(life):
    with closed_throughout(life) as gateway:
        gateway.run("mv /usr/sbin/nft /usr/sbin/nft.real; ln -s /bin/false /usr/sbin/nft")
        try:
            gateway.reboot()
            wait_for(
                lambda: "nft" in life.admin.role_states(life.admin.device_id(GATEWAY))["wan.gateway"],
                "the portal names nft",
            )
            life.probes.pause()
            assert seen_as(life.network.host, WEB) == ""
            assert wait_for(lambda: seen_as(life.network.host, "10.11.1.1", SSH), "SSH").startswith("SSH-")
        finally:
            gateway.run("mv /usr/sbin/nft.real /usr/sbin/nft")
        life.wait_working()


def test_a_boot_without_the_agent_and_a_flushed_ruleset_leave_the_site_closed(life):
    with closed_throughout(life) as gateway:
        gateway.run("systemctl restart nftables; systemctl stop nftables; systemctl daemon-reexec")
        wait_for(lambda: seen_as(life.network.host, WEB) in PUBLIC, "the agent repairs its tables")
        gateway.run("systemctl stop nfvportal-agent; nft flush ruleset")
        life.probes.pause()
        gateway.run(f"mv {FOLDER}/agent.zip /root/agent.zip; touch {FOLDER}/agent.zip")
        try:
            gateway.reboot()
            wait_for(lambda: seen_as(life.network.host, "10.11.1.1", SSH), "the boot has ended")
            life.probes.pause()
        finally:
            gateway.run(f"mv /root/agent.zip {FOLDER}/agent.zip")
        life.wait_working()


def test_the_service_has_its_limits_and_only_the_agent_is_real_time(life):
    with life.changed(name_servers=["192.0.2.1"]):
        gateway = life.gateway
        wait_for(lambda: gateway.attempt("pgrep -x dnsmasq").stdout, "the DHCP server runs")
        assert gateway.run("systemctl show -P LimitNOFILESoft nfvportal-agent") == "65536\n"
        wait_for_value(
            lambda: gateway.run(
                "ps --ppid 2 -p 2 --deselect -o cls=,comm= | grep -v -e TS -e wireguard-go"
            ).split(),
            ["RR", "python3"],
            "the real-time processes",
        )


# A network manager may release its leases when it restarts. The kernel then removes the routes with those addresses,
# and the agent adds them again with the new lease.
ROUTING = "ip rule; ip route show table all | grep -v -e 'proto kernel' -e ' src 192.168.' | sort; ip nexthop"


TO_NETWORK_MANAGER = """
systemctl stop systemd-networkd.socket systemd-networkd
systemctl start NetworkManager
for n in 1 2; do
    nmcli connection add save no type ethernet con-name up$n ifname wan$n ipv4.route-metric ${n}00 ipv6.method ignore
    nmcli --wait 600 connection up up$n
done
"""


def lost_by(gateway, command):
    """Return the routes, rules and nexthops that a command removes."""
    gateway.run("systemctl stop nfvportal-agent")  # it would hide a loss by repairing it
    try:
        before = set(gateway.run(ROUTING).splitlines())
        gateway.run(command)
        time.sleep(20)  # for what must not happen
        return before - set(gateway.run(ROUTING).splitlines())
    finally:
        gateway.run("systemctl start nfvportal-agent")


def test_restarting_systemd_networkd_removes_only_its_leases(life):
    life.wait_working()
    gateway = life.gateway
    assert lost_by(gateway, "systemctl restart systemd-networkd") == set()
    life.wait_working()


def test_network_manager_leaves_the_tunnels_and_routes_alone(life):
    gateway = life.gateway
    gateway.run(TO_NETWORK_MANAGER)
    try:
        life.wait_working()
        states = gateway.run("nmcli -g DEVICE,STATE device | grep -E '^(wg|nfv)' | cut -d: -f2")
        assert set(states.split()) == {"unmanaged"}
        assert lost_by(gateway, "systemctl restart NetworkManager") == set()
    finally:
        gateway.run("systemctl stop NetworkManager; systemctl start systemd-networkd")
    life.wait_working()


def test_a_rollback_to_an_agent_without_the_guard_works_and_an_update_brings_it_back(life, tmp_path):
    release_extract("645a898", tmp_path, "nfvportal", "apps", "pyproject.toml", "manage.py")
    gateway = life.gateway
    gateway.write(f"{FOLDER}/old.zip", subprocess.check_output([sys.executable, "-c", ARCHIVE], cwd=tmp_path))
    gateway.run(
        f"cd {FOLDER}; systemctl stop nfvportal-agent; touch -d '-3 min' old.zip; mv old.zip agent.previous; "
        "systemctl start nfvportal-agent"
    )
    wait_for(lambda: life.admin.row("inventory/devices", GATEWAY)["agent_version"] == "0.7.0", "it is back")
    life.wait_working()
    assert "nfvportal_guard" not in gateway.run("nft list tables")
    with closed_throughout(life):
        life.admin.call("inventory/devices/update-agents", pause_s=0)
        wait_for(lambda: "nfvportal_guard_internet" in gateway.run("nft list tables"), "the guard is back")


def test_a_fail_closed_chain_never_passes_its_denied_port(life):
    """It leaves the chain in place, for the uninstall."""
    gateway, admin = life.gateway, life.admin
    install_kernels(life, "apps.chains.agent.fast.warming")
    life.install_numba()
    admin.attach(site="lyon", name=GATEWAY, mode="routed", lan_interface="lan0")
    life.wait_working()
    wait_for(lambda: seen_as(life.network.host, WEB, OTHER_PORT), "the port is open without a chain")
    admin.deploy("site", GATEWAY, {"firewall": FIREWALL})
    life.probes.has_chain = True
    steps = {
        "a reboot": gateway.reboot,
        "deleted tables": lambda: gateway.run(DELETE_ATTACHMENT),
    }
    leaks = {}
    with life.probes.running():
        for name, step in steps.items():
            step()
            life.probes.pause()
            life.wait_working()
            leaks[name] = life.probes.leaks()
    assert leaks == {name: set() for name in steps}


def test_uninstall_restores_the_machine(life):
    life.wait_working()
    gateway = life.gateway
    gateway.run(f"rm {FORWARDING}")
    assert "is uninstalled" in gateway.run("nfvportal-agent uninstall")
    for is_rebooted in (False, True):
        if is_rebooted:
            gateway.reboot()
        gateway.run("systemctl is-system-running --wait || true")
        assert gateway.run("sysctl -n net.ipv4.ip_forward; nft list ruleset") == "0\n"

    after = settled_state(gateway)
    assert after == life.before, f"missing: {life.before - after}\nnew: {after - life.before}"
