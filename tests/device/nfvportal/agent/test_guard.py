"""The guard's tables in a real kernel, loaded by the command of its unit."""

import json
import subprocess
import zipfile

import pytest

from nfvportal.agent.guard import Guard
from nfvportal.datapath.linux.nft_state import table_dormancy
from nfvportal.datapath.linux.nftables import has_table, nft
from nfvportal.portal.fleet.agent_archive import agent_archive
from tests.device.in_namespace import in_namespace
from tests.support.systemd import running_systemd
from tests.support.waiting import wait_until

PREFIXES = ", ".join(f"10.{at // 100}.{at % 100 * 2}.0/24" for at in range(3000))
TEXT = """\
table ip {table} {{
set many {{ type ipv4_addr; flags interval; auto-merge; elements = {{ {prefixes}, 255.255.255.0/24 }} }}
set none {{ type ifname; }}
chain input {{
type filter hook input priority 5; policy drop;
ip saddr @many tcp dport {{ 1-5, 6-9, 22, 65000-65535 }} goto other
iifname @none accept
}}
chain other {{
ct state {{ established, related }} fib saddr type local accept comment "known"
reject with icmp type admin-prohibited
}}
}}
table ip6 {table} {{
chain forward {{ type filter hook forward priority 5; icmpv6 type {{ 130-136, 143 }} accept; }}
}}
"""


def guard_of(systemd):
    guard = Guard(systemd.service.state_dir / "role", "test")
    return guard, TEXT.format(table=guard.table, prefixes=PREFIXES)


@in_namespace
def test_the_tables_equal_their_text_and_survive_a_flush(tmp_path):
    with running_systemd(tmp_path) as systemd:
        guard, text = guard_of(systemd)
        nft("-f", "-", text=text)
        plain = nft("list ruleset").splitlines()
        nft("flush ruleset")
        guard.ensure(text)
        nft("flush ruleset")
        listed = [line for line in nft("list ruleset").splitlines() if line and "flags owner" not in line]
        assert [line.partition(" # ")[0] for line in listed] == list(filter(None, plain))
        assert len(json.loads(nft("--json", "list ruleset"))["nftables"]) > 10

        systemd.requests.clear()
        guard.ensure(text)
        assert systemd.requests == []
        guard.ensure(text[: text.index("table ip6")])
        assert list(table_dormancy()) == [("ip", guard.table)]
        guard.ensure("")
        assert (table_dormancy(), list((tmp_path / "state/guard").iterdir())) == ({}, [])


@in_namespace
def test_a_boot_loads_the_last_tables_that_were_valid(tmp_path):
    with running_systemd(tmp_path / "first") as systemd:
        guard, text = guard_of(systemd)
        guard.ensure(text)
        before = nft("list ruleset")
        with pytest.raises(OSError, match="syntax error"):
            guard.ensure(f"table ip {guard.table} {{ nonsense }}")
    wait_until(lambda: not has_table(guard.table), "the tables end with their socket")
    with running_systemd(tmp_path / "second") as booted:
        systemd.service.state_dir.replace(booted.service.state_dir.with_name("old"))
        (tmp_path / "second/old/guard").replace(booted.service.state_dir / "guard")
        booted.guard_start()
        assert nft("list ruleset") == before


@in_namespace
def test_tables_that_the_service_does_not_load_are_an_error(tmp_path):
    with running_systemd(tmp_path) as systemd:
        guard, text = guard_of(systemd)
        systemd.guard_start = lambda: None
        with pytest.raises(OSError, match="did not load the table nfvportal_guard_test"):
            guard.ensure(text)


@in_namespace
def test_only_a_whole_archive_from_before_the_guard_removes_it(tmp_path):
    with running_systemd(tmp_path) as systemd:
        (guard, text), service, current = guard_of(systemd), systemd.service, agent_archive()
        guard.ensure(text)
        for size_bytes in (0, current.index(b"nfvportal/agent/guard.py"), len(current)):
            service.archive.write_bytes(current[:size_bytes])
            service.release_guard_if_unknown()
            assert has_table(guard.table)
        with zipfile.ZipFile(service.archive) as archive:
            names = [name for name in archive.namelist() if name != "nfvportal/agent/guard.py"]
        with zipfile.ZipFile(service.archive, "w") as archive:
            for name in names:
                archive.writestr(name, "")
        service.release_guard_if_unknown()
        wait_until(lambda: not has_table(guard.table), "the guard is gone")
        assert not (service.state_dir / "guard").exists()


def test_without_the_service_nothing_is_loaded(tmp_path, monkeypatch):
    monkeypatch.setattr(subprocess, "run", None)
    Guard(tmp_path / "role", "test").ensure("table ip nfvportal_guard_test { }")
    assert list(tmp_path.iterdir()) == []
