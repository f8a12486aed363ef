"""Many branches: the work per branch does not grow with their number. Counted in statements and rows, never timed."""

import csv
import io
import json
import random
import threading
from contextlib import contextmanager
from datetime import timedelta
from ipaddress import ip_network

import pytest
from django.core.cache import cache
from django.db import connection
from django.utils import timezone

from apps.wan import tasks
from apps.wan.formats.gateway_spec import MAX_PAIRS, parse_gateway_spec
from apps.wan.formats.pair_spec import MAX_PAIR_NUMBER
from apps.wan.gateway.portal.reactions import JUST_CHANGED, troubled_pairs
from apps.wan.gateway.portal.specs import gateway_spec
from apps.wan.pairs.portal import branch_import, checks, pair_index
from apps.wan.pairs.portal import services as pairs
from apps.wan.pairs.portal.branch_table import branch_arguments, branch_rows
from apps.wan.pairs.portal.branches import branch_add, branches_add
from apps.wan.pairs.portal.drafts import Draft, Subnet
from apps.wan.pairs.portal.models import LinkLatest, LinkState, MapEpoch, SitePair, VirtualSubnet, WanLink
from apps.wan.pairs.portal.pair_index import entry_of, pair_entries
from apps.wan.pairs.portal.pair_lines import pair_lines
from apps.wan.pairs.portal.reports import link_states_of
from apps.wan.pairs.portal.selectors import pair_data, pair_list
from apps.wan.pairs.portal.subnets import subnets_check
from apps.wan.pairs.portal.summaries import pair_summaries
from apps.wan.standby.portal.models import Standby
from nfvportal.agent.outbox import Outbox
from nfvportal.common import wire
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.alarms.services import alarm_report
from nfvportal.portal.audit.journal import journal
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.events.bulk_reactions import STORM_KEY, storm_note
from nfvportal.portal.events.models import Event
from nfvportal.portal.fleet import tasks as fleet_tasks
from nfvportal.portal.inventory import bulk, desired_states
from nfvportal.portal.inventory.desired_states import marked_reconcile
from nfvportal.portal.inventory.enrolment import enrolment_find
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceMark, Link, Site
from nfvportal.portal.inventory.tables.csv_exchange import table_import
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from nfvportal.portal.jobs.services import job_cancel
from tests.support.demo import pairs_make
from tests.support.devices import desired_spec
from tests.support.people import session_client
from tests.support.waiting import wait_until
from tests.unit.wan.branches import HUB_COUNT, branch_table, device_make

pytestmark = pytest.mark.django_db
IMPORT, COMMANDS = "/api/v1/wan/branches/import/", "/api/v1/inventory/devices/enrolment-commands/"


@pytest.fixture
def hubs():
    for number in range(HUB_COUNT):
        device_make(f"hq{number}", f"hq{number}-gw", "wan.gateway", wan0=[f"192.0.2.{number + 1}/24"])


def bodies(numbers):
    return [body for _, body in branch_rows(branch_table(numbers))]


def add(numbers):
    return branches_add(branches=[branch_arguments(body) for body in bodies(numbers)], actor="ada")


@contextmanager
def counted():
    """Count the statements, and the rows that they return or change."""
    counts = {"statements": 0, "rows": 0}

    def count(execute, sql, params, many, context):
        result = execute(sql, params, many, context)
        counts["statements"] += 1
        counts["rows"] += max(0, context["cursor"].rowcount)
        return result

    with connection.execute_wrapper(count):
        yield counts


def cost(action):
    with counted() as counts:
        action()
    return counts


@pytest.mark.slow
def test_the_cost_of_a_branch_and_of_one_row_does_not_depend_on_the_others(hubs):
    def costs(numbers, rate):
        arguments = [branch_arguments(body) for body in bodies(numbers)]
        added = cost(lambda: branches_add(branches=arguments, actor="ada"))
        added["rows"] -= 2 * (numbers[0] - 1)  # the tunnel ports of the headquarters, read once
        text = f"name,capacity_bps\nb1-eth1,{rate}"
        return added, cost(lambda: table_import(table="links", text=text, actor=None, is_dry_run=False))

    add([1, 2])
    few = costs([3, 4], 1000)
    add(range(5, 15))
    assert costs([15, 16], 2000) == few


