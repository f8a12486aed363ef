"""A network of Open vSwitch bridges."""

import tempfile
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from apps.cluster.engine.routes.values import ControlNetwork, Routes
from apps.cluster.formats.openflow import openflow_files
from tests.support.open_vswitch import SCHEMA, OpenVSwitch, why_not
from tests.support.waiting import PATIENCE_S

MEMBER_PORT = 99


class Fabric:
    """A control network of bridges in one Open vSwitch; their ports are numbered as the links, from 1 on."""

    def __init__(self, switch: OpenVSwitch, one: ControlNetwork) -> None:
        self.switch, self.one = switch, one
        self.ports = {link.name: index for index, link in enumerate(one.links, 1)}
        self.addresses = {member: f"10.9.0.{index}" for index, member in enumerate(one.members, 1)}
        for name in one.switches:
            self.change(
                "add-br", name, "--", "set", "bridge", name, "datapath_type=dummy", "fail-mode=secure"
            )
            self.change("set", "bridge", name, "protocols=OpenFlow13")
        for member, home in one.members.items():
            port = f"m{self.addresses[member][-1]}"
            self.change(
                "add-port", home, port, "--", "set", "interface", port, f"ofport_request={MEMBER_PORT}"
            )
        self.join(self.ports)

    def change(self, *arguments: str) -> None:
        """Change the switches' database."""
        self.switch.vsctl(*arguments)

    def join(self, links: Collection[str]) -> None:
        """Plug links in."""
        for link in self.one.links:
            if link.name in links:
                number = self.ports[link.name]
                for end, peer in ((link.a, link.b), (link.b, link.a)):
                    options = [f"ofport_request={number}", f"options:peer={peer}-{number}", "type=patch"]
                    port = f"{end}-{number}"
                    self.change("add-port", end, port, "--", "set", "interface", port, *options)

    def cut(self, links: Collection[str]) -> None:
        """Pull links out at both ends."""
        for link in self.one.links:
            if link.name in links:
                for end in (link.a, link.b):
                    self.change("del-port", f"{end}-{self.ports[link.name]}")

    def install(self, routes: Routes) -> None:
        """Put the exported texts into all switches."""
        for name in self.one.switches:
            attached = {member: MEMBER_PORT for member, home in self.one.members.items() if home == name}
            files = openflow_files(routes.tables[name], self.ports, attached, self.addresses)
            control = f"unix:{self.switch.directory}/{name}.mgmt"
            for verb, text in (("del-groups", ""), ("add-groups", files.groups), ("add-flows", files.flows)):
                source = ("-",) if text else ()
                self.switch.command("ovs-ofctl", "-O", "OpenFlow13", verb, control, *source, text=text)

    def arrives(self, start: str, end: str, protocol: str) -> bool:
        """Return whether the switch that ``end`` is attached to would hand it a packet from ``start``."""
        address = "arp,arp_tpa" if protocol == "arp" else "ip,nw_dst"
        said = self.switch.command(
            "ovs-appctl",
            f"--target={self.switch.directory}/ovs-vswitchd.ctl",
            "ofproto/trace",
            self.one.members[start],
            f"in_port={MEMBER_PORT},{address}={self.addresses[end]}",
        )
        return f"output:{MEMBER_PORT}" in said


@contextmanager
def fabric(one: ControlNetwork) -> Iterator[Fabric]:
    """Run the network's switches with simulated ports; nothing of the machine's own network is touched."""
    if reason := why_not():
        pytest.skip(reason)
    with tempfile.TemporaryDirectory(prefix="nfvovs-") as name:
        switch = OpenVSwitch(Path(name))
        database = f"{name}/db.sock"
        switch.command("ovsdb-tool", "create", f"{name}/conf.db", SCHEMA)
        daemons = [switch.start("ovsdb-server", f"{name}/conf.db", f"--remote=punix:{database}")]
        try:
            switch.wait_for(Path(database))
            switch.vsctl("--no-wait", "init")
            daemons.append(
                switch.start(
                    "ovs-vswitchd", f"unix:{database}", "--enable-dummy=override", "--disable-system"
                )
            )
            yield Fabric(switch, one)
        finally:
            for daemon in reversed(daemons):
                daemon.terminate()
                daemon.wait(PATIENCE_S)
