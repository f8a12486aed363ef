"""Many objects are written in a constant number of statements, with the result of writing them one by one."""

import os
import signal
from collections import Counter

import pytest
from django.db import connection, connections, transaction
from django.test.utils import CaptureQueriesContext

from apps.wan.lan.portal.models import LanNetwork
from apps.wan.pairs.portal import branch_import
from apps.wan.pairs.portal.branch_table import branch_arguments, branch_rows
from apps.wan.pairs.portal.branches import branches_add
from apps.wan.pairs.portal.models import MapEpoch, SitePair, VirtualSubnet
from apps.wan.uplinks.portal.models import Uplink
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.changes.edits import edits_apply
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.section import Edit, SystemActor
from nfvportal.portal.config.services import config_apply, config_export
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory import bulk
from nfvportal.portal.inventory.models import DeviceMark, Link, Site
from nfvportal.portal.inventory.tables.csv_exchange import table_import
from nfvportal.portal.jobs.models import Job
from nfvportal.portal.jobs.runner import run_job
from tests.unit.wan.branches import HUB_COUNT, branch_table, device_make, lan_document

pytestmark = [pytest.mark.django_db, pytest.mark.slow]


@pytest.fixture(autouse=True)
def hubs():
    for number in range(HUB_COUNT):
        device_make(f"hq{number}", f"hq{number}-gw", "wan.gateway", wan0=[f"192.0.2.{number + 1}/24"])


def bodies(count):
    return [body for _, body in branch_rows(branch_table(range(1, count + 1)))]


def imported(count):
    branches = [branch_arguments(body) for body in bodies(count)]
    return lambda: branches_add(branches=branches, actor="ada")


def applied(count):
    return lambda: config_apply(lan_document(range(1, count + 1)), actor="ada")


def changed(count):
    """Renumber a network of each branch, and change its rules, its site pair and its site."""
    document = lan_document(range(1, count + 1))
    config_apply(document, actor="ada")
    for network in document["wan.networks"][::5]:
        network["address"] = network["address"].replace("10.100.", "10.99.")
    for site, pair, policy in zip(
        *map(document.get, ("sites", "wan.site_pairs", "wan.zone_policies")), strict=True
    ):
        site["title"], pair["hold_max_s"] = "Shop", 30
        policy["rules"].reverse()
    return lambda: config_apply(document, actor="ada")


def edited(count):
    """Change each site and site pair, as the page for many sites does."""
    imported(count)()
    edits = [
        Edit(section, str(pk), values)
        for section, rows, values in (
            ("sites", Site.objects.filter(name__startswith="b"), {"title": "Shop"}),
            ("wan.site_pairs", SitePair.objects, {"hold_max_s": 30}),
        )
        for pk in rows.values_list("pk", flat=True)
    ]
    return lambda: edits_apply(edits, SystemActor("ada"))


def from_csv(count):
    """Change each site, and add a device to it."""
    imported(count)()
    tables = {
        "sites": ["name,title", *(f"b{number},Shop" for number in range(1, count + 1))],
        "devices": ["name,site,kind", *(f"till{number},b{number},host" for number in range(1, count + 1))],
    }
    return lambda: [
        table_import(table=table, text="\n".join(lines), actor="ada", is_dry_run=False)
        for table, lines in tables.items()
    ]


def pruned(count):
    """Delete four of each branch's networks."""
    document = lan_document(range(1, count + 1))
    config_apply(document, actor="ada")
    kept = {"version": 1, "wan.networks": document["wan.networks"][::5]}
    return lambda: config_apply(kept, actor="ada", prune=True, force=True)


def deleted(count):
    """The same by edits, as a revert makes them."""
    applied(count)()
    pks = LanNetwork.objects.exclude(name="net0").values_list("pk", flat=True)
    edits = [Edit("wan.networks", str(pk), None, is_undo=True) for pk in pks]
    return lambda: edits_apply(edits, SystemActor("ada"))


def tried(write, count, look=lambda: None):
    """Return the statements of a write, and what it has left; then roll it back."""
    with transaction.atomic():
        action = write(count)
        with CaptureQueriesContext(connection) as queries:
            action()
        found = look()
        transaction.set_rollback(True)
    return Counter(query["sql"].split()[0] for query in queries), found


