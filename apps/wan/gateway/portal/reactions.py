"""What follows from the events of gateways: states, failovers, maps and alarms, for many site pairs at once."""

from collections.abc import Collection, Mapping, Sequence
from copy import copy
from datetime import timedelta
from typing import Final

from django.db.models import Prefetch, Q
from django.utils import timezone

from apps.wan.diagnostics.portal import services as diagnoses
from apps.wan.direct.portal.services import direct_states_record
from apps.wan.dynamic_dns.portal.services import updates_record
from apps.wan.gateway.portal.specs import described_pairs
from apps.wan.ipsec.portal import reports as ipsec_reports
from apps.wan.lan.portal import reports as lan_reports
from apps.wan.pairs.engine.pair_verdict import WORKING
from apps.wan.pairs.portal import alarms, drills, failovers, maps, peer_losses, tunnels
from apps.wan.pairs.portal.announcements import announce_agents, announce_pairs
from apps.wan.pairs.portal.lost_headquarters import lost_headquarters, lost_origin
from apps.wan.pairs.portal.models import LinkLatest, LinkState, SitePair, WanLink
from apps.wan.pairs.portal.quality import POOR_LOSS_RATIO
from apps.wan.routing.portal import bgp_sessions
from apps.wan.shared.portal.ownership import gateway_ids
from apps.wan.standby.portal import services as standbys
from apps.wan.uplinks.portal.alarms import uplink_alarms_compare
from apps.wan.uplinks.portal.reports import health_record
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.base.bulk_sql import among
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import has_backlog
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.jobs.turns import next_turn

PAIRS_AT_ONCE: Final = 400
# The periodic check needs this long for all site pairs of a full headquarters.
JUST_CHANGED: Final = timedelta(minutes=1)


def gateway_events_record(events: Sequence[Event]) -> None:
    """Take failures, restorations, lost peers and whole states, oldest first. Safe to repeat."""
    gateway_of = gateway_ids({event.device_id or 0 for event in events})
    events = [copy(event) for event in events if event.device_id in gateway_of]
    states = [event for event in events if event.type == "wan.gateway.state"]
    for event in states:
        standbys.turn_take(event=event)
    tunnels.tunnels_take(states, gateway_of)
    changed = diagnoses.checks_record(states) if states else set()
    for event in events:  # from here on, what a site's second gateway told counts as if the first had
        event.device_id = gateway_of[event.device_id or 0]
    if states:
        lan_reports.lan_states_record(states)
        updates_record(states)
        direct_states_record(states)
        changed |= _uplinks_record(states)
        # The headquarters in use decides how severe the loss of another is.
        choosing = {event.device_id for event in states if event.data.get("headquarters")}
        changed.update(
            SitePair.objects.filter(gateway_a__in=choosing, headquarters_rank__gt=0).values_list(
                "pk", flat=True
            )
        )
    if silences := [event for event in events if event.type in peer_losses.EVENTS]:
        changed |= peer_losses.losses_record(silences)
    reports = failovers.link_reports(events)
    changed |= failovers.link_reports_record(reports)
    reasons = {each.link.pair_id: f"{each.data['link']} {each.kind}" for each in reports if each.kind}
    pairs_compare(changed, reasons, reason="a gateway reported its state")
    if any(each.kind == "restored" for each in reports):
        drills.drills_advance()
    for event in states:
        bgp_sessions.sessions_record(event=event)
        ipsec_reports.tunnels_record(event=event)


def _uplinks_record(states: Sequence[Event]) -> set[int]:
    """Store the health of uplinks and raise their alarms; return the site pairs of the gateways with a change."""
    if not (gateways := health_record(states)):
        return set()
    uplink_alarms_compare(gateways)
    announce_pairs(SitePair.objects.filter(gateway_a__in=gateways).only("pk"))
    pairs = SitePair.objects.filter(Q(gateway_a__in=gateways) | Q(gateway_b__in=gateways))
    return set(pairs.order_by().values_list("pk", flat=True))


def agents_announce(events: Sequence[Event]) -> None:
    """Show that agents came or went."""
    announce_agents({event.device_id for event in events if event.device_id})


def pairs_compare(
    pair_ids: Collection[int], reasons: Mapping[int, str], *, reason: str, checks_settings: bool = False
) -> None:
    """Bring the maps and alarms of site pairs in line with what their gateways say; see ``maps_compare``."""
    ids = sorted(pair_ids)
    devices = (
        Device.objects.select_related("site", "standby__device")
        .defer("capabilities", "note", "roles", "inherited_roles", "site__tags")
        .order_by()
    )
    rows = (
        described_pairs()
        .select_related(None)
        .select_related("settings")
        .prefetch_related(Prefetch("gateway_a", devices), Prefetch("gateway_b", devices), "links__states")
    )
    for at in range(0, len(ids), PAIRS_AT_ONCE):
        read_at = timezone.now()
        pairs = list(
            rows.prefetch_related("links__latest", "links__uplink").filter(
                pk__in=ids[at : at + PAIRS_AT_ONCE]
            )
        )
        maps.maps_compare(pairs, reasons, reason=reason)
        alarms.alarms_compare(pairs, read_at=read_at, checks_settings=checks_settings)


def troubled_pairs() -> set[int]:
    """Return the site pairs whose alarms may begin or end without an event.

    A link is down or lossy, an alarm lasts, or a gateway's configuration has just changed and may be incomplete.
    """
    failed = LinkState.objects.exclude(state="up").values_list("wan_link__pair", flat=True)
    lossy = LinkLatest.objects.filter(loss_ratio__gte=POOR_LOSS_RATIO).values_list(
        "wan_link__pair", flat=True
    )
    alarms = Alarm.objects.filter(kind__startswith="wan.", key__startswith="site_pair:", lasts=True)
    alarmed = (
        key.partition("/")[0].removeprefix("site_pair:") for key in alarms.values_list("key", flat=True)
    )
    troubled = {*failed, *lossy, *map(int, alarmed)}
    if has_backlog():  # the gateways' configurations come first
        return troubled
    changed = DesiredState.objects.filter(role="wan.gateway", changed_at__gt=timezone.now() - JUST_CHANGED)
    gateways = among(changed.values_list("device", flat=True))
    edited = SitePair.objects.filter(Q(gateway_a__in=gateways) | Q(gateway_b__in=gateways)).order_by()
    return troubled.union(edited.values_list("pk", flat=True))


def unreachable_pairs_compare() -> None:
    """Look again at site pairs without a working link whose alarm is missing, or names the wrong cause.

    Both change without an event of that pair: measurements grow old, and other branches lose the same headquarters.
    """
    failed = LinkState.objects.exclude(state__in=WORKING).values("wan_link")
    cut_off = SitePair.objects.filter(links__in=failed).exclude(
        pk__in=WanLink.objects.exclude(pk__in=failed).values("pair")
    )
    if not (rows := set(cut_off.order_by().values_list("pk", "gateway_b", "gateway_b__name"))):
        return
    lost = lost_headquarters({hub for _, hub, _ in rows})
    known = Alarm.objects.filter(kind__in=("wan.site_cut_off", "wan.headquarters_lost"), lasts=True)
    causes = dict(known.values_list("key", "causes"))
    due = [
        pk
        for pk, hub, name in rows
        if (own := causes.get(f"site_pair:{pk}")) is None or (lost_origin(name) in own) != (hub in lost)
    ]
    pairs_compare(next_turn("wan.unreachable", due, PAIRS_AT_ONCE), {}, reason="periodic reconciliation")
