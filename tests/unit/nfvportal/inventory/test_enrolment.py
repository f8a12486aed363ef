"""How devices join: a code works once, what a device has enters the inventory, and the archive is all that it needs."""

import io
import subprocess
import sys
import zipfile
from datetime import timedelta
from pathlib import Path

import pytest
from django.test import Client
from django.utils import timezone

from nfvportal.agent.roles import ROLES
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.fleet.agent_archive import agent_archive
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.enrolment import (
    ReportedInterface,
    device_enrol,
    enrolment_find,
    enrolment_open,
    join_line,
)
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.inventory.services import device_authenticate
from tests.support.people import session_client

# These read packets of others: they need more packages.
NEED_MORE = {"mptcp.sensor", "mptcp.collector"}


@pytest.fixture
def gateway(db: None) -> Device:
    """A gateway with a link to the headquarters, whose own end has neither name nor address yet."""
    site = Site.objects.create(name="lyon")
    made = Device.objects.create(name="lyon-gw", site=site, kind="gateway", roles=["wan.gateway"])
    far = Device.objects.create(name="hq-gw", site=site, kind="gateway")
    ends = [
        Interface.objects.create(device=made, name="unnamed-1"),
        Interface.objects.create(device=far, name="wan0", addresses=["192.0.2.1/24"]),
    ]
    Link.objects.create(name="lyon-wan0", kind="wan", a=ends[0], b=ends[1], capacity_bps=10**6)
    return made


def seen(name: str, *addresses: str) -> ReportedInterface:
    return {"name": name, "mac": "02:00:00:00:00:01", "addresses": list(addresses)}


def test_a_code_works_once_and_gives_a_token(gateway: Device) -> None:
    code = enrolment_open(device=gateway, actor=None)
    joined = device_enrol(code=code, interfaces=[])
    assert joined is not None
    assert device_authenticate(joined[1]) == gateway
    assert device_enrol(code=code, interfaces=[]) is None


def test_codes_end_with_the_next_and_after_a_day(gateway: Device) -> None:
    first, second = (enrolment_open(device=gateway, actor=None) for _ in range(2))
    assert enrolment_find(first) is None
    assert enrolment_find(second) == gateway
    Device.objects.update(enrol_until=timezone.now() - timedelta(seconds=1))
    assert enrolment_find(second) is None


def test_the_end_of_a_link_is_the_interface_in_its_network(gateway: Device) -> None:
    end = gateway.interfaces.get()
    code = enrolment_open(device=gateway, actor=None)
    device_enrol(code=code, interfaces=[seen("lan0", "10.1.0.1/24"), seen("eth7", "192.0.2.9/24")])
    end.refresh_from_db()
    assert (end.name, end.addresses) == ("eth7", ["192.0.2.9/24"])
    assert set(gateway.interfaces.values_list("name", flat=True)) == {"eth7", "lan0"}


def test_a_machine_that_takes_the_place_of_another_may_name_its_interfaces_otherwise(gateway: Device) -> None:
    for name in ("eno1", "ens18", "ens18"):
        code = enrolment_open(device=gateway, actor=None)
        device_enrol(code=code, interfaces=[seen(name, "192.0.2.9/24")])
        assert [end.name for end in gateway.interfaces.all()] == [name]
        assert Link.objects.get().a.name == name


def test_what_people_entered_stays(gateway: Device) -> None:
    Interface.objects.create(device=gateway, name="lan0", addresses=["10.9.0.1/24"])
    code = enrolment_open(device=gateway, actor=None)
    device_enrol(code=code, interfaces=[seen("lan0", "10.1.0.1/24")])
    lan = gateway.interfaces.get(name="lan0")
    assert (lan.addresses, lan.mac) == (["10.9.0.1/24"], "02:00:00:00:00:01")


def test_a_refused_interface_leaves_the_code_good(gateway: Device) -> None:
    code = enrolment_open(device=gateway, actor=None)
    with pytest.raises(InvalidInputError):
        device_enrol(code=code, interfaces=[seen("lan0", "somewhere")])
    assert enrolment_find(code) == gateway


