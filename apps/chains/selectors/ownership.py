"""Which chains a classifier or server may report about, and the networks behind attachment points."""

from collections.abc import Collection, Iterator
from datetime import timedelta
from typing import Final

from django.db.models import Q
from django.utils import timezone

from apps.chains.engine.plane.return_path import direction_of
from apps.chains.models import AttachmentPoint, Deployment

# An agent may still have reports queued when a chain is removed from it.
LATE_REPORTS_WITHIN: Final = timedelta(minutes=10)


def own_chains(device_id: int, names: Collection[str | int]) -> set[str]:
    """Return those of some chains that a device runs, or ran until a moment ago."""
    return {name for name, _ in _chains_on(device_id, Q(chain__name__in=names))}


def own_instances(device_id: int, names: Collection[str | int]) -> set[str | int]:
    """Return those of some NF instances, named ``chain/NF``, whose chain a device runs."""
    chains = own_chains(device_id, {str(name).partition("/")[0] for name in names})
    return {name for name in names if str(name).partition("/")[0] in chains}


def own_paths(device_id: int, numbers: Collection[str | int]) -> set[int]:
    """Return those of some path numbers, of either direction, whose chain a device runs."""
    paths = {number: direction_of(number)[0] for number in numbers if isinstance(number, int)}
    own = {path for _, path in _chains_on(device_id, Q(chain__path__in=paths.values()))}
    return {number for number, path in paths.items() if path in own}


def site_networks() -> Iterator[tuple[int, str]]:
    """Yield the server prefixes of attachment points."""
    rows = AttachmentPoint.objects.order_by().values_list("device__site", "server_prefixes")
    yield from ((site, prefix) for site, prefixes in rows for prefix in prefixes)


def _chains_on(device_id: int, which: Q) -> list[tuple[str, int | None]]:
    is_current = Q(is_installed=True) | Q(ended_at__gt=timezone.now() - LATE_REPORTS_WITHIN)
    rows = Deployment.objects.order_by().filter(which, is_current)
    return [
        (name, path)
        for name, path, devices in rows.values_list("chain__name", "chain__path", "device_ids")
        if device_id in devices.values()
    ]
