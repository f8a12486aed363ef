"""A cluster of ``tests/bed/members.py`` that the portal monitors. The portal's services run in the test's process."""

import os
import time
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest
from django.utils import timezone

from apps.cluster.engine.values import PathState
from apps.cluster.models import Cluster
from apps.cluster.selectors import cluster_line, cluster_list
from apps.cluster.services.readings import cluster_look, clusters_read, reports_take
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device, Interface, Site
from tests.bed.members import PEER_URL, ROLE, Members, address_of
from tests.bed.network import isolation_problem, private_namespaces
from tests.support.waiting import PATIENCE_S, wait_until

POLL_EVERY_S = 1.0
# On a busy machine, one step can take longer than the six seconds for which the portal trusts a report.
FRESH_FOR = timedelta(seconds=PATIENCE_S)
USERS_OF_FRESH_FOR = ("mapping", "services.leaders", "services.readings", "specs.repair_state")


class Monitored(Members):
    """``step`` stands in for the workers, and ``seen`` has its results."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.seen, self._muted = [], set()
        self._devices, self._taken = {}, {}
        self._cluster_id, self._polled_s = 0, 0.0

    def endpoints(self):
        return [self.url("m1")]

    def register(self, **fields):
        """Add the cluster to the portal, and wait until it is up with all paths."""

        def is_healthy(line):
            reported_count = sum(len(report.paths) for report in line.cluster.reports.all())
            are_paths_up = {*line.paths.values()} == {PathState.UP}
            return line.state == "up" and are_paths_up and reported_count == len(line.paths)

        self.until_writable()
        self._cluster_id = Cluster.objects.create(name="bed", endpoints=self.endpoints(), **fields).pk
        return self.until(is_healthy, "the cluster is healthy")

    @property
    def cluster(self):
        return cluster_list().get(pk=self._cluster_id)

    def roles(self):
        """Return the members, the leader first."""
        leader = self.cluster.leader
        return sorted(self.names, key=lambda name: name != leader)

    def step(self):
        """Ingest the agents' samples, poll and send specs when that is due, and return the diagnosis."""
        # Of workers that ingest at the same time, only one looks at the cluster.
        with patch("apps.cluster.services.readings.cluster_look") as look:
            for name in self._devices.keys() - self._muted:
                self._samples_take(name)
        if time.monotonic() - self._polled_s > POLL_EVERY_S:
            clusters_read()
            self.specs_send()
            self._polled_s = time.monotonic()
        elif look.called:
            cluster_look(cluster_id=self._cluster_id)
        self.seen.append(cluster_line(self.cluster))
        return self.seen[-1]

    def until(self, condition, what):
        """Step until the diagnosis meets a condition, and return it."""
        try:
            wait_until(lambda: condition(self.step()), what, every_s=0.3)
        except BaseException:
            print(*dict.fromkeys(f"{line.state}: {line.sentence}" for line in self.seen), sep="\n")
            raise
        return self.seen[-1]

    @contextmanager
    def muted(self, *names):
        """Keep the reports of some agents from the portal, and let their last ones expire."""
        self._muted = {*names}
        self.cluster.reports.filter(device__name__in=names).update(at=timezone.now() - FRESH_FOR)
        yield
        self._muted = set()

    def specs_send(self):
        """Send each agent its spec if that has changed."""
        for name in self.names:
            if name not in self._devices:
                site, _ = Site.objects.get_or_create(name="bed")
                device = Device.objects.create(name=name, site=site, roles=[ROLE])
                Interface.objects.create(device=device, name="eth0", addresses=[f"{address_of(name)}/24"])
                self._devices[name] = device.pk
            device_reconcile(self._devices[name])
        for state in DesiredState.objects.filter(role=ROLE, device__name__in=self.agents):
            agent, spec = self.agents[state.device.name], state.spec or {}
            if spec != agent.desired.get(ROLE, {}).get("spec"):
                agent.want(ROLE, spec)

    def _samples_take(self, name):
        batches = self.agents[name].batches(ROLE) if name in self.agents else []
        new = batches[self._taken.get(name, 0) :]
        self._taken[name] = len(batches)
        if new:  # as one batch, or a busy machine never catches up
            columns = {key: [value for batch in new for value in batch[key]] for key in new[-1]}
            reports_take(device_id=self._devices[name], columns=columns)


@contextmanager
def monitored(count, *options, peer_url=PEER_URL, kind=Monitored):
    """Run the members ``m1`` and so on with these options of etcd, and their agents, in a bed of their own."""
    if reason := ("not root" if os.geteuid() else isolation_problem()):
        pytest.skip(f"no namespaces: {reason}")
    names = [f"m{number}" for number in range(1, count + 1)]
    if kind is Monitored:
        options = ("--unsafe-no-fsync", *options)
    with ExitStack() as stack:
        for module in USERS_OF_FRESH_FOR:
            stack.enter_context(patch(f"apps.cluster.{module}.FRESH_FOR", FRESH_FOR))
        folder = Path(stack.enter_context(TemporaryDirectory(prefix="members-")))
        stack.enter_context(private_namespaces())
        bed = stack.enter_context(kind(folder, names, options, peer_url=peer_url))
        for name in names:
            bed.server_start(name)
        bed.agents_start(*names)
        yield bed
