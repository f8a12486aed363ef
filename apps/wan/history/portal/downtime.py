"""When sites and their links were down in a time range, and why."""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from math import inf
from typing import Any

from django.db.models import Q
from django.db.models.functions import Coalesce
from django.utils import timezone

from apps.wan.history.engine.availability import Span, overlap, without
from apps.wan.history.engine.outages import OF_LINKS, Loss, Outage, main_cause, pair_outages, site_downtime
from apps.wan.history.portal.models import PeerLoss
from apps.wan.history.portal.series import sql_rows
from apps.wan.pairs.portal.models import FailoverEvent
from apps.wan.pairs.portal.selectors import former_links_of, links_of_user
from apps.wan.uplinks.portal.models import UplinkOutage
from apps.wan.uplinks.portal.selectors import uplink_list
from nfvportal.portal.accounts.access import AnyUser, within_sites
from nfvportal.portal.base.bulk_sql import among

LOSS_COLUMNS = ("is_branch", "began_at", "ended_at", "is_excused", "has_forwarded", "forwarded_until")
# Probes and health checks place the same failure this far apart.
ALIKE_S = 5
# A link is back within this time after its line: the tunnel's handshake, and the longest usual hold-down.
RETURN_S = 90
_FIRST_HOURS = """
    SELECT link, date_part('epoch', (SELECT min(hour) FROM wan_linkhour WHERE wan_link_id = link)) AS at_s
    FROM unnest(%s::bigint[]) AS link
"""


@dataclass(slots=True)
class LinkPast:
    """A link that a branch has or had, or an uplink that no link stood for, which has no ``pair``.

    ``failovers`` are the times in which its gateways called it down, and ``far_failures`` those of the headquarters'
    line at which it ends. Of a removed link, only the headquarters is known.
    """

    number: int
    name: str
    pair: str
    site_id: int
    site: str
    provider: str
    capacity_bps: int
    upload_bps: int | None = None
    since_s: float = -inf
    until_s: float = inf
    failovers: list[Span] = field(default_factory=list)
    colour: int | None = None
    is_spare: bool = False
    far_failures: list[Span] = field(default_factory=list)

    def far_failure(self, began_s: float) -> Span | None:
        """Return the time that the headquarters' line accounts for, of a failure that began at some moment."""
        spans = ((began - ALIKE_S, ended) for began, ended in self.far_failures)
        return next(((began_s, ended + RETURN_S) for began, ended in spans if began <= began_s < ended), None)

    @property
    def is_removed(self) -> bool:
        """Whether it has left its site pair, or its history has ended."""
        return self.until_s < inf


class Downtime:
    """Of the links that a user may see, in a constant number of queries.

    Args:
        site_id: only the links of this branch.
        is_headquarters: ``site_id`` is at the other end of the links.
    """

    def __init__(
        self,
        user: AnyUser,
        since: datetime,
        until: datetime,
        site_id: int | None = None,
        *,
        is_headquarters: bool = False,
    ) -> None:
        self.window = since.timestamp(), until.timestamp()
        self.links = _links(user, since, until, site_id, is_headquarters)
        self.by_site = defaultdict[int, list[LinkPast]](list)
        for link in self.links.values():
            self.by_site[link.site_id].append(link)
        self._losses, now_s = _losses(self.by_site, since, until), timezone.now().timestamp()
        self._outages = {
            key: [self._attributed(*key, each) for each in pair_outages(own, now_s)]
            for key, own in self._losses.items()
        }

    def _attributed(self, site_id: int, pair: str, outage: Outage) -> Outage:
        """Both gateways also report an outage in which the headquarters has lost its lines."""
        links = [link for link in self.by_site[site_id] if link.pair == pair]
        is_far = links and all(link.far_failure(outage.began_s) for link in links)
        return outage._replace(cause="headquarters") if is_far and outage.cause in OF_LINKS else outage

    def is_connected(self, site_id: int, at_s: float) -> bool:
        """Whether a site was a branch at some moment."""
        return any(
            link.pair and link.since_s <= at_s < link.until_s for link in self.by_site.get(site_id, ())
        )

    def silences(self, link: LinkPast) -> list[Span]:
        """Return when a gateway of a link's site pair had no probes at all, however briefly."""
        return [(each.began_s, each.ended_s) for each in self._losses.get((link.site_id, link.pair), ())]

    def of_pair(self, link: LinkPast) -> list[Outage]:
        """Return the outages of a link's site pair, also those shortly before and after the range."""
        return self._outages.get((link.site_id, link.pair), [])

    def of_link(self, link: LinkPast) -> list[Span]:
        """Return a link's failures. The time in which a gateway was off, or the headquarters had failed, is none."""
        outages = self.of_pair(link)
        if not (outages or link.failovers):
            return []
        own, other = (
            [each[:2] for each in outages if (each.cause in OF_LINKS) == side] for side in (True, False)
        )
        other += filter(None, (link.far_failure(began_s) for began_s, _ in link.failovers))
        return overlap(
            without([*link.failovers, *overlap(own, [(link.since_s, link.until_s)])], other), [self.window]
        )

    def of_site(self, site_id: int) -> list[Outage]:
        """Return when none of its headquarters could reach a branch or, without any, when no uplink worked."""
        own = self.by_site.get(site_id, ())
        if not any(self.of_pair(link) if link.pair else link.failovers for link in own):
            return []
        links, uplinks = ([link for link in own if bool(link.pair) == has_pair] for has_pair in (True, False))
        lines = {
            link.name: (
                [(link.since_s, link.until_s)],
                [Outage(*span, "providers") for span in link.failovers],
            )
            for link in uplinks
        }
        alone = without(site_downtime(lines), ((link.since_s, link.until_s) for link in links))
        offline = [Outage(*span, "providers") for span in overlap(alone, [self.window])]
        return sorted([*offline, *self._unreachable(links)])

    def _unreachable(self, links: Iterable[LinkPast]) -> list[Outage]:
        pairs: dict[str, tuple[list[Span], list[Outage]]] = {}
        for link in links:
            existed, _ = pairs.setdefault(link.pair, ([], self.of_pair(link)))
            existed.append((link.since_s, link.until_s))
        outages = [each for _, own in pairs.values() for each in own]
        return [
            Outage(*span, main_cause(span, outages)) for span in overlap(site_downtime(pairs), [self.window])
        ]


