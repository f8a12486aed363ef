"""Synthetic networks as rows: sites with a gateway each, links to a hub, and a night in which much goes wrong."""

from contextlib import suppress
from datetime import timedelta
from random import Random

from django.db import IntegrityError
from django.utils import timezone

from apps.wan.pairs.portal.models import LinkLatest, LinkState, SitePair, WanLink
from nfvportal.portal.alarms.models import Alarm, Incident
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.notices.models import Silence
from tests.support.alarms import alarm_make

PLACES = {
    "lyon": (45.76, 4.84), "nice": (43.70, 7.27), "paris": (48.86, 2.35), "lille": (50.63, 3.06),
    "brest": (48.39, -4.49), "metz": (49.12, 6.18), "pau": (43.30, -0.37), "nantes": (47.22, -1.55),
}  # fmt: skip
KEY = "night:"  # no app owns such alarms, so no sweep closes them


def sites_make(count: int = len(PLACES)) -> list[Site]:
    """Return sites with a gateway each that is online; beyond the towns, they are scattered."""
    places = [(name.capitalize(), *place) for name, place in PLACES.items()]
    rng = Random(1)
    for at in range(count - len(places)):
        north, east = rng.choice(list(PLACES.values()))
        places.append((f"Branch {at}", rng.gauss(north, 0.7), rng.gauss(east, 1.0)))
    sites = Site.objects.bulk_create(
        Site(name=title.lower().replace(" ", "-"), title=title, latitude=north, longitude=east)
        for title, north, east in places[:count]
    )
    Device.objects.bulk_create(
        Device(name=f"{site.name}-gw", site=site, kind="gateway", roles=["wan.gateway"], status="online")
        for site in sites
    )
    return sites


def links_make(hub: Site, sites: list[Site], kinds: tuple[str, ...] = ("fiber", "lte")) -> list[Link]:
    """Return inventory links from the gateway of each other site to that of the hub."""
    gateways = {device.site_id: device for device in Device.objects.filter(site__in=[hub, *sites])}
    links = [
        Link(
            name=f"{site.name}-{kind}", kind="wan", capacity_bps=50_000_000, provider="Nordlink",
            a=Interface(device=gateways[site.pk], name=kind, addresses=[f"10.{side}.{at // 250}.{at % 250 + 1}/31"]),
            b=Interface(device=gateways[hub.pk], name=f"{kind}{site.pk}"),
        )
        for at, site in enumerate(sites) if site != hub
        for side, kind in enumerate(kinds)
    ]  # fmt: skip
    Interface.objects.bulk_create(end for link in links for end in (link.a, link.b))
    return Link.objects.bulk_create(links)


def pairs_make(links: list[Link], down: set[str]) -> None:
    """Make WAN links of inventory links; all are up but those named, and their samples stay fresh for an hour."""
    now = timezone.now()
    pairs = {
        link.a.device: SitePair(name=link.a.device.name, gateway_a=link.a.device, gateway_b=link.b.device)
        for link in links
    }
    SitePair.objects.bulk_create(pairs.values())
    rows = WanLink.objects.bulk_create(WanLink(pair=pairs[link.a.device], link=link) for link in links)
    LinkState.objects.bulk_create(
        LinkState(
            wan_link=row, device=row.link.a.device, state="down" if row.link.name in down else "up", since=now
        )
        for row in rows
    )
    LinkLatest.objects.bulk_create(
        LinkLatest(wan_link=row, at=now + timedelta(hours=1), rtt_ms=12, rx_bps=2e6, tx_bps=1e6)
        for row in rows
    )


def night_make(sites: list[Site], troubled: int = 3) -> None:
    """Let a provider fail at some sites, a site lose all links, a gateway go offline and a cluster lose its leader.

    A user changed a site; another site had a maintenance window.
    """
    now = timezone.now()
    began = now - timedelta(minutes=40)
    incident = Incident.objects.create(opened_at=began, active_at=now)
    opened = {"began_at": began, "opened_at": began}
    history = [{"at_s": began.timestamp(), "what": "opened", "by": ""}]
    for site in sites[:troubled]:
        alarm_make(
            f"{KEY}{site.pk}/1", site_id=site.pk, subject=f"{site.name}-fiber", incident=incident, history=history,
            words=f"{site.name}-fiber is down, traffic is routed over {site.name}-lte.", causes=["provider Nordlink"],
            **opened,
        )  # fmt: skip
    alarm_make(
        f"{KEY}{sites[0].pk}", "wan.site_cut_off", site_id=sites[0].pk, subject=f"{sites[0].name}-hq", history=history,
        words=f"No link between {sites[0].name}-gw and hq-gw works.", data={"pair": "branch-hq"}, incident=incident,
        causes=["provider Nordlink"], **opened,
    )  # fmt: skip
    before = began - timedelta(hours=2)
    alarm_make(
        "cluster:9", "cluster.no_leader", subject="control", taken_by="olga", taken_at=now, began_at=before,
        opened_at=before, words="No member leads: changes of the network wait.",
        incident=Incident.objects.create(opened_at=before, active_at=before),
    )  # fmt: skip
    gateway = sites[-1].devices.get()
    Device.objects.filter(pk=gateway.pk).update(status="offline", status_since=now)
    audit_record(actor="otto", action="inventory.site_update", subject=sites[0].name, before=None, after=None)
    Silence.objects.create(
        reason="new router",
        site=sites[-1],
        starts_at=began - timedelta(hours=3),
        ends_at=began - timedelta(hours=2),
    )
    event_publish(
        type="wan.link_failed", at_s=began.timestamp(), severity="alarm", subject=f"{sites[0].name}-fiber",
        device_id=sites[0].devices.get().pk, device_name=f"{sites[0].name}-gw",
        data={"link": f"{sites[0].name}-fiber", "detection_ms": 31.25, "action_ms": 1.5},
    )  # fmt: skip


def night_forget() -> None:
    """Remove the sites, links and alarms; the audit log stays."""
    Alarm.objects.filter(key__startswith=KEY).delete()
    Alarm.objects.filter(key="cluster:9").delete()
    for _ in range(5):
        with suppress(IntegrityError):  # a worker has just added a notification of it
            Incident.objects.all().delete()
            break
    made = Site.objects.exclude(latitude=None)
    Link.objects.filter(a__device__site__in=made).delete()
    Device.objects.filter(site__in=made).delete()
    made.delete()