def test_an_import_marks_each_device_once_and_asks_for_one_computation(
    hubs, django_capture_on_commit_callbacks, monkeypatch
):
    asked = []
    monkeypatch.setattr(desired_states, "_ask", lambda ids, **_: asked.append(ids))
    with django_capture_on_commit_callbacks(execute=True):
        add(range(1, 7))
    assert asked == [sorted(Device.objects.values_list("pk", flat=True))]
    assert DeviceMark.objects.count() == 6 + HUB_COUNT


@pytest.mark.slow
@pytest.mark.long
def test_many_marks_are_computed_in_batches_with_the_same_result(hubs, monkeypatch):
    monkeypatch.setattr("apps.wan.pairs.portal.services.INTERNET_PROBE_INTERVAL_MS", 10)
    add(range(1, 21))
    monkeypatch.setattr(desired_states, "BATCH_SIZE", 15)
    assert marked_reconcile(budget_s=0) == 15, "the rest is left to the next sweep"
    marked_reconcile()
    stored = {state.device: state.spec for state in DesiredState.objects.all()}
    assert stored == {device: json.loads(json.dumps(gateway_spec(device))) for device in Device.objects.all()}
    assert not DeviceMark.objects.exists()
    add([21, 22])
    assert desired_spec("b1-gw", "wan.gateway")["pairs"][0]["probe"]["interval_ms"] == 20, (
        "22 links at its hub"
    )


@pytest.mark.slow
def test_overlaps_are_found_as_by_comparing_all_prefixes(hubs):
    (first, _), (elsewhere, _), (pair, _) = add([1, 2, 3])
    rng, links = random.Random(1), [row.link for row in pair.links.all()]

    def prefix():
        bits = rng.randrange(4, 13)
        number = rng.getrandbits(bits) << (16 - bits)
        return str(
            ip_network(
                rng.choice([(0xAC100000 + number, 16 + bits), (0xFD << 120 | number << 96, 16 + bits)])
            )
        )

    held = [prefix() for _ in range(30)]
    for owner, prefixes in ((first, held), (elsewhere, [prefix() for _ in range(30)])):
        VirtualSubnet.objects.bulk_create(
            VirtualSubnet(pair=owner, index=index, prefix=each) for index, each in enumerate(prefixes, 10)
        )
    outcomes = set()
    for wanted in (prefix() for _ in range(60)):
        is_taken = any(ip_network(wanted).overlaps(ip_network(each)) for each in held)
        outcomes.add(is_taken)
        if is_taken:
            with pytest.raises(InvalidInputError, match=r"overlaps .* of site pair b1"):
                subnets_check([Draft(pair, links, [Subnet(1, wanted)])])
        else:
            subnets_check([Draft(pair, links, [Subnet(1, wanted)])])
    assert outcomes == {True, False}


def test_a_gateway_gets_no_more_pairs_than_its_agent_accepts(hubs, monkeypatch):
    monkeypatch.setattr(checks, "MAX_PAIRS", 2)
    with pytest.raises(
        InvalidInputError, match="hq1-gw would have 3 site pairs, and a gateway serves at most 2"
    ):
        add([1, 3, 5])
    (pair, _), _ = add([1, 3])
    with pytest.raises(InvalidInputError, match="gateway_b: hq1-gw would have 3"):
        branch_add(**branch_arguments(bodies([5])[0]), actor="ada")
    monkeypatch.setattr(checks, "MAX_PAIRS", 1)
    pair.hold_max_s = 30
    assert pairs.pair_save(pair=pair, actor="ada").hold_max_s == 30, "existing pairs stay editable"


def test_pair_numbers_stay_within_the_agents_range_after_many_previews(hubs):
    def sequence_set(number):
        with connection.cursor() as cursor:
            cursor.execute("SELECT setval(pg_get_serial_sequence('wan_sitepair', 'id'), %s)", [number])

    ((first, _),) = add([1])
    sequence_set(MAX_PAIR_NUMBER + first.pk - 2 + MAX_PAIR_NUMBER)  # the next candidate is taken
    try:
        add([3, 5])
    finally:
        sequence_set(first.pk + 10)
    asked = parse_gateway_spec(desired_spec("hq1-gw", "wan.gateway"))
    assert [(pair.name, pair.error) for pair in asked] == [("b1", None), ("b3", None), ("b5", None)]