def everything():
    return {
        "configuration": config_export(),
        "audit": sorted(
            map(str, AuditEntry.objects.values_list("actor", "action", "subject", "before", "after"))
        ),
        "changes": sorted(
            map(str, ChangeRecord.objects.values_list("section", "key", "action", "before", "after"))
        ),
        "events": sorted(map(str, Event.objects.values_list("type", "subject", "data"))),
        "subnets": list(
            VirtualSubnet.objects.values_list("pair__name", "index", "prefix", "is_default", "origin")
        ),
        "maps": sorted(map(str, MapEpoch.objects.values_list("pair__name", "number", "mapping"))),
        "uplinks": set(
            Uplink.objects.values_list("gateway__name", "interface__name", "number", "tunnels__link__name")
        ),
        "marked": DeviceMark.objects.values("device_id").distinct().count(),
    }


@pytest.mark.parametrize("write", [imported, applied, changed, edited, from_csv, pruned, deleted])
def test_more_branches_take_no_more_statements(write, monkeypatch):
    monkeypatch.setattr(bulk, "ANALYZE_FROM_ROWS", 10_000)
    few, many = (tried(write, count)[0] for count in (6, 12))
    assert many - few == Counter()


@pytest.mark.parametrize("write", [imported, applied, changed, edited, from_csv])
def test_a_batch_leaves_what_single_writes_leave(write, monkeypatch):
    _, together = tried(write, 4, everything)
    monkeypatch.setattr(bulk, "BATCH_SIZE", 1)
    assert tried(write, 4, everything)[1] == together


def test_conflicts_within_a_batch_are_named_as_those_with_stored_objects(monkeypatch):
    document = lan_document(range(1, 8))
    networks, pairs = document["wan.networks"], document["wan.site_pairs"]
    networks[10]["address"] = "10.100.1.5/28"  # b3, within a network of b1 at the same headquarters
    networks[5]["address"] = "10.100.1.5/28"  # b2 has another headquarters
    networks[16]["address"] = networks[15]["address"]
    networks[21]["ipv6_subnet"] = networks[20]["ipv6_subnet"] = 0
    pairs.append(pairs[5] | {"name": "again"})
    document["sites"].append({"name": "far", "latitude": 91})

    def problems():
        with pytest.raises(ConfigError) as raised:
            config_apply(document, actor="ada")
        return [str(each) for each in raised.value.problems]

    together = problems()
    assert [each.partition(": ")[0] for each in together] == [
        "sites far",
        "wan.networks b4-gw:net1",
        "wan.networks b5-gw:net1",
        "wan.site_pairs b3",
        "wan.site_pairs again",
    ]
    monkeypatch.setattr(bulk, "BATCH_SIZE", 1)
    assert problems() == together


def test_two_edits_of_one_object_both_apply():
    site = Site.objects.get(name="hq0")
    edits = [Edit("sites", site.pk, {"title": "Main"}), Edit("sites", site.pk, {"tags": ["north"]})]
    (record,) = edits_apply(edits, SystemActor("ada")).records
    assert record.after == {"title": "Main", "tags": ["north"]}


def worker_kill():
    os.kill(os.getpid(), signal.SIGKILL)


def database_process_kill():
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_terminate_backend(pg_backend_pid())")


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("kill", [worker_kill, database_process_kill])
def test_an_import_that_is_killed_between_two_batches_leaves_nothing(kill, monkeypatch):
    def counts():
        return [model.objects.count() for model in (Site, Link, SitePair, ChangeRecord, DeviceMark)]

    def killed(**arguments):
        batches = create(**arguments)
        yield from (next(batches), next(batches))
        kill()

    monkeypatch.setattr(bulk, "BATCH_SIZE", 2)
    job, create = (
        branch_import.branch_import_start(bodies=bodies(6), user=None),
        branch_import.branches_create,
    )
    before = counts()
    connections.close_all()
    if not (pid := os.fork()):
        try:
            branch_import.branches_create = killed
            run_job(str(job.id))
        finally:
            os._exit(0)
    os.waitpid(pid, 0)
    assert (Job.objects.get().attempt, counts()) == (1, before)
    assert not AuditEntry.objects.filter(action="wan.pair_create").exists()
    Job.objects.update(state="queued")
    run_job(str(job.id))
    assert (Job.objects.get().state, SitePair.objects.count()) == ("succeeded", 6)
