"""The page of open incidents and of all alarms."""

from django.db.models import Case, F, QuerySet, Value, When
from django.http import HttpRequest, HttpResponse
from django.shortcuts import render
from django.utils import timezone

from nfvportal.portal.accounts.access import Role, role_required, sites_of, within_sites
from nfvportal.portal.alarms.kinds import KINDS, SEVERITIES
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.selectors import OPEN_SHOWN, alarm_data, alarm_list, open_alarms
from nfvportal.portal.alarms.services import KEEP
from nfvportal.portal.inventory.models import Site
from nfvportal.portal.notices.models import Recipient, Silence
from nfvportal.portal.overview.problems import incidents_for, problem_of
from nfvportal.portal.web.pages.durations import duration_text
from nfvportal.portal.web.pages.listing import Choice, Column, listing_of

COLUMNS = (
    Column("Alarm", "alarm", "title"),
    Column("Severity", "severity", "severity"),
    Column("Opened", "opened", "opened_at"),
    Column("Duration", "duration", "duration", is_number=True),
    Column("Count", "count", "count", is_number=True),
    Column("Acknowledged by", "acknowledged", "taken_by"),
    Column("Message"),
)


def _listed(request: HttpRequest) -> QuerySet[Alarm]:
    """Return the user's alarms, annotated with what the list filters and sorts by."""
    rows: QuerySet[Alarm] = within_sites(alarm_list(), request.user, "site_id", device="device_id").annotate(
        title=Case(*(When(kind=name, then=Value(kind.title)) for name, kind in KINDS.items())),
        severity=Case(*(When(kind=name, then=Value(kind.severity)) for name, kind in KINDS.items())),
        state=Case(When(closed_at=None, then=Value("open")), default=Value("closed")),
        duration=F("closed_at") - F("opened_at"),
    )
    return rows


@role_required(Role.VIEWER, by_site=True)
def index(request: HttpRequest) -> HttpResponse:
    """Show the open alarms by incident, worst first, and a list of all alarms."""
    choices = (
        Choice("State", "state", "state", {"open": "Open", "closed": "Closed"}),
        Choice("Severity", "severity", "severity", {name: name.capitalize() for name in SEVERITIES}),
    )
    find_in = ("title", "kind", "subject", "words", "taken_by")
    listing = listing_of(request, _listed(request), COLUMNS, find_in=find_in, choices=choices)
    silences = Silence.objects.during(now := timezone.now(), now)
    sites = sites_of(request.user)
    alarms = list(open_alarms(request.user).defer("memory"))
    groups = incidents_for(request.user, alarms)
    visible = within_sites(Site.objects.all(), request.user, "pk").values_list("pk", "name", "title")
    labels = {pk: title or name for pk, name, title in visible}
    shown = {
        "problems": [problem_of(group, labels, request.user.get_username()) for group in groups[:OPEN_SHOWN]],
        "unlisted_count": sum(map(len, groups[OPEN_SHOWN:])),
        "listing": listing,
        "rows": [(alarm_data(row), duration_text(row.duration)) for row in listing.page],
        "keep_days": KEEP.days,
        "has_recipient": Recipient.objects.filter(is_active=True).exists(),
        "silences": [each for each in silences if sites is None or each.applies_at(sites)],
    }
    return render(request, "alarms/index.html", shown)
