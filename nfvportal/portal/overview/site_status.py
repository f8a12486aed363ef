"""The state of each site, derived from its open alarms, its devices and the faults that apps report."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from django.db.models import Exists, F, OuterRef, Q, QuerySet

from nfvportal.plugins import State
from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.kinds import KINDS
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.inventory.models import DesiredState, Device, DeviceStatus, Site
from nfvportal.portal.notices.words import names_line
from nfvportal.portal.overview.contributions import contribution

# TABLE: state of a site -> its badge. Worst first.
BADGES: Final[dict[str, State]] = {
    "down": "down",  # a critical alarm
    "offline": "down",  # no agent is connected; traffic may still flow
    "degraded": "degraded",  # a warning, an offline agent, a configuration error or an app's fault
    "pending": "unknown",  # an agent has never connected
    "up": "up",
    "unmanaged": "idle",  # no device has a role
}
RANKS: Final = {state: rank for rank, state in enumerate(BADGES)}
NAMES_SHOWN: Final = 3


@dataclass(frozen=True, slots=True)
class SiteStatus:
    """A site with its state. ``label`` is its title, or its name; agents are its devices with a role."""

    pk: int
    name: str
    label: str
    coordinates: tuple[float, float] | None
    state: str
    detail: str
    device_count: int
    agent_count: int
    online_count: int
    alarm_count: int
    tags: Sequence[str] = ()

    @property
    def badge(self) -> State:
        """The colour and shape of its state."""
        return BADGES[self.state]

    @property
    def url(self) -> str:
        """Its page."""
        return Site(pk=self.pk).get_absolute_url()


class Agent(NamedTuple):
    """A device with a role."""

    name: str
    status: str
    has_error: bool


def site_statuses(sites: QuerySet[Site], alarms: Iterable[Alarm]) -> list[SiteStatus]:
    """Return the state of sites, worst first. Two queries, and those of the apps.

    Args:
        alarms: open ones, worst first. One that names only a device gets the ``site_id`` of that device.
    """
    errors = DesiredState.objects.filter(
        ~Q(problem="") | Q(applied_ok=False, applied_revision=F("revision")), device=OuterRef("pk")
    )
    devices = Device.objects.filter(site__in=sites).annotate(has_role=~Q(roles=[]), has_error=Exists(errors))
    agents: dict[int, list[Agent]] = defaultdict(list)
    site_of: dict[int | None, int] = {}
    for pk, site_id, name, status, has_role, has_error in devices.values_list(
        "pk", "site_id", "name", "status", "has_role", "has_error"
    ):
        site_of[pk] = site_id
        if has_role:
            agents[site_id].append(Agent(name, status, has_error))
    device_counts = Counter(site_of.values())
    alarms_at: dict[int | None, list[Alarm]] = defaultdict(list)
    for alarm in alarms:
        alarm.site_id = alarm.site_id or site_of.get(alarm.device_id)
        alarms_at[alarm.site_id].append(alarm)
    faults = _app_faults(sites)
    statuses = [
        SiteStatus(
            pk,
            name,
            title or name,
            None if north is None or east is None else (north, east),
            *_state(agents[pk], alarms_at[pk], faults.get(pk, "")),
            device_count=device_counts[pk],
            agent_count=len(agents[pk]),
            online_count=sum(agent.status == DeviceStatus.ONLINE for agent in agents[pk]),
            alarm_count=len(alarms_at[pk]),
            tags=tags,
        )
        for pk, name, title, north, east, tags in sites.values_list(
            "pk", "name", "title", "latitude", "longitude", "tags"
        )
    ]
    return sorted(statuses, key=lambda site: (RANKS[site.state], site.label.casefold()))


def _app_faults(sites: QuerySet[Site]) -> dict[int, str]:
    faults: dict[int, str] = {}
    for app in registry().apps.values():
        if app.site_faults:
            faults |= contribution(app.site_faults, sites, read=dict) or {}
    return faults


def _state(agents: Sequence[Agent], alarms: Sequence[Alarm], fault: str) -> tuple[str, str]:
    """Return a site's state, and the reason for it."""
    offline = [agent.name for agent in agents if agent.status == DeviceStatus.OFFLINE]
    current = [alarm for alarm in alarms if alarm.lasts]
    # An alarm stays open for a while after its cause has ended. It names the reason only if nothing is wrong now.
    if alarms and KINDS[alarms[0].kind].severity == "critical" and not (fault or current):
        return "down", alarms[0].words
    if current and KINDS[current[0].kind].severity == "critical":
        return "down", current[0].words
    if offline and len(offline) == len(agents):
        return "offline", "No agent is connected. Devices keep their configuration; traffic may still flow."
    if current:
        return "degraded", current[0].words
    if offline:
        return "degraded", f"Offline: {names_line(offline)}."
    if failed := [agent.name for agent in agents if agent.has_error]:
        return "degraded", f"Configuration error on {names_line(failed)}."
    if fault or alarms:
        return "degraded", fault or alarms[0].words
    if new := [agent.name for agent in agents if agent.status == DeviceStatus.UNKNOWN]:
        return "pending", f"Never connected: {names_line(new)}."
    return ("up", "") if agents else ("unmanaged", "No device has a role.")


def state_counts(sites: Iterable[SiteStatus]) -> list[tuple[str, State, int]]:
    """Return state, badge and number of sites for each state that occurs, worst first."""
    counts = Counter(site.state for site in sites)
    return [(state, badge, counts[state]) for state, badge in BADGES.items() if counts[state]]


def sites_summary(sites: Sequence[SiteStatus]) -> str:
    """Return the state of all sites in one sentence, which names those with a problem while they are few."""
    if not sites:
        return "No sites yet."
    managed = [site for site in sites if site.state != "unmanaged"]
    if not managed:
        return "No device has a role yet."
    if len(managed) > 1 and all(site.state == "offline" for site in managed):
        return "All sites are offline. Check the portal's own network connection first."
    parts = []
    for state, _, count in state_counts(managed):
        if count == len(sites) > 2:
            subject = f"All {count:,} sites"
        elif count > (1 if state == "up" else NAMES_SHOWN):
            subject = f"{count:,} sites"
        else:
            subject = names_line([site.label for site in managed if site.state == state])
        parts.append(f"{subject} {'is' if count == 1 else 'are'} {state}")
    return f"{'; '.join(parts)}."
