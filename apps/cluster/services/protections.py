"""Protection of a cluster: routes between its members that survive failures, previewed, applied and taken back."""

from collections import Counter
from dataclasses import asdict, dataclass
from typing import Any, Final

from django.db import transaction
from django.utils import timezone

from apps.cluster.engine.routes.harmful_cuts import HarmfulCut, harmful_cuts
from apps.cluster.engine.routes.planner import EFFORT, arborescence_routes
from apps.cluster.engine.routes.shortest_paths import shortest_path_routes
from apps.cluster.engine.routes.values import Allowance, Routes
from apps.cluster.engine.routes.verification import Certificate, verify
from apps.cluster.mapping import ControlWiring, control_wiring, protected_routes, snapshot_of
from apps.cluster.models import Cluster, Protection
from apps.cluster.services.clusters import Actor, clusters_announce
from nfvportal.audit.services import audit_record
from nfvportal.inventory.desired_states import devices_mark
from nfvportal.lib.checks import number_of, whole_of
from nfvportal.lib.errors import InvalidInputError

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
    whole_of("failures", failures, 1, FAILURES_MAX)
    allowance = (
        None if extra_ms is None else Allowance(extra_ms=number_of("extra_ms", extra_ms, 0, EXTRA_MS_MAX))
    )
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


def protection_apply(
    *, cluster: Cluster, failures: int = FAILURES, extra_ms: float | None = None, actor: Actor
) -> Protection:
    """Plan, and have the switches carry it out; a plan before is replaced without a gap. See ``protection_plan``."""
    plan = protection_plan(cluster=cluster, failures=failures, extra_ms=extra_ms)
    with transaction.atomic():
        Cluster.objects.select_for_update().get(pk=cluster.pk)
        before = Protection.objects.filter(cluster=cluster).first()
        fields = {
            "failures": failures,
            "extra_ms": extra_ms,
            "network": plan.wiring.row(),
            "specs": _specs(cluster, plan),
            "says": plan.says,
            "applied_by": actor.get_username(),
            "applied_at": timezone.now(),
        }
        after, _ = Protection.objects.update_or_create(cluster=cluster, defaults=fields)
        _record("protect", cluster, before, after, actor)
    return after


def protection_undo(*, cluster: Cluster, actor: Actor) -> None:
    """Take the routes back; switches forward as before the first *Protect*. Without a protection nothing happens."""
    with transaction.atomic():
        Cluster.objects.select_for_update().get(pk=cluster.pk)
        if before := Protection.objects.filter(cluster=cluster).first():
            before.delete()
            _record("unprotect", cluster, before, None, actor)


def _record(
    verb: str, cluster: Cluster, before: Protection | None, after: Protection | None, actor: Actor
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
    """Return what each switch does, by the number of its device; see ``agent/switch_spec.py``."""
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
