"""Protection of a cluster: routes between its members that survive failures, previewed, applied and taken back."""

from collections import Counter
from dataclasses import asdict, dataclass
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.cluster.engine.repairs import RepairKind
from apps.cluster.engine.routes.harmful_cuts import HarmfulCut, harmful_cuts
from apps.cluster.engine.routes.planner import EFFORT, arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import Allowance, Routes
from apps.cluster.engine.routes.verification import Certificate, verify
from apps.cluster.mapping import ControlWiring, control_wiring, protected_routes, snapshot_of
from apps.cluster.models import Cluster, ClusterMember, Protection
from apps.cluster.services.clusters import Actor, clusters_announce
from apps.cluster.services.verification import verification_cancel, verification_start
from nfvportal.common.checks import number_of, whole_of
from nfvportal.common.errors import InvalidInputError
from nfvportal.portal.audit.journal import recorded
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.events.services import event_publish
from nfvportal.portal.inventory.desired_states import devices_mark

FAILURES: Final = 2
FAILURES_MAX: Final = 3
EXTRA_MS_MAX: Final = 10_000.0


@dataclass(frozen=True, slots=True)
class Plan:
    """What pressing *Protect* would do.

    Args:
        says: what the new routes survive, or the fewest failures that they do not.
        cuts_now: cuts of one or two links that hurt today: with the routes of the protection in force, else with the
            shortest ways, as long as nothing else leads packets around.
        cuts_then: those that still hurt afterwards.
    """

    wiring: ControlWiring
    routes: Routes
    is_certified: bool
    says: str
    cuts_now: tuple[HarmfulCut, ...]
    cuts_then: tuple[HarmfulCut, ...]

    @property
    def cut_counts(self) -> list[tuple[int, int, int]]:
        """For one and two failed links: that number, and how many such cuts are harmful now and with the plan."""
        now, then = (Counter(len(cut.links) for cut in cuts) for cuts in (self.cuts_now, self.cuts_then))
        return [(size, now[size], then[size]) for size in (1, 2)]

    @property
    def route_counts(self) -> dict[str, int]:
        """Switch -> how many routes it gets."""
        return {
            switch: sum(len(ports) for members in table.values() for ports in members.values())
            for switch, table in self.routes.tables.items()
        }


def protection_plan(*, cluster: Cluster, failures: int = FAILURES, extra_ms: float | None = None) -> Plan:
    """Plan and verify, without changing anything. It takes up to two seconds of computing.

    Args:
        failures: how many links may fail at once, 1 to 3.
        extra_ms: how much longer than the shortest a route may take while all links work; ``None``: as long as need be.

    Raises:
        InvalidInputError: a limit is broken, or the inventory is incomplete; says what to enter.
    """
    allowance = _allowance(failures, extra_ms)
    wiring, snapshot = control_wiring(cluster), snapshot_of(cluster, timezone.now())
    if snapshot is None:
        raise InvalidInputError("members", "of this cluster must number 1 to 9, not counting learners")
    network = wiring.network
    effort = EFFORT // len(set(network.members.values()))
    routes = arborescence_routes(network, failures, allowance, effort)
    verdict = verify(network, routes, failures)
    now = protected_routes(cluster, wiring) or shortest_path_routes(network)
    return Plan(
        wiring,
        routes,
        isinstance(verdict, Certificate),
        verdict.says,
        harmful_cuts(network, now, snapshot),
        harmful_cuts(network, routes, snapshot),
    )


def _allowance(failures: int, extra_ms: float | None) -> Allowance | None:
    """Check the goals of a protection, and return its latency limit."""
    whole_of("failures", failures, 1, FAILURES_MAX)
    if extra_ms is None:
        return None
    return Allowance(extra_ms=number_of("extra_ms", extra_ms, 0, EXTRA_MS_MAX))


