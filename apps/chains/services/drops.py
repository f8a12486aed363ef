"""Stores the connections that NFs have dropped, for the drop log of their chain's site."""

from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from apps.chains.engine.plane.compile import CLASSIFIER
from apps.chains.models import Chain, ChainDrop
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.site_networks import records_hosts


def drops_store(chain: Chain, epoch: int, rows: Sequence[dict[str, Any]]) -> None:
    """Add the column ``drops`` of a server's sample rows to the log, unless the site records nothing about hosts."""
    if not (rows := [row for row in rows if row["drops"] and row["nf"]]):
        return
    ids = chain.deployments.filter(epoch=epoch).values_list(f"device_ids__{CLASSIFIER}", flat=True)
    classifier = Device.objects.filter(pk__in=list(ids)).first()
    if classifier is None or not records_hosts(classifier):
        return
    sources = {entry[0] for row in rows for entry in row["drops"]}
    known = {
        (each.nf, each.source, each.destination, each.service, each.website): each.packet_count
        for each in ChainDrop.objects.filter(chain=chain, source__in=sources)
    }
    changed = {}
    for row in rows:
        nf, at = row["nf"].rpartition("/")[2].partition(".")[0][:63], datetime.fromtimestamp(row["at_s"], UTC)
        for source, destination, service, count, *named in row["drops"]:
            website, reason = named or ("", "")
            key = nf, source, destination, service, website
            known[key] = known.get(key, 0) + count
            changed[key] = ChainDrop(
                chain=chain,
                site_id=classifier.site_id,
                at=at,
                nf=nf,
                source=source,
                destination=destination,
                service=service,
                packet_count=known[key],
                website=website,
                reason=reason,
            )
    ChainDrop.objects.bulk_create(
        [changed[key] for key in sorted(changed)],
        update_conflicts=True,
        unique_fields=["chain", "source", "destination", "service", "nf", "website"],
        update_fields=["site", "at", "packet_count", "reason"],
    )
