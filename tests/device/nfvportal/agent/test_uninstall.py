"""Installing the service and uninstalling the agent, in a real kernel. ``tests/external/vm`` does both with systemd."""

import signal
import subprocess
import sys

import pytest

from nfvportal.agent import uninstall as uninstalling
from nfvportal.agent.service import Service
from nfvportal.agent.uninstall import settings_record, uninstall
from nfvportal.datapath.linux.nftables import nft
from nfvportal.datapath.linux.sysctls import managed_sysctls, read_sysctl
from tests.bed.offline import OfflineAgent
from tests.bed.wan_specs import spec_of
from tests.device.in_namespace import add_wire, in_namespace, ip
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until

PEER_KEY = "A" * 42 + "E="


def files_of(root):
    return {path for path in root.rglob("*") if path.is_file() and path.name != "systemctl"}


def network():
    shown = [ip(each) for each in ("address", "route show table all", "rule", "nexthop")]
    return shown, nft("list ruleset"), managed_sysctls()


@in_namespace
def test_uninstalling_restores_the_machine_and_keeps_other_files(tmp_path, monkeypatch):
    monkeypatch.setattr(uninstalling, "_kernel_cache_delete", lambda: None)
    add_wire("eth1", "192.168.1.2/24")
    add_wire("eth2", "192.168.2.2/24")
    ip("route add default via 192.168.1.1")
    before = network()
    settings_record(Service(tmp_path))
    with running_systemd(tmp_path) as systemd:
        service = systemd.service
        for name in ("agent.zip", "token", "signing_keys", "notes.txt"):
            (tmp_path / name).touch()
        spec = spec_of("a", PEER_KEY) | {"internet": {"mode": "local", "targets": ["192.0.2.6"]}}
        with OfflineAgent("a", service.state_dir) as agent:
            agent.want("wan.gateway", spec)
            agent.start()
            wait_until(lambda: read_sysctl("net/ipv4/ip_forward") == "1", "the gateway forwards")
            assert "nfvportal_guard_internet" in nft("list tables")
            with pytest.raises(SystemExit, match=f"still runs as process {agent.process.pid}"):
                uninstall(service, deletes_data=False)
            agent.stop(signal.SIGTERM, keeps_children=True)
            uninstall(service, deletes_data=False)
            assert network() == before
        assert files_of(tmp_path) == {tmp_path / "notes.txt"}


@pytest.mark.parametrize("deletes_data", [False, True])
@in_namespace
def test_an_older_device_lists_what_is_unknown_and_data_stays_unless_told(tmp_path, deletes_data):
    service = Service(tmp_path / "agent", tmp_path)
    data = service.state_dir / "cluster.server/1/data"
    data.mkdir(parents=True)
    service.archive.touch()
    settings_record(service)  # as when it is enrolled again
    command = [sys.executable, "-m", "nfvportal.agent.command", "--folder", service.folder, "uninstall"]
    said = subprocess.check_output(command + ["--delete-data"] * deletes_data, text=True)
    assert "enrolled before settings were recorded" in said
    assert "net.ipv4.ip_forward" in said
    assert [data.exists(), service.folder.exists(), "Kept the data" in said] == [not deletes_data] * 3
    assert "No agent is installed" in subprocess.run(command, capture_output=True, text=True).stderr


def test_an_update_writes_only_what_differs(tmp_path):
    with running_systemd(tmp_path) as systemd:
        service, written = systemd.service, files_of(tmp_path)
        assert service.is_installed
        assert not Service(tmp_path / "other", service.root).is_installed
        systemd.requests.clear()
        service.update()
        assert systemd.requests == []
        for path in written - {service.root / "etc/systemd/system/nfvportal-agent.service"}:
            path.unlink()
        service.update()
        assert (files_of(tmp_path), systemd.requests[0]) == (written, "daemon-reload")