def test_summaries_equal_the_data_of_single_pairs():
    pairs_make(12)
    rng, now = random.Random(2), timezone.now()
    for row in LinkState.objects.all():
        row.state = rng.choice(["up", "up", "down", "lossy", "pausing", "hold_down", "unknown"])
        row.direction, row.since = rng.choice(["rx", "tx"]), now - timedelta(seconds=rng.random())
        row.save() if rng.random() < 0.9 else row.delete()
    LinkLatest.objects.filter(wan_link=WanLink.objects.first()).delete()
    pair, second = SitePair.objects.first(), device_make("b001", "b001-gw2", "wan.gateway")
    told = {str(second.pk): {"is_active": True, "at_s": 1}}
    Standby.objects.create(gateway=pair.gateway_a, device=second, addresses=[], told=told)
    MapEpoch.objects.create(pair=pair, number=1, mapping={"1": "b001-lte"})
    expected = [pair_data(row) for row in pair_list()]
    assert pair_summaries(SitePair.objects.all())["pairs"] == expected
    assert pair_summaries(SitePair.objects.filter(pk=pair.pk))["pairs"] == expected[:1]


def test_pairs_that_the_database_finds_up_are_listed_as_if_judged_in_full(monkeypatch):
    pairs_make(14)
    now, links = timezone.now(), list(WanLink.objects.filter(link__name__endswith="lte").order_by("pair"))
    Device.objects.update(status="online")
    LinkState.objects.update(state="up", direction="")
    LinkLatest.objects.update(at=now)
    latest = [LinkLatest.objects.filter(wan_link=link) for link in links]
    latest[0].update(at=now - timedelta(hours=1))
    latest[1].update(mean_loss_ratio=0.5)
    latest[2].delete()
    links[3].states.first().delete()
    links[4].states.update(state="pausing")
    LinkState.objects.filter(pk=links[5].states.first().pk).update(device=links[0].pair.gateway_a)
    WanLink.objects.filter(pk=links[6].pk).update(drain={"actor": "ada"})
    Device.objects.filter(pk=links[7].pair.gateway_a_id).update(status="offline")
    second = device_make("b009", "b009-gw2", "wan.gateway")
    told = {str(second.pk): {"is_active": True, "at_s": 1}}
    Standby.objects.create(gateway=links[8].pair.gateway_a, device=second, addresses=[], told=told)
    latest[9].update(rx_bps=None, tx_bps=None)
    latest[10].update(rx_bps=None, tx_bps=1e12)
    LinkLatest.objects.filter(wan_link__pair=links[11].pair).update(rx_bps=None, tx_bps=None)

    def comparable(entries):
        return [entry._replace(text=set(entry.text.split())) for entry in entries]

    everything, judged = SitePair.objects.all(), []
    lines = sorted(pair_lines(everything, now.timestamp()), key=lambda line: line.rank)
    monkeypatch.setattr(
        pair_index, "pair_lines", lambda *given: judged.extend(given[0]) or pair_lines(*given)
    )
    assert comparable(pair_entries(everything, now.timestamp())) == comparable(map(entry_of, lines))
    assert judged == [link.pair for link in links[:9]]


def test_the_list_is_paged_worst_first_and_never_shows_stale_data_as_healthy():
    pairs_make(55)
    Device.objects.update(status="online")
    Device.objects.filter(name="b054-gw").update(status="offline", last_seen_at=timezone.now())
    LinkState.objects.filter(wan_link__pair__name="b055-hq").update(state="down")
    LinkState.objects.filter(wan_link__link__name="b053-lte").update(state="down")
    LinkLatest.objects.update(at=timezone.now() + timedelta(hours=1))
    viewer = session_client("viewer")

    def listed(query=""):
        page = viewer.get(f"/wan/pairs/?{query}")
        return [(line.pair["name"], line.label, line.throughput) for line, _ in page.context["rows"]]

    assert listed()[:4] == [
        ("b055-hq", "down", "\N{EN DASH}"),
        ("b054-hq", "was up", "4.0 Mbit/s"),
        ("b053-hq", "degraded", "2.0 Mbit/s"),
        ("b001-hq", "up", "4.0 Mbit/s"),
    ]
    assert (len(listed()), len(listed("page=2"))) == (50, 5)
    assert [row[0] for row in (*listed("find=branch+degr"), *listed("state=stale"))] == ["b053-hq", "b054-hq"]
    assert "1 down, 1 stale, 1 degraded, 52 of 55 site pairs up." in viewer.get("/wan/").content.decode()


