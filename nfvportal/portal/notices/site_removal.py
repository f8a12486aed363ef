"""What the removal of a site means for recipients and maintenance windows."""

from collections.abc import Iterator
from functools import partial

from nfvportal.plugins import Blocker, Consequence, Deletion, RemovalStep
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Recipient, Silence
from nfvportal.portal.notices.services import entity_delete


def removal_steps(site: Site) -> Iterator[RemovalStep]:
    """Yield the steps; see ``nfvportal.plugins.site_removal``."""
    for window in Silence.objects.filter(site=site):
        yield Deletion("Maintenance windows", window.reason, partial(entity_delete, entity=window))
    for recipient in Recipient.objects.filter(sites=site):
        if recipient.sites.exclude(pk=site.pk).exists():
            yield Consequence(f"The recipient {recipient} keeps the alarms of its other sites.")
        else:
            yield Blocker(
                f"The recipient {recipient} has only this site, and would get the alarms of all sites without it. "
                "Give it another site, or delete it."
            )
