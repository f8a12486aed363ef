"""Runs ``raft_assist.p4`` on BMv2, with the programs of the P4 project from ``PATH``."""

import contextlib
import os
import re
import socket
import time
from pathlib import Path
from typing import Final

from apps.cluster.agent.server.process import ServerProcess
from apps.cluster.formats import p4
from nfvportal.datapath.linux.commands import CommandError, find_program, run_command
from nfvportal.datapath.linux.confinement import Confinement, program_paths
from nfvportal.datapath.linux.nftables import NftTable, chain
from nfvportal.datapath.linux.numbers import P4_INPUT, P4_OUTPUT
from nfvportal.datapath.linux.syscalls import offloads_off, set_interface_up

# Program -> the project that provides it.
TOOLS: Final = {"p4c": "p4c", "simple_switch": "BMv2", "simple_switch_CLI": "BMv2"}
THRIFT_PORT: Final = 4796
TABLE: Final = "nfvportal_p4"
COMPILE_WITHIN_S: Final = 300.0
START_WITHIN_S: Final = 30.0
MEMORY_MB: Final = 1024
# The CLI prints its errors, and exits with 0.
_ERROR: Final = re.compile(r"(Error:|Invalid |\*\*\* Unknown).*")
_PACKETS: Final = re.compile(r"(\d+) packets\)|packets=(\d+)")


class Bmv2:
    """The switch of one directory. It outlives the agent. Methods block, and raise ``OSError`` with the cause.

    Attributes:
        missing_ports: interfaces of the spec that do not exist. The switch runs without them until they appear.
    """

    def __init__(self, folder: Path) -> None:
        self.process = ServerProcess(folder)
        self.missing_ports: list[str] = []
        self._source = folder / p4.PROGRAM
        self._compiled = self._source.with_suffix(".json")
        self._started_with = folder / "ports.txt"
        self._firewall = NftTable(TABLE)
        self._loaded: tuple[int, p4.P4Spec] | None = None

    def compile(self) -> None:
        """Compile the program if it has changed, and stop a switch that runs the old one."""
        text = p4.program_text()
        if self._compiled.exists() and self._source.exists() and self._source.read_text() == text:
            return
        self._compiled.unlink(missing_ok=True)
        self._source.write_text(text)
        options = ["--target", "bmv2", "--arch", "v1model", "-o", str(self._source.parent)]
        run_command(["p4c", *options, str(self._source)], timeout_s=COMPILE_WITHIN_S)
        self.process.stop()

    def reconcile(self, spec: p4.P4Spec) -> None:
        """Have the switch run with the ports and entries of a spec. Loading entries resets the counters."""
        self._firewall.ensure(_firewall_text())
        self.process.rotate_log()
        indexes = {name: index for index, name in socket.if_nameindex()}
        self.missing_ports = [name for name in spec.ports if name not in indexes]
        # By index: the switch does not notice that an interface was recreated.
        ports = " ".join(
            f"{port}@{indexes[name]}" for port, name in enumerate(spec.ports, 1) if name in indexes
        )
        if not self._started_with.exists() or self._started_with.read_text() != ports:
            self.process.stop()
            self._started_with.write_text(ports)
        if not self.process.pid():
            self._start(spec)
        if self._loaded != (wanted := (self.process.pid(), spec)):
            cli(p4.commands(spec))
            self._loaded = wanted

    def counters(self, spec: p4.P4Spec) -> list[dict[str, int]]:
        """Return the counters of each cluster, after checking that the switch still has its entries."""
        reads = (f"counter_read {name} {at}" for at in range(len(spec.clusters)) for name in p4.COUNTERS)
        output = cli("\n".join(["table_num_entries members", *reads]) + "\n")
        entry_count = sum(len(cluster.members) for cluster in spec.clusters)
        values = [int(new or old) for new, old in _PACKETS.findall(output)]
        if f"RuntimeCmd: {entry_count}\n" not in output or len(values) != len(spec.clusters) * len(
            p4.COUNTERS
        ):
            self._loaded = None
            raise OSError("the switch has lost its table entries; loading them again")
        remaining = iter(values)
        return [{name: next(remaining) for name in p4.COUNTERS} for _ in spec.clusters]

    def stop(self) -> None:
        """End the switch."""
        self.process.stop()
        self._firewall.ensure("")

    def _start(self, spec: p4.P4Spec) -> None:
        for name in set(spec.ports).difference(self.missing_ports):
            set_interface_up(name, True)
            with contextlib.suppress(OSError):
                offloads_off(name, ("gro",))  # a merged frame would be too long to send
        program = find_program("simple_switch")
        options = ["--thrift-port", str(THRIFT_PORT), *p4.port_arguments(spec, self.missing_ports)]
        if "--notifications-addr" in run_command([program, "--help"]):
            options += "--notifications-addr", "inproc://unused"  # the default is a socket in /tmp
        confinement = Confinement(
            "cluster.p4",
            MEMORY_MB,
            capabilities=("net_raw",),
            sockets=("inet", "packet", "route"),
            reads=(str(self._compiled), *program_paths(program)),
        )
        self.process.start(confinement.command(program, *options, str(self._compiled)), {})
        until_s = time.monotonic() + START_WITHIN_S
        while True:
            try:
                cli("")
                return
            except CommandError as error:
                if not self.process.pid():
                    raise OSError(self.process.exit_reason()) from error
                if time.monotonic() > until_s:
                    raise
            time.sleep(0.1)


def cli(commands: str) -> str:
    """Run commands on the switch of this network namespace, and return their output."""
    argv = ["simple_switch_CLI", "--thrift-ip", "127.0.0.1", "--thrift-port", str(THRIFT_PORT)]
    try:
        output = run_command(argv, commands)
    except CommandError as error:  # the last line of a Python traceback has the cause
        raise CommandError(argv[0], error.reason.splitlines()[-1]) from error
    if found := _ERROR.search(output):
        raise CommandError(argv[0], found[0])
    return output


def _firewall_text() -> str:
    """BMv2 accepts commands on all addresses and without a login, so admit only the agent's user on this host."""
    port = f"tcp dport {THRIFT_PORT}"
    chains = (
        chain("input", P4_INPUT, f'iifname != "lo" {port} drop'),
        chain("output", P4_OUTPUT, f'oifname "lo" {port} meta skuid != {os.geteuid()} drop'),
    )
    return "\n".join([f"table inet {TABLE} {{", *chains, "}"])
