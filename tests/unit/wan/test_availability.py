"""From the reports of both gateways to the availability of sites and links."""

from datetime import timedelta

import pytest
from django.contrib.auth.models import User
from django.db import connection
from django.utils import timezone

from apps.wan.history.portal.models import PeerLoss
from apps.wan.history.portal.report import month_report
from apps.wan.pairs.portal.models import LinkLatest, SitePair, WanLink
from apps.wan.pairs.portal.peer_losses import losses_settle
from apps.wan.tasks import record_reachability
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.accounts.models import SiteLimit
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import Device, Site
from nfvportal.portal.notices.models import Silence
from tests.support.demo import failover_make, pairs_make
from tests.support.people import session_client
from tests.support.web import user_make

pytestmark = pytest.mark.django_db
HOURS = 4


@pytest.fixture
def start(pair):
    """The start of some past hours in which all links were measured."""
    pairs_make(2)
    start = timezone.now().replace(minute=0, second=0, microsecond=0) - timedelta(hours=HOURS + 1)
    with connection.cursor() as cursor:
        cursor.execute(
            """INSERT INTO wan_linkhour SELECT id, %s + n * interval '1 hour', 1, 1, 0, 1, 1, 1, 60, 60, 1
               FROM wan_wanlink, generate_series(0, %s) n""",
            [start, HOURS - 1],
        )
    return start


def silent(start, device, began_s, ended_s=None, pair="branch-hq"):
    """Report a time without probes; each event is handled twice."""
    for kind, at_s in (("wan.all_silent", began_s), ("wan.hearing_again", ended_s)):
        if at_s is not None:
            emit(start, device, kind, at_s, pair)


def emit(start, device, kind, at_s, pair="branch-hq"):
    at = start + timedelta(seconds=at_s)
    data = {"pair": pair, "since_s": at.timestamp()}
    event = Event.objects.create(type=kind, at=at, device_id=Device.objects.get(name=device).pk, data=data)
    record_reachability(event.pk)
    record_reachability(event.pk)


def report(start, site="branch", link="fiber"):
    sites, links = month_report(User.objects.create(is_superuser=True), start, start + timedelta(hours=HOURS))
    return next(row for row in sites if row["site"] == site), next(
        row for row in links if row["link"] == link
    )


@pytest.mark.parametrize(
    ("devices", "cause", "link_down_s"),
    [(("gw-b", "gw-a"), "providers", 180), (("gw-a",), "headquarters", 0), (("gw-b",), "gateway", 0)],
)
def test_an_outage_counts_against_the_links_only_if_both_gateways_were_running(
    start, devices, cause, link_down_s
):
    for device in devices:
        silent(start, device, 600, 780)
    site, link = report(start)
    assert (site["down_s"], site["availability"]) == (180, pytest.approx(1 - 180 / (HOURS * 3600)))
    assert [each["cause"] for each in site["failures"]] == [cause]
    assert link["down_s"] == link_down_s


def test_an_outage_that_lasts_counts_before_the_branch_can_report(start):
    silent(start, "gw-b", HOURS * 3600 - 300)
    site, link = report(start)
    assert (site["down_s"], site["failures"][0]["cause"], link["down_s"]) == (300, "unknown", 300)


def test_the_restart_of_an_agent_is_no_outage(start):
    silent(start, "gw-b", 600, 608)
    assert report(start)[0]["availability"] == 1


@pytest.mark.parametrize("device", ["gw-a", "gw-b"])
@pytest.mark.parametrize(
    ("events", "down_s"),
    [
        pytest.param({609: "peer_forwarding"}, 0, id="stopped agent"),
        pytest.param({609: "peer_forwarding", 800: "peer_not_forwarding"}, 100, id="then a power cut"),
        pytest.param(
            {609: "peer_forwarding", 700: "all_silent", 719: "peer_forwarding"}, 0, id="own restart"
        ),
        pytest.param({609: "peer_forwarding", 700: "all_silent"}, 200, id="power cut during own restart"),
        pytest.param({700: "all_silent", 719: "peer_forwarding"}, 300, id="replies after a power cut"),
    ],
)
def test_a_peer_that_keeps_forwarding_without_its_agent_is_not_down(start, device, events, down_s):
    silent(start, device, 600)
    for at_s, kind in events.items():
        emit(start, device, f"wan.{kind}", at_s)
    silent(start, device, None, 900)
    site, link = report(start)
    assert (site["down_s"], link["down_s"]) == (down_s, 0)


def test_a_headquarters_that_loses_all_its_branches_is_not_blamed_on_their_providers(start):
    Device.objects.update(status="online")
    for name in ("b001", "b002"):
        silent(start, "hq-gw", 600, 900, f"{name}-hq")
        silent(start, f"{name}-gw", 600, 900, f"{name}-hq")
    site, link = report(start, "b001", "b001-lte")
    assert (site["down_s"], site["failures"][0]["cause"], link["down_s"]) == (300, "headquarters", 0)


