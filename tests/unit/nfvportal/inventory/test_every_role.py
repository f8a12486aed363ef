"""Whatever people do in whatever order, the marks that services leave reach every device that is concerned.

The periodic comparison computes every device once a minute. It must never find anything: what it finds, somebody
changed without marking the device, and an operator waited a minute for it.
"""

import contextlib
import uuid
from collections.abc import Callable
from random import Random
from typing import Any

import pytest
from django.contrib.auth.models import User

from apps.chains.models import Chain, Deployment
from apps.chains.seeds import catalogue_seed
from apps.chains.services import deployments
from apps.chains.services.deployments import ChainBusyError
from apps.mptcp.models import Connection, Verdict
from apps.mptcp.services.collectors import collector_set
from apps.mptcp.services.sensors import sensor_set, sensor_stop
from apps.mptcp.services.verdicts import VerdictRefusedError, verdict_create, verdict_undo
from apps.wan.pairs.portal.drafts import Subnet
from apps.wan.pairs.portal.maps import map_set
from apps.wan.pairs.portal.models import SitePair
from apps.wan.pairs.portal.services import pair_save, pairs_delete
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_reconcile, devices_reconcile, marked_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Link, Site
from nfvportal.portal.inventory.services import entity_delete, entity_save
from tests.support.chains import fabric_make, plan_of, runnable
from tests.support.examples import examples
from tests.support.mptcp_rows import connections_make, gateway_make
from tests.support.mptcp_scene import whole
from tests.unit.wan.branches import PROVIDERS, branches_enter, headquarters_make

ROLES = sorted(SPECS)
STEPS = 40