@recorded("cluster")
def protection_apply(
    *, cluster: Cluster, failures: int = FAILURES, extra_ms: float | None = None, actor: Actor | str
) -> Protection:
    """Plan, and have the switches carry it out; a plan before is replaced without a gap. See ``protection_plan``."""
    plan = protection_plan(cluster=cluster, failures=failures, extra_ms=extra_ms)
    Cluster.objects.select_for_update().get(pk=cluster.pk)
    before = Protection.objects.filter(cluster=cluster).first()
    fields = {
        "failures": failures,
        "extra_ms": extra_ms,
        "network": plan.wiring.row(),
        "specs": _specs(cluster, plan),
        "says": plan.says,
        "applied_by": _name(actor),
        "applied_at": timezone.now(),
    }
    after, _ = Protection.objects.update_or_create(cluster=cluster, defaults=fields)
    Cluster.objects.filter(pk=cluster.pk).update(requested_protection=None)
    _record("protect", cluster, before, after, actor)
    verification_start(cluster_id=cluster.pk, kind=RepairKind.PROTECT)
    return after


@recorded("cluster")
def protection_request(
    *, cluster: Cluster, failures: int, extra_ms: float | None, actor: Actor | str
) -> None:
    """Protect a cluster now or, if its members are not known yet, as soon as they are. See ``protection_plan``."""
    if cluster.members.exists():
        protection_apply(cluster=cluster, failures=failures, extra_ms=extra_ms, actor=actor)
        return
    _allowance(failures, extra_ms)
    goals = {"failures": failures, "extra_ms": extra_ms}
    Cluster.objects.filter(pk=cluster.pk).update(requested_protection={**goals, "actor": _name(actor)})
    audit_record(
        actor=actor, action="cluster.protection_request", subject=cluster.name, before=None, after=goals
    )


def requested_protections_apply() -> None:
    """Protect the clusters whose members have become known. A request that fails is dropped, with an event."""
    waiting = Cluster.objects.filter(
        requested_protection__isnull=False, pk__in=ClusterMember.objects.values("cluster")
    )
    with transaction.atomic():
        for cluster in waiting.select_for_update(skip_locked=True):
            try:
                protection_apply(cluster=cluster, **(cluster.requested_protection or {}))
            except InvalidInputError as error:
                Cluster.objects.filter(pk=cluster.pk).update(requested_protection=None)
                event_publish(
                    type="cluster.protection_failed",
                    at_s=timezone.now().timestamp(),
                    severity="warning",
                    subject=cluster.name,
                    data={"error": str(error)},
                )


@recorded("cluster")
def protection_undo(*, cluster: Cluster, actor: Actor | str) -> None:
    """Take the routes back; switches forward as before the first *Protect*. Without a protection nothing happens."""
    Cluster.objects.select_for_update().get(pk=cluster.pk)
    Cluster.objects.filter(pk=cluster.pk).update(requested_protection=None)
    if before := Protection.objects.filter(cluster=cluster).first():
        before.delete()
        _record("unprotect", cluster, before, None, actor)
        verification_cancel(cluster_id=cluster.pk, kind=RepairKind.PROTECT)


def _name(actor: Actor | str) -> str:
    return actor if isinstance(actor, str) else actor.get_username()


def _record(
    verb: str, cluster: Cluster, before: Protection | None, after: Protection | None, actor: Actor | str
) -> None:
    devices_mark({int(number) for one in (before, after) if one for number in one.specs})
    audit_record(
        actor=actor,
        action=f"cluster.{verb}",
        subject=cluster.name,
        before=_fields(before),
        after=_fields(after),
    )
    clusters_announce()


def _fields(protection: Protection | None) -> dict[str, Any] | None:
    if protection is None:
        return None
    switches = sorted(protection.network["devices"])
    return {
        "failures": protection.failures,
        "extra_ms": protection.extra_ms,
        "says": protection.says,
        "switches": switches,
    }


def _specs(cluster: Cluster, plan: Plan) -> dict[str, Any]:
    """Return what each switch does, by the number of its device; see ``agent/switches/spec.py``."""
    wiring = plan.wiring
    return {
        str(number): {
            "number": cluster.pk,
            "source": wiring.sources.get(switch, ""),
            "members": dict(wiring.addresses),
            "ports": {link: asdict(port) for link, port in wiring.ports[switch].items()},
            "table": plan.routes.tables[switch],
        }
        for switch, number in wiring.devices.items()
    }
