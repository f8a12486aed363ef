"""What the removal of a site deletes of sensors and observed connections."""

from collections.abc import Iterator
from functools import partial

from apps.mptcp.models import AssociationDomain, Collector, Sensor, Verdict
from nfvportal.plugins import Deletion
from nfvportal.portal.inventory.models import Site


def removal_steps(site: Site) -> Iterator[Deletion]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    for sensor in Sensor.objects.filter(device__site=site).exclude(interface="").select_related("device"):
        yield Deletion("MPTCP sensors", str(sensor))
    for collector in Collector.objects.filter(device__site=site).select_related("device"):
        yield Deletion("MPTCP collectors", collector.device.name)
    if AssociationDomain.objects.filter(site=site).exists():
        name = f"all that were observed at {site.name}, with their local block rules"
        yield Deletion("MPTCP connections", name, partial(_network_rules_keep, site))


def _network_rules_keep(site: Site, *, actor: object) -> None:
    """Network-wide rules must not be deleted with the connection that they were matched to."""
    del actor
    Verdict.objects.filter(connection__domain__site=site).exclude(flows=[]).update(connection=None)
