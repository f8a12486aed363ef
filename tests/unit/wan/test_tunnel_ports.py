"""Each headquarters has its own tunnel ports, and no gateway has one twice."""

import threading

import pytest
from django.db import connection, transaction

from apps.wan.pairs.portal.branch_table import branch_arguments, branch_rows
from apps.wan.pairs.portal.branches import branches_add
from apps.wan.pairs.portal.headquarters import headquarters_add
from apps.wan.pairs.portal.models import SitePair
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.config.services import config_apply
from nfvportal.portal.inventory import tunnel_ports
from nfvportal.portal.inventory.models import Device, Interface, Link
from nfvportal.portal.inventory.services import entity_save, fields_save
from tests.support.devices import desired_spec
from tests.support.waiting import wait_until
from tests.unit.wan.branches import HUB_COUNT, branch_table, device_make

pytestmark = pytest.mark.django_db


@pytest.fixture(autouse=True)
def two_branches():
    """``b1`` at ``hq1``, and ``b2`` at ``hq0``."""
    for number in range(HUB_COUNT):
        device_make(f"hq{number}", f"hq{number}-gw", "wan.gateway", wan0=[f"192.0.2.{number + 1}/24"])
    add(1, 2)


def add(*numbers):
    bodies = [body for _, body in branch_rows(branch_table(numbers))]
    branches_add(branches=[branch_arguments(body) for body in bodies], actor="ada")


def ports(prefix):
    return sorted(Link.objects.filter(name__startswith=prefix).values_list("tunnel_port", flat=True))


def end(name):
    device, _, port = name.partition(":")
    return Interface.objects.get(device__name=device, name=port)


def apply(*links):
    config_apply({"version": 1, "links": list(links)}, actor="ada")


def link(name, a, b, port="auto"):
    return {"name": name, "kind": "wan", "a": a, "b": b, "capacity_bps": "1M", "tunnel_port": port}


def test_a_full_headquarters_takes_no_ports_from_another(monkeypatch):
    assert ports("b1") == ports("b2") == [40_000, 40_001]
    monkeypatch.setattr(tunnel_ports, "TUNNEL_PORTS", range(40_000, 40_004))
    add(3)
    with pytest.raises(
        InvalidInputError, match="no tunnel port is free: all 4 are in use at b5-gw or hq1-gw"
    ):
        add(5)
    add(4)
    assert ports("b3") == ports("b4") == [40_002, 40_003]


def test_a_backup_headquarters_gets_ports_that_are_free_at_both_ends():
    device_make("hq2", "hq2-gw", "wan.gateway", wan0=["192.0.2.9/24"])
    first = SitePair.objects.get(name="b1")
    headquarters_add(first=first, endpoint=end("hq2-gw:wan0"), remote_prefixes=["10.30.0.0/24"], actor="ada")
    links = [each for pair in desired_spec("b1-gw", "wan.gateway")["pairs"] for each in pair["links"]]
    assert sorted(each["interface"] for each in links) == [f"wg4000{number}a" for number in range(4)]


def test_gateways_of_one_site_share_a_port_only_when_no_other_is_left(monkeypatch):
    monkeypatch.setattr(tunnel_ports, "TUNNEL_PORTS", range(40_000, 40_003))
    device_make("hq1", "second", "wan.gateway", wan0=[])
    device_make("x", "x-gw", "wan.gateway", wan0=[])
    apply(link("x1", "x-gw:wan0", "second:wan0"), link("x2", "x-gw:wan0", "second:wan0"))
    assert (ports("x1"), ports("x2")) == ([40_002], [40_000])


def test_a_moved_link_keeps_its_automatic_port_if_that_is_free():
    device_make("x", "x-gw", "wan.gateway", wan0=[])
    device_make("y", "y-gw", "wan.gateway", wan0=[])
    apply(link("x1", "x-gw:wan0", "y-gw:wan0"), link("x2", "x-gw:wan0", "y-gw:wan0", 40_009))
    apply(link("x1", "x-gw:wan0", "hq0-gw:wan0"), link("x2", "x-gw:wan0", "hq0-gw:wan0"))
    assert (ports("x1"), ports("x2")) == ([40_002], [40_009])


def test_no_way_in_gives_a_gateway_a_port_twice(admin_client):
    device_make("x", "x-gw", "wan.gateway", wan0=[])
    with pytest.raises(
        InvalidInputError, match="tunnel_port: hq0-gw already has port 40000 for the link b2-eth1"
    ):
        apply(link("x1", "x-gw:wan0", "hq0-gw:wan0", 40_000))
    with pytest.raises(
        InvalidInputError, match="x2: tunnel_port: x-gw already has port 40007 for the link x1"
    ):
        apply(link("x1", "x-gw:wan0", "hq0-gw:wan0", 40_007), link("x2", "hq1-gw:wan0", "x-gw:wan0", 40_007))
    with pytest.raises(InvalidInputError, match="tunnel_port: hq0-gw already has port 40000"):
        fields_save(entity=Link.objects.get(name="b1-eth1"), fields={"b": end("hq0-gw:wan0")}, actor="ada")
    moved = {"device": Device.objects.get(name="b2-gw"), "name": "eth9"}
    with pytest.raises(InvalidInputError, match="device: b2-gw already has port 40000"):
        fields_save(entity=end("b1-gw:eth1"), fields=moved, actor="ada")
    form = link("x1", end("x-gw:wan0").pk, end("hq0-gw:wan0").pk, 40_000)
    page = admin_client.post("/admin/inventory/link/add/", form)
    assert "hq0-gw already has port 40000" in page.content.decode()


@pytest.mark.django_db(transaction=True)
def test_two_users_cannot_take_one_port_at_the_same_time():
    errors = []

    def save(name):
        ends = {"a": end("b1-gw:eth1"), "b": end("hq1-gw:wan0")}
        entity_save(
            entity=Link(name=name, kind="wan", capacity_bps=1, tunnel_port=40_009, **ends), actor="ada"
        )

    def second():
        try:
            save("second")
        except InvalidInputError as error:
            errors.append(error.field)
        finally:
            connection.close()

    def is_waiting():
        with connection.cursor() as cursor:
            cursor.execute("SELECT 1 FROM pg_locks WHERE pg_backend_pid() = ANY(pg_blocking_pids(pid))")
            return cursor.fetchone()

    thread = threading.Thread(target=second)
    with transaction.atomic():
        save("first")
        thread.start()
        wait_until(is_waiting, "the second user waits")
    thread.join()
    assert errors == ["tunnel_port"]