@pytest.mark.slow
def test_the_periodic_task_takes_turns_and_reaches_every_pair(hubs, monkeypatch):
    add(range(1, 7))
    MapEpoch.objects.all().delete()
    DesiredState.objects.update(changed_at=timezone.now() - JUST_CHANGED)
    monkeypatch.setattr(tasks, "PAIRS_PER_RUN", 2)
    for count in (2, 4, 6):
        tasks.reconcile()
        assert MapEpoch.objects.count() == count


@pytest.mark.slow
def test_a_pair_that_loses_packets_has_an_alarm_or_was_changed_does_not_wait_for_its_turn(hubs):
    add(range(1, 4))
    marked_reconcile()
    DesiredState.objects.update(changed_at=timezone.now() - JUST_CHANGED)
    lossy, alarmed, healthy = SitePair.objects.order_by("pk")
    for pair, loss_ratio in ((lossy, 0.05), (healthy, 0.001)):
        LinkLatest.objects.create(wan_link=pair.links.first(), at=timezone.now(), loss_ratio=loss_ratio)
    alarm_report(kind="wan.poor_quality", key=f"site_pair:{alarmed.pk}/1", subject="b2", words="Lossy.")
    assert troubled_pairs() == {lossy.pk, alarmed.pk}
    DesiredState.objects.filter(device=healthy.gateway_a).update(changed_at=timezone.now())
    assert troubled_pairs() == {lossy.pk, alarmed.pk, healthy.pk}


@pytest.mark.slow
def test_a_long_table_becomes_a_job_and_its_commands_come_afterwards(hubs):
    admin = session_client("admin")
    started = admin.post("/wan/sites/add/", {"table": branch_table(range(1, 22))})
    job = Job.objects.get()
    assert (started["Location"], SitePair.objects.count()) == (f"/jobs/{job.id}/", 0)
    run_job(str(job.id))
    Job.objects.update(state="queued")  # as if its worker had died after the commit
    run_job(str(job.id))
    job.refresh_from_db()
    assert (job.state, job.message, SitePair.objects.count()) == ("succeeded", "Added 21 branches", 21)

    page = job.result["links"][0]["url"]
    assert "23 devices are not enrolled" in admin.get(page).content.decode()
    rows = list(csv.DictReader(io.StringIO(admin.post(page).content.decode("utf-8-sig"))))
    codes = {row["device"]: row["command"].partition("/join/")[2].split()[0] for row in rows}
    assert len(codes) == 23
    assert all(enrolment_find(code).name == name for name, code in codes.items())
    assert codes["b1-gw"] not in str([list(model.objects.values()) for model in (Job, AuditEntry, Device)])
    assert admin.post(COMMANDS, {}, "application/json").json() == [], "commands in the field stay valid"
    Device.objects.filter(name="b2-gw").update(token_hash="enrolled")
    assert len(admin.post(COMMANDS, {"replace": True}, "application/json").json()) == 22
    assert enrolment_find(codes["b1-gw"]) is None


def test_a_job_with_one_bad_branch_stores_nothing(hubs):
    admin, rows = session_client("admin"), bodies([1, 3, 5])
    assert admin.post(IMPORT, [{**rows[0], "headquarters": "none"}], "application/json").status_code == 400
    rows[2]["networks"] = rows[0]["networks"]
    started = admin.post(IMPORT, rows, "application/json")
    assert started.status_code == admin.post(IMPORT, branch_table([7]), "text/csv").status_code == 202
    run_job(started.json()["id"])
    assert "branch b5: networks: 10.100.1.0/25 overlaps" in admin.get(started["Location"]).json()["error"]
    assert (Site.objects.count(), Link.objects.count()) == (HUB_COUNT, 0)


@pytest.mark.django_db(transaction=True)
def test_a_running_import_shows_its_progress_and_can_be_cancelled(hubs, monkeypatch):
    go_on, create = threading.Event(), branch_import.branches_create

    def pausing(**arguments):
        for batch in create(**arguments):
            yield batch
            go_on.wait(60)

    monkeypatch.setattr(branch_import, "branches_create", pausing)
    monkeypatch.setattr(bulk, "BATCH_SIZE", 1)
    job = branch_import.branch_import_start(bodies=bodies([1, 2]), user=None)
    worker = threading.Thread(target=lambda: (run_job(str(job.id)), connection.close()))
    worker.start()
    try:
        wait_until(lambda: Job.objects.get().message == "Adding branches: 1 of 2", "progress is visible")
        job_cancel(job=job, user=None)
    finally:
        go_on.set()
        worker.join()
    assert (Job.objects.get().state, SitePair.objects.count()) == ("cancelled", 0)


