"""Sample tables as users save them, and the inventory that they refer to."""

from pathlib import Path

from nfvportal.portal.inventory.models import Device, Interface, Link, Site

CASES = Path(__file__).parents[1] / "unit" / "nfvportal" / "inputs" / "tables"


def two_sites() -> None:
    """Create lyon and koeln, each with a gateway that has eth1, eth2 and eth7, and the links lk1 and lk2."""
    for host, name in enumerate(("lyon", "koeln"), 1):
        site = Site.objects.create(name=name)
        gateway = Device.objects.create(name=f"{name}-gw", site=site, kind="gateway", roles=["wan.gateway"])
        for number in (1, 2, 7):
            Interface.objects.create(
                device=gateway, name=f"eth{number}", addresses=[f"10.99.{number}.{host}/24"]
            )
    for number in (1, 2):
        b, a = Interface.objects.filter(name=f"eth{number}")
        Link.objects.create(name=f"lk{number}", kind="wan", a=a, b=b, capacity_bps=10**7)
