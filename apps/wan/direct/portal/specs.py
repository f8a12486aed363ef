"""Direct tunnels in the specs of gateways."""

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace

from django.conf import settings

from apps.wan.direct.portal.models import Shortcut, at_gateways
from apps.wan.formats.direct_spec import DirectPeer, DirectSpec
from apps.wan.pairs.portal.models import SitePair
from apps.wan.routing.portal.specs import RoutingSpecs
from apps.wan.shared.engine.addresses import of_version
from nfvportal.common.inputs.records import read_record


class DirectSpecs:
    """Of some gateways, in at most one query."""

    def __init__(self, gateway_ids: Collection[int], routing: RoutingSpecs) -> None:
        self._routing, self._rows = routing, defaultdict[int, list[Shortcut]](list)
        for row in Shortcut.objects.filter(at_gateways(gateway_ids)) if routing.direct_summaries else ():
            self._rows[row.a_id].append(row)
            self._rows[row.b_id].append(row)

    def spec(self, gateway_id: int, pairs: Sequence[SitePair]) -> DirectSpec:
        """Return a gateway's part, given all its site pairs."""
        summaries = self._routing.direct_summaries
        hubs = [pair.gateway_b_id for pair in pairs if pair.gateway_a_id == gateway_id]
        others = of_version(4, dict.fromkeys(each for hub in hubs for each in summaries.get(hub, ())))
        spec = DirectSpec(bool(summaries.get(gateway_id)), tuple(others))
        if not (others and (rows := self._rows[gateway_id])):
            return spec
        # All rows are reviewed when a gateway changes; the newest review counts meanwhile.
        own = max(rows, key=lambda row: (not row.refusal, row.reviewed_at)).ends[str(gateway_id)]
        peers = (
            replace(read_record(DirectPeer, "", row.ends[str(row.other_id(gateway_id))]), attempt=row.attempt)
            for row in rows
        )
        return replace(
            spec,
            idle_s=int(settings.DIRECT_IDLE_S),
            number=own["number"],
            prefixes=tuple(own["prefixes"]),
            link=own["link"],
            peers=tuple(peers),
        )