def test_the_line_leads_to_a_script_that_says_when_it_is_too_late(gateway: Device) -> None:
    page = session_client("admin").post(f"/devices/{gateway.pk}/join/").content.decode()
    path = page.partition("http://testserver")[2].partition(" ")[0]
    script = Client().get(path).content.decode()
    assert "lyon-gw" in script
    assert subprocess.run(["sh", "-n"], input=script, text=True, check=False).returncode == 0
    enrolment_open(device=gateway, actor=None)
    late = subprocess.run(["sh"], input=Client().get(path).content, capture_output=True, check=False)
    assert late.returncode == 1
    assert b"Generate a new one" in late.stderr


@pytest.mark.parametrize("shell", ["/bin/sh", "/bin/bash"])
@pytest.mark.parametrize(
    ("curl", "status"),
    [("echo 'exit 0'", 0), ("echo 'exit 3'", 3), ("exit 60", 1), (None, 1), ("cat cut; exit 18", 2)],
    ids=["success", "the script fails", "no download", "no curl", "half a download"],
)
def test_the_command_fails_when_its_download_does(
    gateway: Device, tmp_path: Path, shell: str, curl: str | None, status: int
) -> None:
    script = Client().get(f"/join/{enrolment_open(device=gateway, actor=None)}").text
    (tmp_path / "cut").write_text(script.partition("folder=")[0])
    if curl:
        (tmp_path / "curl").write_text(f"#!/bin/sh\n{curl}\n")
        (tmp_path / "curl").chmod(0o755)
    for name in ("cat", "grep", "sh"):
        (tmp_path / name).symlink_to(f"/bin/{name}")
    command = [shell, "-c", join_line("http://127.0.0.1", "code")]
    done = subprocess.run(
        command, env={"PATH": str(tmp_path)}, cwd=tmp_path, capture_output=True, check=False
    )
    assert done.returncode == status


def test_the_line_installs_what_a_bare_debian_lacks(gateway: Device, tmp_path: Path) -> None:
    code = enrolment_open(device=gateway, actor=None)
    programs = {
        "id": "echo 0",
        "ip": "",
        **dict.fromkeys(SPECS["wan.gateway"].programs.keys() - {"wg", "bird"}, ""),
        "systemctl": 'echo "$*" >>services; exit 1',
        # Like a package's own scripts, it may read what it finds; and lists of packages are missing at first.
        "apt-get": f'cat; echo "$*" >>asked; [ "$1" != update ] || ln -s {sys.executable} python3; [ -e python3 ]',
        "curl": "echo the agent is fetched; exit 1",
    }
    for name, text in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    for name in ("cat", "ln", "mkdir"):
        (tmp_path / name).symlink_to(f"/bin/{name}")
    done = subprocess.run(
        ["/bin/sh"],
        input=Client().get(f"/join/{code}").content,
        env={"PATH": str(tmp_path), "NFV_AGENT_FOLDER": str(tmp_path / "agent")},
        cwd=tmp_path, capture_output=True, check=False,
    )  # fmt: skip
    install = "install -y -q --no-install-recommends --no-remove"
    assert (tmp_path / "asked").read_text().splitlines() == [
        f"{install} nftables python3",
        "update -q -o Acquire::Languages=none",
        f"{install} nftables python3",
        f"{install} wireguard-tools",
        f"{install} bird2",
    ]
    assert done.stdout.decode().splitlines() == [
        "Installing nftables python3",
        "Installing wireguard-tools",
        "Installing bird2",
        "the agent is fetched",
    ]
    assert "disable --now bird" in (tmp_path / "services").read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    "role", sorted(role for role in ROLES if not ROLES[role].startswith("nfvportal.lab"))
)
def test_the_archive_has_all_that_a_role_needs(role: str, tmp_path: Path) -> None:
    archive = tmp_path / "agent.zip"
    archive.write_bytes(agent_archive())
    module = ROLES[role].partition(":")[0]
    code = f"import sys; sys.path.insert(0, {str(archive)!r}); import nfvportal.agent.__main__, {module}"
    # Isolated, and without this environment's packages where the role needs none.
    isolated = ["-I"] if role in NEED_MORE else ["-I", "-S"]
    done = subprocess.run(
        [sys.executable, *isolated, "-c", code],
        env={"HOME": str(tmp_path)}, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr


def test_devices_do_not_receive_the_lab():
    names = zipfile.ZipFile(io.BytesIO(agent_archive())).namelist()
    assert [name for name in names if name.startswith("nfvportal/lab/")] == []
