"""Keeps apps from using one port in ways that contradict each other. Each app checks its own uses itself."""

from collections.abc import Iterable
from pkgutil import resolve_name

from nfvportal.common.errors import InvalidInputError
from nfvportal.plugins.ports import PortUse
from nfvportal.plugins.registry import registry
from nfvportal.portal.inventory.models import Device


def port_conflict(device: Device, wanted: Iterable[PortUse], *, app: str) -> PortUse | None:
    """Return another app's use that rules out one of these. Those of a disabled app still exist."""
    by_port = {use.port: use for use in wanted}
    for other in (*registry().manifests, *registry().dormant):
        uses: Iterable[PortUse] = (
            resolve_name(other.port_uses)(device) if other.port_uses and other.name != app else ()
        )
        for use in uses:
            if use.port in by_port and (use.is_exclusive or by_port[use.port].is_exclusive):
                return use
    return None


def ports_check(field: str, device: Device, wanted: Iterable[PortUse], *, app: str) -> None:
    """Raise ``InvalidInputError`` for a field if there is a ``port_conflict``."""
    if use := port_conflict(device, wanted, app=app):
        raise InvalidInputError(field, f"{use.port} on {device.name} {use.purpose}")


def inspected_ports(device: Device) -> set[str]:
    """Return the interfaces of a device whose traffic an app inspects."""
    functions = (each.inspected_ports for each in (*registry().manifests, *registry().dormant))
    return {name for function in filter(None, functions) for name in resolve_name(function)(device)}
