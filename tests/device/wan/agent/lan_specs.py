"""Applies LAN settings to a gateway."""

STAFF = {"name": "staff", "interface": "lan0", "address": "10.1.1.1/24", "address6": "fd00:1::1/64"}


def lan(zone="internet_only", dhcp=None, **more):
    guests = {"name": "guests", "interface": "lan1", "address": "10.1.3.1/24", "address6": "fd00:3::1/64"}
    return {"networks": [STAFF, {**guests, "zone": zone, **({"dhcp": dhcp} if dhcp else {})}], **more}


def apply(bed, mode="local", **settings):
    bed.configure(mode, adds_default_route=mode == "headquarters", **settings)
    bed.wait_applied()
