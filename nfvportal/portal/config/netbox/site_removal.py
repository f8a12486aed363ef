"""Warns that an import from NetBox would bring a removed site back."""

from collections.abc import Iterator

from nfvportal.inventory.models import Site
from nfvportal.netbox.models import Source
from nfvportal.plugins import Consequence


def removal_steps(site: Site) -> Iterator[Consequence]:
    """Yield the warnings; see ``nfvportal.plugins.site_removal``."""
    for source in Source.objects.only("name"):
        yield Consequence(
            f"If the NetBox source {source} lists {site.name}, its next import adds the site again."
        )
