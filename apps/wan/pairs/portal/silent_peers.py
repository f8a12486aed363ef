"""What pings show about the gateways from which no probes arrive."""

from collections import defaultdict
from collections.abc import Collection
from typing import Final, NamedTuple

from django.utils import timezone

from apps.wan.history.engine.outages import Loss
from apps.wan.history.portal.downtime import LOSS_COLUMNS, loss_of
from apps.wan.history.portal.models import PeerLoss
from apps.wan.pairs.engine.peer_replies import CONFIRM_S
from apps.wan.pairs.portal.mapping import at_work
from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.inventory.models import DeviceStatus

# From the last probe until the result of the pings has reached the portal.
RESULT_WITHIN_S: Final = CONFIRM_S + 2


class SilentPeers(NamedTuple):
    """IDs of site pairs: those whose silent gateway still forwards, and those of which that is not known yet."""

    forwarding: set[int]
    undecided: set[int]


def silent_peers(pairs: Collection[SitePair]) -> SilentPeers:
    """Return what the online gateways of some pairs report. An offline one could not report that the replies ended."""
    losses = defaultdict[int, list[Loss]](list)
    for pair_id, *values in PeerLoss.objects.filter(pair__in=pairs, ended_at=None).values_list(
        "pair", *LOSS_COLUMNS
    ):
        losses[pair_id].append(loss_of(values))
    now_s, found = timezone.now().timestamp(), SilentPeers(set(), set())
    for pair in pairs:
        for loss in losses[pair.pk]:
            if at_work(pair.gateway_a if loss.is_branch else pair.gateway_b).status != DeviceStatus.ONLINE:
                continue
            if loss.forwarded_until_s > now_s:
                found.forwarding.add(pair.pk)
            # If both gateways report the silence, neither agent has stopped.
            elif len(losses[pair.pk]) == 1 and now_s - loss.began_s < RESULT_WITHIN_S:
                found.undecided.add(pair.pk)
    return found