def _links(
    user: AnyUser, since: datetime, until: datetime, site_id: int | None, is_headquarters: bool
) -> dict[int, LinkPast]:
    current, former = links_of_user(user).order_by(), former_links_of(user).filter(left_at__gt=since)
    if is_headquarters:
        current, former = (
            current.filter(pair__gateway_b__site=site_id),
            former.filter(headquarters=site_id, number__gt=0),
        )
    elif site_id is not None:
        current, former = current.filter(pair__gateway_a__site=site_id), former.filter(site=site_id)
    by_line, by_site = _line_failures(since, until)
    links = {
        row.pk: LinkPast(
            row.pk, row.name, row.pair, row.site_id, row.site.name, row.provider, row.capacity_bps,
            until_s=row.left_at.timestamp(), failovers=list(map(tuple, row.failures)),
            far_failures=by_site.get(row.headquarters_id, []) if row.pair else [],
        )
        for row in former.select_related("site")
    }  # fmt: skip
    site = "pair__gateway_a__site"
    columns = (
        "link__name",
        "pair__name",
        site,
        f"{site}__name",
        "link__provider",
        "link__capacity_bps",
        "link__upload_bps",
    )
    values: Iterable[tuple[Any, ...]] = current.values_list("pk", "is_spare", "hub_uplink", *columns)
    for pk, is_spare, line, *row in values:  # a link that has returned keeps its earlier failures
        earlier, links[pk] = links.get(pk), LinkPast(pk, *row)
        links[pk].failovers = earlier.failovers if earlier else []
        links[pk].is_spare, links[pk].far_failures = is_spare, by_line.get(line, [])
    failovers = FailoverEvent.objects.filter(
        Q(restored_at=None) | Q(restored_at__gt=since),
        wan_link__in=current,
        last_heard_at__lt=until,
        is_drill=False,
    )
    for number, began, ended in failovers.values_list("wan_link_id", "last_heard_at", "restored_at"):
        if number in links:
            links[number].failovers.append((began.timestamp(), _end_s(ended)))
    links |= {} if is_headquarters else _uplinks(user, since, site_id, by_line)
    for row_of_link in sql_rows(_FIRST_HOURS, [list(links)]):
        # Without any hour, it has only just begun.
        links[row_of_link["link"]].since_s = row_of_link["at_s"] or timezone.now().timestamp() - 3600
    return links


def _line_failures(since: datetime, until: datetime) -> tuple[dict[int, list[Span]], dict[int, list[Span]]]:
    """Return the outages of all uplinks in a range, by uplink and by site."""
    rows = UplinkOutage.objects.filter(Q(ended_at=None) | Q(ended_at__gt=since), began_at__lt=until)
    by_line, by_site = defaultdict[int, list[Span]](list), defaultdict[int, list[Span]](list)
    for pk, site_id, began, ended in rows.values_list(
        "uplink", "uplink__gateway__site", "began_at", "ended_at"
    ):
        by_line[pk].append((began.timestamp(), _end_s(ended)))
        by_site[site_id].append(by_line[pk][-1])
    return by_line, by_site


def _uplinks(
    user: AnyUser, since: datetime, site_id: int | None, failures: Mapping[int, list[Span]]
) -> dict[int, LinkPast]:
    """Return the uplinks that have been measured since a time. The links of their tunnels continue their history."""
    rows = within_sites(uplink_list(), user, "gateway__site").filter(latest__at_s__gt=since.timestamp())
    found = {
        row.pk: LinkPast(
            row.history_number, str(row), "", row.gateway.site_id, row.gateway.site.name, row.provider,
            row.capacity_bps, row.upload_bps, until_s=row.latest["at_s"] if row.has_tunnel else inf,
        )
        for row in (rows if site_id is None else rows.filter(gateway__site=site_id))
    }  # fmt: skip
    for pk, link in found.items():
        link.failovers = overlap(failures.get(pk, ()), [(-inf, link.until_s)])
    return {link.number: link for link in found.values()}


def _losses(
    sites: Mapping[int, object], since: datetime, until: datetime
) -> dict[tuple[int, str], list[Loss]]:
    """Return them by site and site pair. Reports beyond the range count too, because they decide the cause."""
    margin = timedelta(days=1)
    rows = PeerLoss.objects.filter(
        Q(ended_at=None) | Q(ended_at__gt=since - margin), site__in=among(sites), began_at__lt=until + margin
    )
    losses = defaultdict[tuple[int, str], list[Loss]](list)
    for site_id, pair, *values in rows.values_list(
        "site", Coalesce("pair__name", "pair_name"), *LOSS_COLUMNS
    ):
        losses[site_id, pair].append(loss_of(values))
    return losses


def loss_of(values: Iterable[Any]) -> Loss:
    """Return the report whose ``LOSS_COLUMNS`` have these values."""
    is_branch, began, ended, is_excused, has_forwarded, forwarded = values
    forwarded_until_s = _end_s(forwarded) if has_forwarded else -inf
    return Loss(is_branch, began.timestamp(), _end_s(ended), is_excused, forwarded_until_s)


def _end_s(at: datetime | None) -> float:
    return at.timestamp() if at else inf