class Operators:
    """People who do what comes to their minds; what the portal refuses, they leave."""

    def __init__(self, rng: Random) -> None:
        self.rng = rng
        self.user = User.objects.create(username=f"operator-{uuid.uuid4().hex[:8]}")
        catalogue_seed()
        fabric_make()
        self.gateway = headquarters_make()
        branches_enter([1, 2, 3], self.gateway)
        gateway_make("probe-gw", "b1", ["mptcp.sensor", "mptcp.enforcer", "mptcp.collector"])
        connections_make(whole(2))
        for name in ("web", "mail"):
            runnable(name, ("monitor",))
        devices_reconcile()  # the rows above were written by hand
        self.acts: tuple[Callable[[], Any], ...] = (
            self.device_edit, self.device_edit, self.device_replace, self.interface_edit, self.link_edit,
            self.site_edit, self.pair_save, self.pair_save, self.pair_delete, self.map_set, self.deploy, self.deploy,
            self.carry_on, self.carry_on, self.remove, self.sensor, self.collector, self.block, self.unblock,
        )  # fmt: skip

    def act(self) -> str:
        """Do something; return what."""
        act = self.rng.choice(self.acts)
        with contextlib.suppress(InvalidInputError, ChainBusyError, VerdictRefusedError):
            act()
        return act.__name__

    def one(self, rows: Any) -> Any:
        """Return some row."""
        return self.rng.choice(list(rows.order_by("pk")))

    def device_edit(self) -> None:
        device = self.one(Device.objects)
        change = self.rng.choice(("name", "site", "drop", "add"))
        if change == "name":
            device.name = f"d{self.rng.randrange(10**6)}"
        elif change == "site":
            device.site = self.one(Site.objects)
        elif change == "drop":
            device.roles = device.roles[1:]
        else:
            device.roles = sorted({*device.roles, self.rng.choice(ROLES)})
        entity_save(entity=device, actor=None)

    def device_replace(self) -> None:
        """Take a host out and enter another in its place."""
        old = self.one(Device.objects.filter(kind="host"))
        addresses = [(row.name, row.addresses) for row in old.interfaces.all()]
        entity_delete(entity=old, actor=None)
        new = entity_save(
            entity=Device(name=old.name, site=old.site, kind="host", roles=old.roles), actor=None
        )
        for name, held in addresses:
            entity_save(entity=Interface(device=new, name=name, addresses=held), actor=None)

    def interface_edit(self) -> None:
        interface = self.one(Interface.objects)
        if interface.addresses and self.rng.random() < 0.7:
            address, _, size = interface.addresses[0].partition("/")
            number = self.rng.randrange(20, 120)
            interface.addresses = [
                f"{address.rpartition('.')[0]}.{number}/{size}",
                *interface.addresses[1:],
            ]
        else:
            interface.mac = f"02:00:00:00:01:{self.rng.randrange(256):02x}"
        entity_save(entity=interface, actor=None)

    def link_edit(self) -> None:
        link = self.one(Link.objects)
        if self.rng.random() < 0.5:
            link.name = f"l{self.rng.randrange(10**6)}"
        else:
            link.capacity_bps = self.rng.randrange(1, 100) * 1_000_000
        entity_save(entity=link, actor=None)

    def site_edit(self) -> None:
        site = self.one(Site.objects)
        site.name = f"s{self.rng.randrange(10**6)}"
        entity_save(entity=site, actor=None)

    def pair_save(self) -> None:
        number = self.rng.choice((1, 2, 3))
        links = list(Link.objects.filter(b__device=self.gateway, a__addresses=[f"172.31.1.{number}/16"]))
        if not links:
            return
        near = links[0].a.device
        links = list(Link.objects.filter(a__device=near, b__device=self.gateway).order_by("pk"))
        pair = SitePair.objects.filter(gateway_a=near).first() or SitePair(
            name=f"p{number}", gateway_a=near, gateway_b=self.gateway
        )
        pair.probe_interval_ms = self.rng.choice((10, 20, 50))
        subnets = [Subnet(1, f"10.100.{number}.0/25"), Subnet(2, f"10.100.{number}.128/25")]
        count = self.rng.randrange(1, 1 + len(PROVIDERS))
        pair_save(pair=pair, links=links[:count], subnets=subnets[:count], actor=None)

    def pair_delete(self) -> None:
        if SitePair.objects.exists():
            pairs_delete(pairs=[self.one(SitePair.objects)], actor=None)

    def map_set(self) -> None:
        if SitePair.objects.exists():
            pair = self.one(SitePair.objects)
            map_set(pair=pair, homes={1: self.one(pair.links).link.name}, actor=self.user)

    def deploy(self) -> None:
        chain = self.one(Chain.objects)
        deployments.deployment_begin(plan_id=plan_of(chain).pk, job_id=uuid.uuid4(), actor=None)

    def carry_on(self) -> None:
        """Take a deployment a step further, or give it up."""
        if rows := list(Deployment.objects.filter(status="applying").select_related("chain", "plan")):
            row = self.rng.choice(rows)
            if self.rng.random() < 0.2:
                deployments.deployment_fail(row, "no room")
            elif row.is_active:
                deployments.deployment_finish(row, {})
            else:
                deployments.deployment_activate(row)

    def remove(self) -> None:
        row = deployments.removal_begin(chain=self.one(Chain.objects), actor=None)
        if row is not None and self.rng.random() < 0.5:
            deployments.removal_finish(row)

    def sensor(self) -> None:
        device = self.one(Device.objects.filter(interfaces__isnull=False).distinct())
        if self.rng.random() < 0.3:
            sensor_stop(device=device)
        else:
            interface = device.interfaces.first().name
            sensor_set(device=device, interface=interface, sampling_ratio=self.rng.choice((0.1, 1)))

    def collector(self) -> None:
        address = f"192.0.2.{self.rng.randrange(1, 250)}"
        collector_set(device=self.one(Device.objects), user=self.user, exporters=[address])

    def block(self) -> None:
        connection = self.one(Connection.objects)
        verdict_create(
            connection=connection, reason="a test", expires_in_s=600, is_forced=True, user=self.user
        )

    def unblock(self) -> None:
        if Verdict.objects.exists():
            verdict_undo(row=self.one(Verdict.objects), actor="", reason="over")


@pytest.mark.slow
@pytest.mark.django_db
@pytest.mark.parametrize("seed", range(examples(9)))
@pytest.mark.long(unless=["0"])
def test_the_periodic_comparison_never_finds_anything(seed: int) -> None:
    rng = Random(seed)
    operators = Operators(rng)
    done: list[str] = []
    for _ in range(STEPS):
        done.append(operators.act())
        if rng.random() < 0.25:
            marked_reconcile()
            forgotten = [device.name for device in Device.objects.all() if device_reconcile(device.pk)]
            assert not forgotten, (seed, done[-6:], forgotten)
    held = set(DesiredState.objects.filter(revision__gt=0).values_list("role", flat=True))
    assert len(held) >= 5, held
