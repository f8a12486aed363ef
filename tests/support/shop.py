"""The shop of ``docs/wan/guide.md``: what its administrator does, and what its hosts must then see.

A host is anything with ``socket(kind)`` and ``run(command)``, whose interface is ``eth0``.
"""

import contextlib
import socket
from typing import Any, NamedTuple

from tests.bed.traffic import seen_as
from tests.support.lan_clients import dhcp_lease, resolve

CAMERA, CAMERA_MAC, PUBLIC_PORT, CAMERA_PORT = "10.11.30.7", "02:00:00:00:30:07", 8443, 443
NETWORK = {"has_dhcp": "on", "lease_minutes": "720"}


class Shop(NamedTuple):
    staff: Any
    guest: Any
    camera: Any
    headquarters_host: Any
    internet: Any


def build(client, gateway, guests, cameras):
    """Add the two further networks, on these interfaces or VLANs, and publish the camera."""
    path = f"/wan/gateways/{gateway}"
    client.submit(
        f"{path}/networks/add/",
        name="guests",
        address="10.11.20.1/24",
        zone="internet_only",
        **NETWORK,
        **guests,
    )
    client.submit(
        f"{path}/networks/add/",
        name="cameras",
        address="10.11.30.1/24",
        zone="isolated",
        **NETWORK,
        **cameras,
    )
    client.submit(f"{path}/reservations/add/", mac=CAMERA_MAC, address=CAMERA, name="camera")
    ports = {"protocol": "tcp", "ports": PUBLIC_PORT, "target_port": CAMERA_PORT}
    client.submit(f"{path}/forwards/add/", name="camera", via="headquarters", target=CAMERA, **ports)


def join(host, mac, name, wait):
    """Configure a host by DHCP, and return its lease."""
    lease = wait(lambda: dhcp_lease(host.socket(socket.SOCK_DGRAM), mac, name, 10), f"{name} gets a lease")
    for command in lease.commands:
        host.run(command)
    return lease


def check(shop, wait, *, web, hub, hub_host, outside_name, providers):
    """Check leases, names, zones and the camera.

    Args:
        providers: for each, a context in which it has failed.
    """
    staff = join(shop.staff, "02:00:00:00:01:07", "till", wait)
    guest = join(shop.guest, "02:00:00:00:20:07", "phone", wait)
    assert join(shop.camera, CAMERA_MAC, "ipcam", wait).address == CAMERA

    def name_of(host, lease, name):
        return resolve(host.socket(socket.SOCK_DGRAM), lease.name_server, name, 3)

    wait(lambda: name_of(shop.staff, staff, "till.lan") == staff.address, "a host has its name")
    wait(lambda: name_of(shop.staff, staff, "camera.lan") == CAMERA, "the camera has its name")
    wait(
        lambda: seen_as(shop.staff, shop.headquarters_host, hub_host) == staff.address,
        "staff reach the headquarters",
    )
    wait(lambda: seen_as(shop.staff, shop.camera, CAMERA) == staff.address, "staff reach the camera")
    wait(lambda: seen_as(shop.guest, shop.internet, web), "guests reach the Internet")
    for server, address in (
        (shop.staff, staff.address),
        (shop.camera, CAMERA),
        (shop.headquarters_host, hub_host),
    ):
        assert not seen_as(shop.guest, server, address, wait_s=3)
    assert not seen_as(shop.camera, shop.internet, web, wait_s=3)
    for failure in (contextlib.nullcontext, *providers):
        with failure():
            wait(
                lambda: seen_as(shop.internet, shop.camera, hub, PUBLIC_PORT, CAMERA_PORT),
                "the camera is public",
            )
            wait(lambda: name_of(shop.guest, guest, outside_name), "guests resolve names")
