"""On a CPU that the installed NumPy does not support, commands name the remedy and Hyperscan is not used."""

import sys
from importlib import metadata

import pytest

from apps.chains.engine.nfs.matchers import matcher_for
from nfvportal import cli
from nfvportal.datapath.linux import cpu

QEMU64 = "flags\t\t: fpu sse sse2 pni cx16 lahf_lm"


@pytest.mark.parametrize(
    ("line", "is_old"),
    [(QEMU64, True), (f"{QEMU64} ssse3 sse4_1 sse4_2 popcnt", False), ("Features\t: fp asimd", False)],
)
def test_only_an_x86_cpu_can_lack_the_level(line, is_old, tmp_path, monkeypatch):
    monkeypatch.setattr(cpu, "CPU_INFO", tmp_path / "cpuinfo")
    cpu.CPU_INFO.write_text(f"processor\t: 0\n{line}\n")
    assert cpu.lacks_x86_64_v2() == is_old


def test_a_command_names_the_remedy_until_numpy_is_replaced(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(cpu, "CPU_INFO", tmp_path / "cpuinfo")
    cpu.CPU_INFO.write_text(QEMU64)
    monkeypatch.setattr(sys, "argv", ["nfvportal", "up", "--help"])
    monkeypatch.setattr(metadata, "version", lambda _: "2.4.6")
    with pytest.raises(SystemExit, match=r"(?s)needs a CPU with x86-64-v2.*pip install .*'numpy<2\.4'"):
        cli.main()
    monkeypatch.setattr(metadata, "version", lambda _: "2.3.5")
    with pytest.raises(SystemExit, match="0"):
        cli.main()
    assert "usage:" in capsys.readouterr().out


def test_signatures_are_matched_without_hyperscan(tmp_path, monkeypatch):
    monkeypatch.setattr(cpu, "CPU_INFO", tmp_path / "cpuinfo")
    cpu.CPU_INFO.write_text(QEMU64)
    assert matcher_for([b"attack"]).name != "hyperscan"
