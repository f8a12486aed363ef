"""The static routes of a cluster as files, for switches that run no agent."""

import io
import re
import zipfile
from collections.abc import Callable, Mapping
from ipaddress import ip_address, ip_interface
from typing import Final

from apps.cluster.engine.routes.values import SYSCTLS, SwitchTable
from apps.cluster.formats.frr import frr_configuration
from apps.cluster.formats.linux import ip_batch
from apps.cluster.formats.openflow import openflow_files
from apps.cluster.mapping import ControlWiring, control_wiring, protected_routes
from apps.cluster.models import Cluster
from apps.cluster.services.protections import FAILURES, protection_plan
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import Interface

_INTERFACE_NAME: Final = re.compile(r"\w[\w.+-]*", re.ASCII)


def routes_export(
    *, cluster: Cluster, syntax: str, failures: int | None = None, extra_ms: float | None = None
) -> bytes:
    """Return a ZIP archive with one folder per switch. Nothing is changed.

    It holds the applied plan if that is current and no goal is given, and otherwise a new one.

    Args:
        syntax: a key of ``FORMATS``.

    Raises:
        InvalidInputError: as ``protection_plan``, or the format cannot express the routes.
    """
    wiring = control_wiring(cluster)
    routes = protected_routes(cluster, wiring) if failures is None and extra_ms is None else None
    if routes is None:
        plan = protection_plan(cluster=cluster, failures=failures or FAILURES, extra_ms=extra_ms)
        wiring, routes = plan.wiring, plan.routes
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w", zipfile.ZIP_DEFLATED) as archive:
        for switch, table in routes.tables.items():
            for port in wiring.ports[switch].values():
                _checked(switch, port.interface)
            for name, text in FORMATS[syntax](wiring, switch, table).items():
                archive.writestr(f"{switch}/{name}", text)
    return content.getvalue()


def _checked(switch: str, interface: str) -> str:
    """Return the name of an interface, unless it could be read as a command."""
    if not _INTERFACE_NAME.fullmatch(interface):
        raise InvalidInputError(
            "interface", f"{interface!r} of {switch} cannot be exported: use letters, digits and _ . + -"
        )
    return interface


def _sysctls(wiring: ControlWiring, switch: str) -> str:
    names = ["all", *(port.interface for port in wiring.ports[switch].values())]
    lines = [f"net/ipv4/conf/{name}/{key} = {value}" for name in names for key, value in SYSCTLS.items()]
    return "\n".join(["net/ipv4/ip_forward = 1", *lines, ""])


def _frr(wiring: ControlWiring, switch: str, table: SwitchTable) -> dict[str, str]:
    text = frr_configuration(table, wiring.ports[switch], wiring.addresses)
    return {"frr.conf": text, "sysctl.conf": _sysctls(wiring, switch)}


def _linux(wiring: ControlWiring, switch: str, table: SwitchTable) -> dict[str, str]:
    text = ip_batch(table, wiring.ports[switch], wiring.addresses, source=wiring.sources.get(switch, ""))
    return {"routes.batch": text, "sysctl.conf": _sysctls(wiring, switch)}


def _openflow(wiring: ControlWiring, switch: str, table: SwitchTable) -> dict[str, str]:
    """The inventory has no OpenFlow port numbers, so ports are named; ``ovs-ofctl`` looks them up."""
    ports = {link: f'"{port.interface}"' for link, port in wiring.ports[switch].items()}
    attached = {
        member: _member_port(wiring, switch, wiring.addresses[member])
        for member, home in wiring.network.members.items()
        if home == switch
    }
    files = openflow_files(table, ports, attached, wiring.addresses)
    return {"groups.txt": files.groups, "flows.txt": files.flows}


def _member_port(wiring: ControlWiring, switch: str, address: str) -> str:
    if wiring.sources.get(switch) == address:
        return "LOCAL"
    return next(
        f'"{_checked(switch, interface.name)}"'
        for interface in Interface.objects.filter(device=wiring.devices[switch])
        if any(ip_address(address) in ip_interface(own).network for own in interface.addresses)
    )


FORMATS: Final[Mapping[str, Callable[[ControlWiring, str, SwitchTable], dict[str, str]]]] = {
    "frr": _frr,
    "linux": _linux,
    "openflow": _openflow,
}
