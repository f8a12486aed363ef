"""What hosts without our agent are told, carried out by the systems that it is for."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from apps.wan.formats.host_settings import SettingsFile, host_settings
from nfvportal.lab.isolation import probe_isolation
from tests.support.waiting import PATIENCE_S

NETWORKD = Path("/lib/systemd/systemd-networkd")
SPEC = {
    "interface": "eth0",
    "addresses": [
        {"index": index, "address": f"10.1.{index}.50/24", "gateway": f"10.1.{index}.1"} for index in (1, 2)
    ],
    "subflow_limit": 8,
    "add_addr_accepted": 8,
}
# Runs in a network and a view of files of its own; the folder holds what the host was told.
HOST = """
ip link add eth0 type veth peer name far; ip link set far up; ip link set eth0 up; ip link set lo up
if [ -e "$1/10-eth0.network" ]; then
  mount -t tmpfs none /run
  mkdir -p /run/systemd/network /run/systemd/netif/links /run/systemd/netif/leases /run/systemd/netif/lldp
  chown -R systemd-network:systemd-network /run/systemd/netif
  cp "$1/10-eth0.network" /run/systemd/network
  mount -t sysfs none /sys -o ro
  /lib/systemd/systemd-networkd >&2 &
  until ip rule | grep -q 20002 && ip route show table 20002 | grep -q via; do sleep 0.1; done
fi
sed -n 's/^ExecStart=-//p' "$1/multipath-tcp.service" >"$1/commands" 2>/dev/null || cp "$1/rc.local" "$1/commands"
sh -e "$1/commands" >&2 || exit 1
grep -q ^8388608 /proc/sys/net/ipv4/tcp_wmem && grep -qw 16777216 /proc/sys/net/ipv4/tcp_rmem || { kill $!; exit 1; }
for words in "address show eth0" "rule" "route show table 20001" "route show table 20002" "mptcp endpoint"; do
  said=$(ip -json $words) && echo "$said" | tr -d '\\n'; echo
done
kill $! 2>/dev/null
exit 0
"""


def told(files: list[SettingsFile], folder: Path) -> list[Any]:
    """Let a host follow files; return its addresses, rules, routes and endpoints."""
    for file in files:
        (folder / Path(file.path).name).write_text(file.text)
    command = ["unshare", "--net", "--mount", "sh", "-c", HOST, "sh", str(folder)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == 0, done.stderr
    return [json.loads(line or "[]") for line in done.stdout.splitlines()]


@pytest.mark.skipif(os.geteuid() != 0 or bool(probe_isolation()), reason="needs root and network namespaces")
@pytest.mark.parametrize("system", ["systemd-networkd", "Any other Linux"])
def test_a_host_without_agent_uses_all_links(system: str, tmp_path: Path) -> None:
    if system == "systemd-networkd" and not (NETWORKD.exists() and shutil.which("unshare")):
        pytest.skip("needs systemd-networkd")
    files = [file for file in host_settings(SPEC) if file.system == system]
    ((interface,), rules, *tables, endpoints) = told(files, tmp_path)
    addresses = [one["local"] for one in interface["addr_info"] if one["family"] == "inet"]
    assert addresses == ["10.1.1.50", "10.1.2.50"]
    own = [
        (rule["src"], rule["table"]) for rule in rules if rule["priority"] > 20_000 and rule["src"] != "all"
    ]
    assert own == [("10.1.1.50", "20001"), ("10.1.2.50", "20002")]
    assert [[route["gateway"] for route in table] for table in tables] == [["10.1.1.1"], ["10.1.2.1"]]
    assert [(one["address"], one["subflow"]) for one in endpoints] == [
        (address, True) for address in addresses
    ]


@pytest.mark.skipif(os.geteuid() != 0 or bool(probe_isolation()), reason="needs root and network namespaces")
@pytest.mark.parametrize("system", ["systemd", "Any other Linux"])
def test_a_host_at_the_headquarters_gets_the_buffers_and_no_address(system: str, tmp_path: Path) -> None:
    spec = {"addresses": [], "subflow_limit": 8, "add_addr_accepted": 8}
    (interface,), *_, endpoints = told(
        [file for file in host_settings(spec) if file.system == system], tmp_path
    )
    assert [one for one in interface["addr_info"] if one["family"] == "inet"] == endpoints == []


def test_files_can_be_installed_as_they_are() -> None:
    files = {Path(file.path).name: file for file in host_settings(SPEC, ["10.2.0.53", "fd00::53"])}
    assert "\nDNS=10.2.0.53\nDNS=fd00::53\n" in files["10-eth0.network"].text
    assert "[ipv4]\nmethod=manual\ndns=10.2.0.53;\n" in files["eth0.nmconnection"].text
    assert files["rc.local"].text.startswith("#!/bin/sh\n")
    assert (files["eth0.nmconnection"].mode, files["rc.local"].mode) == ("600", "755")


@pytest.mark.slow
def test_network_manager_gets_the_same() -> None:
    """``nmcli --offline`` 1.42 read this text and wrote the same settings."""
    keyfile, unit = (file.text for file in host_settings(SPEC) if file.system == "NetworkManager")
    assert "address2=10.1.2.50/24\nroute2=0.0.0.0/0,10.1.2.1\nroute2_options=table=20002\n" in keyfile
    assert "routing-rule2=priority 20002 from 10.1.2.50 table 20002\n" in keyfile
    assert "endpoint" not in unit, "it makes them itself"
