"""Creates shortcuts from the reports of gateways, keeps them in line with the configuration, and deletes idle ones."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Any, Final

from django.db import connection, transaction
from django.db.models import Exists, Expression, OuterRef, Q, QuerySet
from django.utils import timezone

from apps.wan.direct.portal.models import Shortcut, at_gateways
from apps.wan.direct.portal.policy import Branch, Policy
from apps.wan.formats.direct_spec import (
    CONNECTING,
    DIRECT,
    DIRECT_PORT,
    FAILED,
    IDLE,
    MAX_PEERS,
    MAX_WANTED,
    NO_ANSWER,
    DirectPeer,
)
from apps.wan.pairs.portal.models import LinkState, SitePair, VirtualSubnet, prefix_overlaps
from apps.wan.routing.portal.models import behind_routers
from apps.wan.shared.engine.site_prefixes import containing
from nfvportal.common.errors import InvalidInputError
from nfvportal.common.inputs.records import address, write_record
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.desired_states import device_announce, devices_mark
from nfvportal.portal.inventory.models import DesiredState

_LOCK: Final = 0x6E667664  # "nfvd"
ROWS_PER_RUN: Final = 200
# A change may be committed this long after its time stamp. What no change announces is noticed after the second.
COMMIT_WITHIN, REVIEW_EVERY = timedelta(seconds=3), timedelta(seconds=60)
_STATES: Final = (DIRECT, CONNECTING, NO_ANSWER, FAILED, IDLE)
_ENDPOINT: Final = re.compile(r"([\d.]{7,15}):([1-9]\d{0,4})", re.ASCII)


def _lock() -> None:
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_advisory_xact_lock(%s)", [_LOCK])


def direct_states_record(states: Sequence[Event]) -> None:
    """Take the states of gateways, oldest first. No query unless one of them has something to say."""
    reports = {
        each.device_id or 0: each.data["direct"]
        for each in states
        if isinstance(each.data.get("direct"), dict)
    }
    if not (reports := {pk: each for pk, each in reports.items() if each.get("wanted") or each.get("peers")}):
        return
    with transaction.atomic():
        _lock()
        rows = list(Shortcut.objects.filter(at_gateways(list(reports))))
        idle = [row for row in rows if _take(row, reports)]
        _delete(idle)
        kept = [row for row in rows if row not in idle]
        _review([*kept, *_new_rows(reports, kept)])


def _take(row: Shortcut, reports: Mapping[int, Mapping[str, Any]]) -> bool:
    """Store what its ends say of a row; return whether one finds it idle."""
    for pk in {row.a_id, row.b_id} & reports.keys():
        report, number = reports[pk], row.ends.get(str(row.other_id(pk)), {}).get("number")
        for peer in (each for each in _listed(report, "peers") if isinstance(each, dict)):
            if (peer.get("number"), peer.get("attempt")) == (number, row.attempt) and peer.get(
                "state"
            ) in _STATES:
                seen = _ENDPOINT.fullmatch(str(report.get("endpoint")))
                is_current = seen and int(seen[2]) < 2**16 and report.get("link") == row.ends[str(pk)]["link"]
                place = {"host": seen[1], "port": int(seen[2])} if seen and is_current else {}
                row.reports[str(pk)] = {**row.reports.get(str(pk), {}), **place, "state": peer["state"]}
                row.reports[str(pk)]["attempt"] = row.attempt
    return any(each.get("state") == IDLE for each in row.reports.values())


def _listed(report: Mapping[str, Any], key: str) -> list[Any]:
    return report[key][:MAX_WANTED] if isinstance(report.get(key), list) else []


def _hosts(report: Mapping[str, Any]) -> Iterator[str]:
    for each in _listed(report, "wanted"):
        try:
            yield address(4)("wanted", each)
        except InvalidInputError:
            continue


def _new_rows(reports: Mapping[int, Mapping[str, Any]], known: Iterable[Shortcut]) -> list[Shortcut]:
    """Return a row for each branch that has a wanted host, and shares a headquarters with the one that wants it."""
    wanted = set()
    for pk, hosts in ((pk, list(_hosts(report))) for pk, report in reports.items()):
        if hosts:
            hubs = SitePair.objects.filter(gateway_a=pk).values("gateway_b")
            subnets = VirtualSubnet.objects.filter(prefix_overlaps(hosts), pair__gateway_b__in=hubs)
            owners = set(subnets.order_by().values_list("pair__gateway_a", flat=True))
            for owner, prefix in behind_routers(gateway__pairs_a__gateway_b__in=hubs):
                owners.update(owner for host in hosts if containing(host, [prefix]))
            wanted |= {(min(pk, each), max(pk, each)) for each in owners - {pk}}
    wanted -= {(row.a_id, row.b_id) for row in known}
    # An attempt that no former row had, so that a late report of that one does not count.
    first = int(timezone.now().timestamp()) % 2**30
    return [Shortcut(a_id=a, b_id=b, attempt=first) for a, b in sorted(wanted)]


def outdated(now: datetime | Expression) -> QuerySet[Shortcut]:
    """Return the rows since whose review one of their gateways, headquarters or links may have changed."""
    ends = Q(gateway_a=OuterRef(OuterRef("a"))) | Q(gateway_a=OuterRef(OuterRef("b")))
    pairs, since = SitePair.objects.filter(ends), OuterRef("reviewed_at") - COMMIT_WITHIN
    devices = Q(device__in=pairs.values("gateway_a")) | Q(device__in=pairs.values("gateway_b"))
    return Shortcut.objects.filter(
        Q(reviewed_at__lt=now - REVIEW_EVERY)
        | Exists(DesiredState.objects.filter(devices, changed_at__gt=since))
        | Exists(LinkState.objects.filter(wan_link__pair__in=pairs.values("pk"), updated_at__gt=since))
    )


def outdated_review() -> None:
    """Review the outdated rows, the oldest first."""
    rows = outdated(timezone.now()).order_by("reviewed_at")
    for pks in _batches(list(rows.values_list("pk", flat=True))):
        with transaction.atomic():
            _lock()
            _review(list(Shortcut.objects.filter(pk__in=pks)))


def _batches(pks: Sequence[int]) -> Iterator[Sequence[int]]:
    return (pks[at : at + ROWS_PER_RUN] for at in range(0, len(pks), ROWS_PER_RUN))


def _review(rows: Sequence[Shortcut]) -> None:
    """Save rows with what each end must know of the other, and mark the gateways for which that changes."""
    now, ids = timezone.now(), {pk for row in rows for pk in (row.a_id, row.b_id)}
    policy, held = (
        Policy(ids),
        list(Shortcut.objects.filter(at_gateways(ids)).values_list("a", "b", "refusal")),
    )
    peers = Counter(pk for a, b, _ in held for pk in (a, b))
    tunnels = Counter(pk for a, b, refusal in held if not refusal for pk in (a, b))
    for row in rows:
        a, b, pks = policy.branches.get(row.a_id), policy.branches.get(row.b_id), (row.a_id, row.b_id)
        if not (a and b and policy.meeting_points(a, b)):
            _delete([row] if row.pk else [])
        elif row.pk or all(peers[pk] < 2 * MAX_PEERS for pk in pks):
            peers.update(() if row.pk else pks)
            tunnels.subtract(pks if row.pk and not row.refusal else ())
            full = (
                f"{each} has {MAX_PEERS} direct tunnels already."
                for each in (a, b)
                if tunnels[each.gateway.pk] >= MAX_PEERS
            )
            row.refusal, row.reviewed_at = next(policy.refusals(a, b), "") or next(full, ""), now
            tunnels.update(() if row.refusal else pks)
            _introduce(row, a, b)


def _introduce(row: Shortcut, a: Branch, b: Branch) -> None:
    before = row.ends
    row.ends = {str(each.gateway.pk): _end(row, each, [*a.pairs, *b.pairs]) for each in (a, b)}
    if _places(before) != _places(row.ends):
        row.attempt += 1
    if before != row.ends:
        devices_mark([row.a_id, row.b_id])
    row.save(update_fields=["reviewed_at", "refusal", "attempt", "ends", "reports"] if row.pk else None)
    device_announce(row.a_id)
    device_announce(row.b_id)


def _places(ends: Mapping[str, Mapping[str, Any]]) -> dict[str, list[Any]]:
    return {pk: [end.get(name) for name in ("link", "identity", "host", "port")] for pk, end in ends.items()}


def _end(row: Shortcut, branch: Branch, pairs: Collection[SitePair]) -> dict[str, Any]:
    """Until a gateway has learned its public port, its NAT is assumed to keep the port, as most do."""
    known = branch.pairs[0].pk, str(branch), tuple(branch.prefixes)
    if row.refusal or not (line := branch.line):
        return {**write_record(DirectPeer(*known)), "link": ""}
    seen = row.reports.get(str(branch.gateway.pk), {})
    port = seen["port"] if seen.get("host") == line.host else DIRECT_PORT
    peer = DirectPeer(
        *known,
        line.identity,
        line.host,
        port,
        interval_ms=max(each.probe_interval_ms for each in pairs),
        multiplier=max(each.probe_multiplier for each in pairs),
    )
    return {**write_record(peer), "link": line.link}


def _delete(rows: Collection[Shortcut]) -> None:
    if rows:
        Shortcut.objects.filter(pk__in=[row.pk for row in rows]).delete()
        devices_mark(pk for row in rows for pk in (row.a_id, row.b_id))


def shortcuts_end(gateway_ids: Collection[int]) -> None:
    """Have the peers of gateways forget them, because they are revoked or leave a headquarters."""
    _lock()
    _delete(list(Shortcut.objects.filter(at_gateways(gateway_ids))))