def test_a_failed_headquarters_has_one_finding_for_all_its_branches(start):
    silent(start, "b001-gw", 600, 900, "b001-hq")
    silent(start, "b002-gw", 602, 900, "b002-hq")
    site = Device.objects.get(name="hq-gw").site
    answer = session_client("viewer").get(f"/api/v1/inventory/sites/{site.pk}/timeline/").json()
    assert [each["message"] for each in answer["findings"]] == [
        f"2 branches could not reach {site} for 5 min."
    ]


def test_a_site_is_up_while_one_headquarters_reaches_it(start):
    SitePair.objects.filter(name="b001-hq").update(
        gateway_a=Device.objects.get(name="gw-a"), headquarters_rank=2
    )
    silent(start, "gw-a", 600, 900)
    silent(start, "gw-a", 840, 1200, "b001-hq")
    assert report(start)[0]["down_s"] == 60


def test_maintenance_is_shown_separately(start):
    Silence.objects.create(reason="new router", starts_at=start, ends_at=start + timedelta(seconds=700))
    for device in ("gw-a", "gw-b"):
        silent(start, device, 600, 780)
    assert [(row["down_s"], row["maintenance_s"]) for row in report(start)] == [(80, 100)] * 2


def test_a_link_that_failed_before_its_gateway_went_off_is_blamed_only_until_then(start):
    failover_make(at=start + timedelta(seconds=500), restored_at=start + timedelta(seconds=900))
    silent(start, "gw-b", 600, 900)
    assert report(start)[1]["down_s"] == 100


def test_a_loss_whose_end_was_never_reported_ends_with_the_next_measurement(start):
    silent(start, "gw-b", 600)
    LinkLatest.objects.create(
        wan_link=WanLink.objects.get(link__name="dsl"), at=start + timedelta(seconds=900), rtt_ms=9
    )
    losses_settle()
    assert PeerLoss.objects.get().ended_at == start + timedelta(seconds=900)


@pytest.mark.parametrize(
    ("online_s", "provider_up_s", "cause"),
    [(0, 0, "headquarters"), (779, 779, "providers"), (0, 779, "providers"), (779, 0, "providers")],
)
def test_a_provider_that_returns_just_before_its_tunnel_keeps_the_blame(
    start, online_s, provider_up_s, cause
):
    for device in ("gw-a", "gw-b"):
        silent(start, device, 600)
    now = start + timedelta(seconds=779)
    Device.objects.filter(name="gw-a").update(
        status="online", status_since=start + timedelta(seconds=online_s), last_seen_at=now
    )
    provider = {"state": "up", "since_s": start.timestamp() + provider_up_s, "at_s": now.timestamp()}
    end = WanLink.objects.get(link__name="dsl").link.a
    Uplink.objects.create(gateway=end.device, interface=end, number=10_000, capacity_bps=1, report=provider)
    losses_settle()
    for device in ("gw-a", "gw-b"):
        silent(start, device, None, 780)
    assert [each["cause"] for each in report(start)[0]["failures"]] == [cause]


def test_sites_are_exported(pair):
    text = session_client("viewer").get("/api/v1/wan/report/export/?table=sites&format=csv").content.decode()
    assert text.splitlines()[0] == "site,availability,known_s,down_s,maintenance_s,longest_s,failure_count"


def test_the_page_sorts_and_filters_links_and_shows_one(start):
    for device in ("gw-a", "gw-b"):
        silent(start, device, 600, 780)
    client, url = session_client("viewer"), f"/wan/report/?month={start:%Y-%m}"

    def listed(query):
        return [row["link"] for row in client.get(f"{url}&{query}").context["listing"].page]

    assert listed("sort=-link") == sorted(listed(""), reverse=True)
    assert "fiber" in listed("find=fib&sort=rtt_ms_avg")
    assert "dsl" not in listed("find=fib")
    page = client.get(f"{url}&link=fiber").text
    assert f"fiber in {start:%Y-%m}" in page
    assert "3 min 00 s" in page
    assert client.get("/wan/report/?month=x&link=x").status_code == 200


def test_the_page_shows_a_restricted_user_only_their_sites(start, client):
    user = user_make("ann", "viewer")
    SiteLimit.objects.create(user=user, site=Site.objects.create(name="ulm"))
    client.force_login(user)
    response = client.get("/wan/report/?link=fiber")
    assert (response.context["site_count"], list(response.context["listing"].page)) == (0, [])
    assert "chosen" not in response.context


def test_a_branch_that_was_never_measured_shows_no_zeros(pair, admin_client):
    sites = str(admin_client.get("/wan/report/").context["sites"].__html__())
    assert pair.gateway_a.site.name in sites
    assert ">0<" not in sites
    assert ">0 s<" not in sites.replace("\xa0", " ")
