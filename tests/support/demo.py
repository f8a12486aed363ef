"""The demo inventory and WAN as the rows that tests start from."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from django.db import connection, transaction
from django.utils import timezone

from apps.wan.pairs.portal.models import FailoverEvent, LinkLatest, LinkState, SitePair, WanLink
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Interface, Link, Site
from nfvportal.portal.inventory.seeds import seed_demo

GATEWAYS = ("gw-a", "gw-b")


# The tables that seeding fills, those that others point to first.
SEEDED = (
    *(
        "inventory_site",
        "inventory_device",
        "inventory_interface",
        "inventory_link",
        "inventory_desiredstate",
        "inventory_devicemark",
        "inventory_seedrecord",
    ),
    *("mptcp_associationdomain", "mptcp_sensor"),
    *("chains_nftype", "chains_chain", "chains_chainrevision"),
    *(
        "wan_wansettings",
        "wan_sitepair",
        "wan_wanlink",
        "wan_virtualsubnet",
        "wan_mapepoch",
        "events_event",
        "audit_auditentry",
    ),
)
_seeded_rows: dict[str, str] = {}


@pytest.fixture
def pair(db: None, tmp_path: Path) -> SitePair:
    """The demo's site pair: links fiber, dsl and lte between gw-a and gw-b, virtual subnets 1 to 3.

    Seeding takes two hundred statements: the first test does it, and each puts the same rows in again.
    """
    with connection.cursor() as cursor:
        if not _seeded_rows:
            with transaction.atomic():
                seed_demo(tmp_path / "agents")
                for table in SEEDED:
                    cursor.execute(f"SELECT json_agg(t)::text FROM {table} t")
                    _seeded_rows[table] = cursor.fetchone()[0]
                transaction.set_rollback(True)  # or the first test would also get the demo's other rows
        for table, rows in _seeded_rows.items():
            cursor.execute(
                f"INSERT INTO {table} SELECT * FROM json_populate_recordset(NULL::{table}, %s)", [rows]
            )
    return SitePair.objects.get()


def pairs_make(count: int) -> None:
    """Add branches with a gateway and two WAN links each; one gateway at the headquarters has them all."""
    site = Site.objects.get_or_create(name="main", defaults={"title": "Main office"})[0]
    hub = Device.objects.get_or_create(name="hq-gw", defaults={"site": site, "kind": "gateway"})[0]
    names = [f"b{number:03}" for number in range(1, count + 1)]
    sites = Site.objects.bulk_create(Site(name=name, title=f"Branch {name[1:]}") for name in names)
    gateways = Device.objects.bulk_create(
        Device(name=f"{site.name}-gw", site=site, kind="gateway", roles=["wan.gateway"]) for site in sites
    )
    pairs = SitePair.objects.bulk_create(
        SitePair(name=f"{gateway.site.name}-hq", gateway_a=gateway, gateway_b=hub) for gateway in gateways
    )
    now = timezone.now()
    for kind, rate_bps in (("fibre", 50_000_000), ("lte", 20_000_000)):
        near = Interface.objects.bulk_create(Interface(device=gateway, name=kind) for gateway in gateways)
        far = Interface.objects.bulk_create(Interface(device=hub, name=f"{kind}-{name}") for name in names)
        links = Link.objects.bulk_create(
            Link(name=f"{name}-{kind}", kind="wan", a=a, b=b, capacity_bps=rate_bps)
            for name, a, b in zip(names, near, far, strict=True)
        )
        rows = WanLink.objects.bulk_create(
            WanLink(pair=pair, link=link) for pair, link in zip(pairs, links, strict=True)
        )
        LinkLatest.objects.bulk_create(
            LinkLatest(wan_link=row, at=now, rx_bps=1e6, tx_bps=2e6) for row in rows
        )
        LinkState.objects.bulk_create(
            LinkState(wan_link=row, device=device, state="up", since=now)
            for row, gateway in zip(rows, gateways, strict=True)
            for device in (gateway, hub)
        )


def failed_event(link: str = "fiber", device: str = "gw-a", at_s: float | None = None, **data: Any) -> Event:
    """Return a gateway's stored report that it rerouted around a link."""
    at_s = timezone.now().timestamp() if at_s is None else at_s
    report = {
        "link": link,
        "direction": "rx",
        "last_heard_at_s": at_s - 0.03,
        "detected_at_s": at_s,
        "acted_at_s": at_s + 0.002,
        "detection_ms": 30.0,
        "action_ms": 2.0,
        "moves": [{"index": 1, "from": link, "to": "dsl"}],
        **data,
    }
    return _event("wan.link_failed", link, device, at_s, report)


def restored_event(link: str = "fiber", device: str = "gw-a", at_s: float | None = None) -> Event:
    """Return a gateway's stored report that it trusts a link again."""
    at_s = timezone.now().timestamp() if at_s is None else at_s
    return _event("wan.link_restored", link, device, at_s, {"link": link, "up_at_s": at_s})


def failover_make(link: str = "fiber", at: datetime | None = None, **fields: Any) -> FailoverEvent:
    """Return a stored failover."""
    at = at or timezone.now()
    times = {"last_heard_at": at, "detected_at": at, "acted_at": at}
    row = WanLink.objects.get(link__name=link)
    numbers = {"direction": "rx", "detection_ms": 30.0, "action_ms": 2.0}
    return FailoverEvent.objects.create(wan_link=row, **{**times, **numbers, **fields})


def _event(type_: str, link: str, device: str, at_s: float, data: dict[str, Any]) -> Event:
    return Event.objects.create(
        type=type_,
        at=datetime.fromtimestamp(at_s, UTC),
        severity="alarm",
        subject=link,
        device_id=Device.objects.filter(name=device).values_list("pk", flat=True).first(),
        device_name=device,
        data=data,
        dispatched_at=timezone.now(),
    )
