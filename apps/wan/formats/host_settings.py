"""What a host needs to use all links, as files that its own system reads: for hosts without our agent. Pure.

They ask for what ``wan.host`` does: an address in each virtual subnet, packets of each address by its own gateway,
and a subflow of Multipath TCP from each. A host at the headquarters only has to accept them.
"""

import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from apps.wan.bonding.engine.multipath_switches import HOST_SWITCHES
from apps.wan.shared.engine.addresses import EVERYWHERE, of_version, version_of
from nfvportal.common.inputs.config_text import interface_of
from nfvportal.datapath.linux.numbers import HOST_TABLES

# NetworkManager's flags "enabled" and "subflow", since 1.40: it makes the endpoints itself.
NM_SUBFLOW: Final = 0x22


class SettingsFile(NamedTuple):
    """A file of a host; ``system`` is what reads it, and ignores it unless it has the permissions ``mode``."""

    system: str
    path: str
    text: str
    mode: str = "644"


def host_settings(spec: Mapping[str, Any], name_servers: Sequence[str] = ()) -> list[SettingsFile]:
    """Return the files for each system that we know, from a spec of ``wan.host`` and the site's DNS servers.

    >>> own = [{"index": 1, "address": "10.1.1.50/24", "gateway": "10.1.1.1"}]
    >>> spec = {"interface": "eth0", "addresses": own, "subflow_limit": 8, "add_addr_accepted": 8}
    >>> [file.path for file in host_settings(spec)][0]
    '/etc/systemd/network/10-eth0.network'
    """
    limits = f"subflows {spec['subflow_limit']} add_addr_accepted {spec['add_addr_accepted']}"
    switches = shlex.join(f"{switch}={ours}" for switch, (ours, _) in HOST_SWITCHES.items())
    kernel = [f"sysctl -e -w {switches}", f"ip mptcp limits set {limits}"]
    unit = "/etc/systemd/system/multipath-tcp.service"
    if not spec["addresses"]:
        return [
            SettingsFile("systemd", unit, _unit(kernel)),
            _script(kernel),
        ]
    name, addresses = interface_of("interface", spec["interface"]), spec["addresses"]
    endpoints = [f"ip mptcp endpoint add {_ip(one)} dev {name} subflow" for one in addresses]
    return [
        SettingsFile(
            "systemd-networkd",
            f"/etc/systemd/network/10-{name}.network",
            _networkd(name, addresses, name_servers),
        ),
        SettingsFile("systemd-networkd", unit, _unit([*kernel, *endpoints])),
        SettingsFile(
            "NetworkManager",
            f"/etc/NetworkManager/system-connections/{name}.nmconnection",
            _keyfile(name, addresses, name_servers),
            "600",
        ),
        SettingsFile("NetworkManager", unit, _unit(kernel)),
        _script([*_commands(name, addresses), *kernel, *endpoints]),
    ]


def _script(commands: Iterable[str]) -> SettingsFile:
    return SettingsFile("Any other Linux", "/etc/rc.local", "\n".join(["#!/bin/sh", *commands, ""]), "755")


def _ip(one: Mapping[str, Any]) -> str:
    return str(one["address"]).partition("/")[0]


def _by_version(addresses: Sequence[Mapping[str, Any]]) -> dict[int, list[Mapping[str, Any]]]:
    found: dict[int, list[Mapping[str, Any]]] = {}
    for one in addresses:
        found.setdefault(version_of(one["address"]), []).append(one)
    return found


def _networkd(name: str, addresses: Sequence[Mapping[str, Any]], name_servers: Sequence[str]) -> str:
    blocks = [f"[Match]\nName={name}", "[Network]"]
    blocks[1] += "".join(f"\nGateway={own[0]['gateway']}" for own in _by_version(addresses).values())
    blocks[1] += "".join(f"\nAddress={one['address']}" for one in addresses)
    blocks[1] += (
        "".join(f"\nDNS={server}" for server in name_servers) or "\n# Add your DNS server: DNS=ADDRESS"
    )
    for one in addresses:
        table = HOST_TABLES[one["index"]]
        blocks.append(f"[Route]\nGateway={one['gateway']}\nTable={table}")
        blocks.append(f"[RoutingPolicyRule]\nFrom={_ip(one)}\nTable={table}\nPriority={table}")
    return "\n\n".join(blocks) + "\n"


def _keyfile(name: str, addresses: Sequence[Mapping[str, Any]], name_servers: Sequence[str]) -> str:
    lines = [
        "[connection]",
        f"id={name}",
        "type=ethernet",
        f"interface-name={name}",
        f"mptcp-flags={NM_SUBFLOW}",
    ]
    for version, own in _by_version(addresses).items():
        lines += ["", f"[ipv{version}]", "method=manual"]
        servers = ";".join(of_version(version, name_servers))
        lines.append(f"dns={servers};" if servers else "# Add your DNS server: dns=ADDRESS;")
        for at, one in enumerate(own, 1):
            table = HOST_TABLES[one["index"]]
            lines.append(f"address{at}={one['address']}" + (f",{one['gateway']}" if at == 1 else ""))
            lines += [f"route{at}={EVERYWHERE[version]},{one['gateway']}", f"route{at}_options=table={table}"]
            lines.append(f"routing-rule{at}=priority {table} from {_ip(one)} table {table}")
    return "\n".join(lines) + "\n"


def _unit(commands: Iterable[str]) -> str:
    starts = "\n".join(f"ExecStart=-{command}" for command in commands)
    return (
        "# systemctl enable --now multipath-tcp\n"
        "[Unit]\nDescription=Multipath TCP over all links\nWants=network-online.target\nAfter=network-online.target\n\n"
        f"[Service]\nType=oneshot\n{starts}\n\n[Install]\nWantedBy=multi-user.target\n"
    )


def _commands(name: str, addresses: Sequence[Mapping[str, Any]]) -> Iterable[str]:
    yield "# OpenWrt needs the package ip-full"
    for one in addresses:
        table = HOST_TABLES[one["index"]]
        yield f"ip address replace {one['address']} dev {name}"
        yield f"ip route replace default via {one['gateway']} dev {name} table {table}"
        yield f"ip -{version_of(one['address'])} rule add from {_ip(one)} table {table} priority {table}"
