"""What the removal of a site means for slices."""

from collections.abc import Iterator
from functools import partial

from django.db.models import Q

from apps.slices.models import Slice
from apps.slices.services.lifecycle import slice_delete
from apps.slices.services.network import legs_of
from nfvportal.plugins import Consequence, Deletion, RemovalStep
from nfvportal.portal.inventory.models import Interface, Link, Site


def removal_steps(site: Site) -> Iterator[RemovalStep]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    ends = list(Interface.objects.filter(device__site=site).values_list("pk", flat=True))
    link_names = set(Link.objects.filter(Q(a__in=ends) | Q(b__in=ends)).values_list("name", flat=True))
    for row in Slice.objects.all():
        if site.pk in (row.source_id, row.destination_id):
            yield Deletion("Slices, with their chains", row.name, partial(slice_delete, row))
        elif any(link_names.intersection(leg["links"]) for leg in legs_of(row)):
            yield Consequence(
                f"The slice {row} passes through this site, and fails until it has another route."
            )