def test_the_state_of_a_full_gateway_reaches_the_portal_in_several_frames():
    link = {
        "state": "up",
        "direction": "",
        "since_s": 1.8e9,
        "multiplier": 3,
        "down_after_s": 0.3,
        "flap_count": 0,
    }
    names = [(f"branch-{number}-eth1", f"branch-{number}-wwan0") for number in range(MAX_PAIRS)]
    state = {
        "pairs": [{"links": [{"name": name, **link} for name in both]} for both in names],
        "tunnels": [{"link": name, "public_key": "A" * 43 + "="} for both in names for name in both],
        "twin": {"is_active": True},
    }
    outbox = Outbox("boot")
    for at_s in (1.0, 2.0):
        outbox.add_event("wan.gateway", "wan.gateway.state", state, at_s)
    frames = [wire.decode(wire.encode(frame), wire.FROM_AGENT) for frame in outbox.take()]
    assert len(frames) > 1
    assert all((frame["at_s"], frame["data"]["twin"]) == (2.0, state["twin"]) for frame in frames)
    links = [row["name"] for frame in frames for row in link_states_of(Event(data=frame["data"]))]
    tunnels = [row["link"] for frame in frames for row in frame["data"]["tunnels"]]
    assert sorted(links) == sorted(tunnels) == sorted(name for both in names for name in both)


@pytest.mark.slow
def test_branches_get_their_configuration_before_large_headquarters_and_in_spite_of_a_crowd(
    hubs, monkeypatch
):
    add(range(1, 9))
    marked_reconcile()
    large = DesiredState.objects.filter(device__name__startswith="hq")
    large.update(size_bytes=10**7)
    hub_ids = sorted(large.values_list("device", flat=True), reverse=True)
    for name, value in {"BATCH_FROM": 2, "BATCH_SIZE": 2}.items():
        monkeypatch.setattr(desired_states, name, value)
    cache.clear()
    storm_note()
    for pk in (*hub_ids, *Device.objects.values_list("pk", flat=True)):
        DeviceMark.objects.create(device_id=pk)
    marked = DeviceMark.objects.values_list("device_id", flat=True)

    assert [marked_reconcile(budget_s=0) for _ in range(2)] == [3, 2]
    assert set(marked.all()) & set(hub_ids) == set(hub_ids[1:]), "only the one that has waited longest"
    cache.delete(STORM_KEY)
    assert fleet_tasks.reconcile_all() == 0, "the periodic computation of all waits too"
    marked_reconcile(budget_s=600)
    assert not marked.exists()
    cache.clear()


@pytest.fixture
def backlog(hubs, monkeypatch):
    """Eight branches and their large headquarters are marked, and a run computes two."""
    add(range(1, 9))
    marked_reconcile()
    DesiredState.objects.filter(device__name__startswith="hq").update(size_bytes=10**7)
    for module, name in (
        (desired_states, "BATCH_FROM"),
        (desired_states, "BATCH_SIZE"),
        (fleet_tasks, "BATCH_FROM"),
    ):
        monkeypatch.setattr(module, name, 2)
    monkeypatch.setattr(fleet_tasks, "RECONCILE_BUDGET_S", 0)
    sent = []
    monkeypatch.setattr(fleet_tasks.app, "send_task", lambda name, **_: sent.append(name))
    DeviceMark.objects.bulk_create(DeviceMark(device_id=each.pk) for each in Device.objects.order_by("pk"))
    cache.clear()
    yield sent
    cache.clear()


def test_a_backlog_is_worked_off_without_pauses(backlog):
    runs = 0
    while runs <= len(backlog):
        fleet_tasks.reconcile()
        runs += 1
    assert runs >= 3
    assert not desired_states.has_backlog()


def test_an_edited_headquarters_does_not_wait_for_its_turn(
    backlog, admin_user, django_capture_on_commit_callbacks
):
    hub = Device.objects.filter(name__startswith="hq").latest("pk")
    marked_reconcile(budget_s=0)
    assert DeviceMark.objects.filter(device_id=hub.pk).exists()
    with django_capture_on_commit_callbacks(execute=True), journal(admin_user):
        desired_states.devices_mark([hub.pk])
    marked_reconcile(budget_s=0)
    assert not DeviceMark.objects.filter(device_id=hub.pk).exists()
