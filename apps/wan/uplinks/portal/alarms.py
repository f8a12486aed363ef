"""The alarms of uplinks that no link of a site pair stands for: those of a single office, and of a headquarters."""

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Final

from django.db.models import QuerySet
from django.template.defaultfilters import pluralize

from apps.wan.pairs.portal.lost_headquarters import lost_origin
from apps.wan.pairs.portal.reports import moment_of
from apps.wan.uplinks.engine.provider_health import DOWN, UNKNOWN
from apps.wan.uplinks.portal.models import Uplink
from apps.wan.uplinks.portal.selectors import (
    STALE,
    UplinkStatus,
    statuses_by_gateway,
    uplink_list,
)
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import AlarmReport, alarms_update
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.notices.words import names_line

UPLINK_DOWN, INTERNET_LOST = KINDS = ("wan.uplink_down", "wan.internet_lost")
ENDED: Final = {UPLINK_DOWN: "{} did not reach the Internet.", INTERNET_LOST: "{} had no working uplink."}


def uplink_alarms() -> QuerySet[Alarm]:
    """Return the active ones."""
    return Alarm.objects.filter(kind__in=KINDS, lasts=True)


def uplink_alarms_compare(gateway_ids: Collection[int] | None = None) -> None:
    """Report the failed uplinks of some gateways, or of all, and clear the others.

    The alarm of an uplink whose state is unknown stays as it is: no recovery has been reported.
    """
    failed = (
        Uplink.objects.filter(tunnels=None, report__state=DOWN).order_by().values_list("gateway", flat=True)
    )
    stored = uplink_alarms()
    if gateway_ids is not None:
        failed, stored = (
            failed.filter(gateway__in=gateway_ids),
            stored.filter(data__gateway_id__in=list(gateway_ids)),
        )
    known = {(row.kind, row.key): row for row in stored}
    if not (concerned := {*failed, *(row.data["gateway_id"] for row in known.values())}):
        return
    reports: dict[tuple[str, str], AlarmReport] = {}
    undecided: set[str] = set()
    for gateway, statuses in statuses_by_gateway(uplink_list().filter(gateway__in=concerned)).items():
        reports |= {(each.kind, each.key): each for each in _reports(gateway, statuses)}
        unknown = [each for each in statuses if each.state in (UNKNOWN, STALE) and not each.uplink.has_tunnel]
        undecided.update(f"uplink:{each.uplink.pk}" for each in unknown)
        if unknown and not any(each.works for each in statuses):
            undecided.add(f"device:{gateway.pk}")
    cleared = [row for name, row in known.items() if name not in reports and row.key not in undecided]
    alarms_update(
        reported=[each for name, each in reports.items() if name not in known],
        reworded=[
            *(each for name, each in reports.items() if name in known and each.words != known[name].words),
            *(
                AlarmReport(
                    row.kind,
                    row.key,
                    row.subject,
                    ENDED[row.kind].format(row.subject),
                    site_id=row.site_id,
                    causes=row.causes,
                )
                for row in cleared
            ),
        ],
        cleared=[(row.kind, row.key) for row in cleared],
    )


def _reports(gateway: Device, statuses: Sequence[UplinkStatus]) -> Iterator[AlarmReport]:
    down = [each for each in statuses if each.state == DOWN and not each.uplink.has_tunnel]
    report = partial(
        AlarmReport, site_id=gateway.site_id, data={"site": gateway.site_id, "gateway_id": gateway.pk}
    )
    providers = {
        each.uplink: [f"provider {each.uplink.provider}"] * bool(each.uplink.provider) for each in down
    }
    if len(down) == len(statuses):
        words = f"No uplink of {gateway} reaches the Internet. {down[0].message}"
        causes = [*[lost_origin(gateway.name)] * gateway.pairs_b.exists(), *chain(*providers.values())]
        since = moment_of(max(each.since_s or 0 for each in down))
        yield report(INTERNET_LOST, f"device:{gateway.pk}", gateway.name, words, causes=causes, at=since)
        return
    active = [each.uplink.interface.name for each in statuses if each.works and each.is_active]
    effect = f" Internet traffic uses {names_line(active)}." if active else ""
    for each in down:
        uplink = each.uplink
        line = f"{uplink.interface.name} of {gateway}" + f" ({uplink.provider})" * bool(uplink.provider)
        words = f"Uplink {line} does not reach the Internet. {each.message}{effect}"
        if branch_count := uplink.served_tunnels.values("pair").distinct().count():
            words += f" The tunnels of {branch_count:,} branch{pluralize(branch_count, 'es')} end at it."
        since = moment_of(each.since_s or 0)
        yield report(
            UPLINK_DOWN, f"uplink:{uplink.pk}", str(uplink), words, causes=providers[uplink], at=since
        )
