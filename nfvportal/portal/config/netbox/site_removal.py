"""Warns that an import from NetBox would bring a removed site back."""

from collections.abc import Iterator

from nfvportal.plugins import Consequence
from nfvportal.portal.config.netbox.models import Source
from nfvportal.portal.inventory.models import Site


def removal_steps(site: Site) -> Iterator[Consequence]:
    """Yield the warnings; see ``nfvportal.plugins.site_removal``."""
    for source in Source.objects.only("name"):
        yield Consequence(
            f"If the NetBox source {source} lists {site.name}, its next import adds the site again."
        )
