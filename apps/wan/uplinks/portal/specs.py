"""The part of a gateway's spec that it has without any site pair: uplinks, Internet access and their queues."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace

from apps.wan.formats.gateway_spec import GatewaySettings
from apps.wan.formats.pair_spec import QueuedClass
from apps.wan.formats.uplink_spec import UplinkSpec
from apps.wan.internet.engine.policy import UNMANAGED
from apps.wan.internet.portal.models import WanSettings
from apps.wan.internet.portal.specs import class_matches, enabled_classes, gateway_access
from apps.wan.internet.settings import InternetOptions
from apps.wan.pairs.portal.models import SitePair, WanLink
from apps.wan.shared.settings import values_of
from apps.wan.uplinks.portal.models import Uplink
from apps.wan.uplinks.settings import UplinkOptions


class UplinkSpecs:
    """Of some gateways, read in two queries."""

    def __init__(self, gateway_ids: Collection[int]) -> None:
        self._settings = {row.gateway_id: row for row in WanSettings.objects.filter(gateway__in=gateway_ids)}
        self._uplinks: defaultdict[int, list[Uplink]] = defaultdict(list)
        rows = Uplink.objects.filter(gateway__in=gateway_ids).select_related("interface")
        for row in rows.defer("report", "latest"):
            self._uplinks[row.gateway_id].append(row)

    def settings(self, gateway_id: int) -> WanSettings:
        """Return a gateway's settings, or those that apply without a row."""
        return self._settings.get(gateway_id) or WanSettings(gateway_id=gateway_id, internet_access=UNMANAGED)

    def extended(self, spec: GatewaySettings, gateway_id: int, pairs: Sequence[SitePair]) -> GatewaySettings:
        """Return a gateway's spec with this part, given all its rows of ``described_pairs``.

        An unmanaged gateway gets only the uplinks that no tunnel to a headquarters checks.
        """
        settings = self.settings(gateway_id)
        own = sorted((pair for pair in pairs if pair.gateway_a_id == gateway_id), key=precedence)
        tunnels: dict[int | None, WanLink] = {}
        for row in (row for pair in own for row in pair.links.all() if not row.is_spare):
            tunnels.setdefault(row.uplink_id, row)
        uplinks = tuple(
            _uplink_spec(row, tunnels.get(row.pk))
            for row in self._uplinks[gateway_id]
            if settings.is_managed or row.pk not in tunnels
        )
        if not (settings.is_managed or uplinks):
            return spec
        classes = enabled_classes(settings) if settings.is_managed else []
        return replace(
            spec,
            uplinks=uplinks,
            internet=gateway_access(settings, own).policy,
            classes=tuple(
                QueuedClass(each.name, each.share, class_matches(settings, each)) for each in classes
            ),
            targets=() if settings.is_managed else settings.targets_of(4),
            **values_of(settings, InternetOptions, UplinkOptions),
        )


def precedence(pair: SitePair) -> tuple[bool, int]:
    """Return the order in which the tunnels of a branch's pairs stand for its uplinks."""
    return not pair.carries_internet, pair.pk


def _uplink_spec(row: Uplink, tunnel: WanLink | None) -> UplinkSpec:
    return UplinkSpec(
        row.number,
        row.interface.name,
        row.capacity_bps,
        row.upload_bps or 0,
        row.interface.router,
        is_metered=row.monthly_gb is not None,
        is_drained=bool(tunnel and tunnel.drain),
    )
