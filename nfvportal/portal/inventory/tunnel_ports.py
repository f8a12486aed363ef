"""The UDP ports of tunnels. A device derives interface names, addresses and marks from them, so it has each once."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from django.db import connection
from django.db.models import Q

from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.models import TUNNEL_PORTS, Device, Interface, Link

_LOCK: Final = 0x6E667675  # "nfvu"


class _Used:
    """The ports in use at one device or site."""

    def __init__(self) -> None:
        self.ports: set[int] = set()
        self.lowest_free = TUNNEL_PORTS.start

    def add(self, port: int) -> None:
        self.ports.add(port)
        while self.lowest_free in self.ports:
            self.lowest_free += 1


class TunnelPorts:
    """Hands out free ports within one transaction. It reads those of each site once."""

    def __init__(self) -> None:
        self._at_device: defaultdict[int, _Used] = defaultdict(_Used)
        self._at_site: defaultdict[int, _Used] = defaultdict(_Used)
        self._loaded: set[int] = set()

    def load(self, devices: Iterable[Device]) -> None:
        """Read the ports at the sites of many devices at once, which ``take`` would do one by one."""
        site_ids = {device.site_id for device in devices} - self._loaded
        if not site_ids:
            return
        _lock()
        self._loaded |= site_ids
        # No join with the links: see ``selectors.links_of``.
        interfaces = Interface.objects.order_by().filter(device__site__in=site_ids)
        places = {pk: place for pk, *place in interfaces.values_list("pk", "device", "device__site")}
        links = Link.objects.order_by().filter(Q(a__in=places) | Q(b__in=places))
        for port, *ends in links.exclude(tunnel_port=None).values_list("tunnel_port", "a", "b"):
            for end in places.keys() & ends:
                assert port is not None
                self._add(port, *places[end])

    def reserve(self, port: int, *devices: Device) -> None:
        """Keep a port for a link between these devices that is not stored yet."""
        for device in devices:
            self._add(port, device.pk, device.site_id)

    def is_free(self, port: int, *devices: Device) -> bool:
        """Whether none of these devices has a port."""
        self.load(devices)
        return all(port not in self._at_device[device.pk].ports for device in devices)

    def take(self, *devices: Device) -> int:
        """Return the lowest port that is free for a link between these devices.

        The gateways of a site may share a public address, so they get the same port only when no other is left.

        Raises:
            InvalidInputError: none is left.
        """
        self.load(devices)
        at_devices = [self._at_device[device.pk] for device in devices]
        at_sites = [self._at_site[device.site_id] for device in devices]
        port = _lowest_free(at_sites) or _lowest_free(at_devices)
        if port is None:
            names = " or ".join(map(str, devices))
            raise InvalidInputError(
                "links", f"no tunnel port is free: all {len(TUNNEL_PORTS):,} are in use at {names}"
            )
        self.reserve(port, *devices)
        return port

    def _add(self, port: int, device_id: int, site_id: int) -> None:
        self._at_device[device_id].add(port)
        self._at_site[site_id].add(port)


def _lowest_free(places: Collection[_Used]) -> int | None:
    ports = range(max(used.lowest_free for used in places), TUNNEL_PORTS.stop)
    return next((port for port in ports if all(port not in used.ports for used in places)), None)


def tunnel_ports_check(links: Iterable[Link], field: str = "tunnel_port") -> None:
    """Refuse links, saved or not, whose port another link of one of their devices has. Call it in a transaction.

    Raises:
        InvalidInputError: names ``field``.
    """
    tunnels = [link for link in links if link.tunnel_port is not None]
    if not tunnels:
        return
    _lock()
    others = Link.objects.order_by().filter(tunnel_port__in={link.tunnel_port for link in tunnels})
    others = others.exclude(pk__in=[link.pk for link in tunnels if link.pk])
    rows = others.values_list("name", "tunnel_port", "a__device", "b__device")
    owners = {(device_id, port): name for name, port, *device_ids in rows for device_id in device_ids}
    for link in tunnels:
        for end in (link.b, link.a):
            if owner := owners.get((end.device_id, link.tunnel_port)):
                raise InvalidInputError(
                    field, f"{end.device} already has port {link.tunnel_port} for the link {owner}"
                )
        owners |= {(end.device_id, link.tunnel_port): link.name for end in (link.a, link.b)}


def _lock() -> None:
    """No index spans both ends of links, so transactions that assign ports take turns."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])
