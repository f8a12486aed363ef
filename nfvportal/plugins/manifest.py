"""What an app can declare.

A manifest refers to code by dotted name, ``package.module:attribute``, so reading it imports none of that code.
``pkgutil.resolve_name`` loads such a name where it is used.
"""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from enum import StrEnum
from math import inf
from typing import Any, Final, Literal

from nfvportal.datapath.linux.allocation import KernelNumbers
from nfvportal.plugins.schema import Fields

AlarmSeverity = Literal["warning", "critical"]
EventSeverity = Literal["info", "warning", "alarm"]


class UserRole(StrEnum):
    """What a user may do. Each role includes the ones before it."""

    MEMBER = "member"
    VIEWER = "viewer"
    OPERATOR = "operator"
    ADMIN = "admin"


@dataclass(frozen=True, slots=True)
class OnStandby:
    """Makes a device's standby inherit a role. Without arguments, both machines get the same spec.

    Owner checks treat the standby as the device. The role's task gets only the active machine's samples, under the
    device's ID.

    Args:
        spec: ``(standby) -> dict | None``, if its spec differs. ``standby.standby_for`` is the device.
        applies: ``(device, standby) -> bool``. It raises ``InvalidInputError`` if the standby should inherit the role
            and cannot, which opens an alarm. By default it inherits the role unless it has that role itself.
        effects: ``(device, idle machine) -> TakeoverEffects``.
        after_takeover: ``(device) -> None``, in the transaction that records a takeover in either direction.
    """

    spec: str = ""
    applies: str = ""
    effects: str = ""
    after_takeover: str = ""


@dataclass(frozen=True, slots=True)
class TakeoverEffects:
    """What a takeover would do to a role's traffic.

    Args:
        if_not_ready: a sentence for the alarm that opens while the idle machine has not applied the role.
        ended: the connections that end even so, each as a phrase such as ``Connections through the cache``.
    """

    if_not_ready: str = ""
    ended: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class AgentRole:
    """A function that a device can have: the portal computes its spec, and the agent applies it.

    Args:
        implementation: the class that runs on the device; see ``nfvportal.agent.role.Role``.
        spec: ``(device) -> dict | None``, the desired state; ``None`` withdraws the role. It only reads, and raises
            ``InvalidInputError`` when the database is incomplete, which leaves the previous spec in force. Code that
            changes the rows it reads calls ``devices_mark`` in the same transaction.
        summary: ``(device, spec) -> str`` for the device's page, or
            ``nfvportal.portal.inventory.desired.Words`` to add links.
        bulk_spec: ``(devices) -> list of specs``, for a role that hundreds of devices have.
        samples_task: the Celery task that receives the role's samples as ``device_id`` and ``columns``.
        has_urgent_samples: whether samples take the control queue, so that bulk telemetry cannot delay them.
        kernels: a module that compiles the role's kernels. An agent runs it before it switches to a new version.
        has_mergeable_samples: whether the task may receive a device's batches with the same columns as one batch.
        description: what the role does, as Markdown for the manual.
        requires: what the device needs for it, as Markdown for the manual.
        python_packages: Python module -> the Debian package that enrolment installs if the module is missing.
        pypi_packages: distribution -> its lowest version, such as ``0.61``. If one is missing or older, enrolment gives
            the agent a virtual environment and installs them there. ``python_packages`` is then the fallback.
        programs: program -> the Debian package that enrolment installs if the program is missing. A system service
            of the program's name is then disabled, because the role starts its own instance.
        shared_addresses: ``(device) -> set of addresses with prefix length`` that move between devices, as with VRRP.
            The inventory ignores their coming and going.
        rolls_back: whether the agent returns to the previous spec when a new one cuts it off from the portal.
        keeps_data: whether its state directory holds users' data, which uninstalling the agent deletes only on request.
        samples_owner: like ``Owner.fields``, for the columns of its samples; rows about others' objects are dropped.
            Empty: the samples concern only the sender. ``None``: unchecked.
        standby: set it if the role acts on the traffic that its device routes.
        revoke: ``(device) -> None`` makes other devices stop trusting a machine that was stolen.
        bulk_samples: ``(list of (device ID, columns)) -> None`` takes the samples of many devices in one transaction.
            If it raises an error, ``samples_task`` gets each batch alone.
        state_lists: the lists in its state whose unchanged items the agent may leave out, setting ``is_partial``.
    """

    implementation: str
    spec: str
    summary: str = ""
    bulk_spec: str = ""
    samples_task: str = ""
    has_urgent_samples: bool = False
    kernels: str = ""
    has_mergeable_samples: bool = False
    description: str = ""
    requires: str = ""
    python_packages: Mapping[str, str] = field(default_factory=dict)
    pypi_packages: Mapping[str, str] = field(default_factory=dict)
    programs: Mapping[str, str] = field(default_factory=dict)
    shared_addresses: str = ""
    rolls_back: bool = False
    keeps_data: bool = False
    samples_owner: Mapping[str, str] | None = None
    standby: OnStandby | None = None
    revoke: str = ""
    bulk_samples: str = ""
    state_lists: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class KernelNeed:
    """What a feature needs of a device's kernel. A need with the name of a role applies to that role.

    Args:
        title: the feature, as the subject of a sentence: ``The TCP proxy``.
        capabilities: names from ``docs/reference/kernel-capabilities.md``.
        fallback: continues the sentence if the feature also works without them. Forms then do not warn.
    """

    title: str
    capabilities: Sequence[str]
    fallback: str = ""


@dataclass(frozen=True, slots=True)
class AlarmKind:
    """A condition that becomes an alarm when it lasts.

    Args:
        title: a few words.
        severity: ``critical``: traffic is affected now; ``warning``: it will be, or redundancy is lost.
        opens_after_s: how long the condition must last before the alarm opens.
        closes_after_s: how long it must be over before the alarm closes.
        page: the URL of the details; ``{name}`` is an id in the alarm's key, or a value of its data.
        flaps: this many occurrences within an hour open the alarm however short each was; 0: never.
        silence_s: the condition ends when it has not been reported for this long.
        impact: completes a sentence that starts with the names of the affected sites, one or many.
        description: when the condition holds, as Markdown for the manual.
        asks_for_update: it is about an outdated agent, so it does not stop an update of the agents.
        is_raised: false for a kind that only stored alarms have. Forms and the manual leave it out.
    """

    title: str
    severity: AlarmSeverity
    opens_after_s: float
    closes_after_s: float
    page: str
    flaps: int = 5
    silence_s: float = inf
    impact: str = ""
    description: str = ""
    asks_for_update: bool = False
    is_raised: bool = True


@dataclass(frozen=True, slots=True)
class Owner:
    """Who may send an event, and what about. Any other event of the type is rejected and audited.

    Args:
        roles: the agent roles that send it. Without any, only the portal publishes it.
        fields: a field of its data -> ``(device ID, values) -> those values that belong to the device``. The values are
            strings or integers, as the device sent them. The event's subject must be one of them, or the device.
    """

    roles: Sequence[str] = ()
    fields: Mapping[str, str] = field(default_factory=dict)


PORTAL: Final = Owner()


@dataclass(frozen=True, slots=True)
class EventType:
    """One type of event: its data, and how the event log shows it.

    Args:
        message: may contain ``{subject}``, ``{device}`` and the keys of the event's data.
        severity: of the event when an agent reports it.
        timeline: its colour on the overview's timeline; empty: not shown there.
        data: the fields of its data that subscribers and automation rules can rely on.
        owner: who may send it. ``None``: unchecked; every device with a role of the app may.
        is_urgent: for a minute after it, bulk reactions take the events of its device first.
    """

    title: str
    message: str
    severity: EventSeverity = "info"
    timeline: Literal["", "info", "unknown", "warning", "down"] = ""
    data: Fields = field(default_factory=dict)
    owner: Owner | None = None
    is_urgent: bool = False


@dataclass(frozen=True, slots=True)
class Query:
    """A request for current state, available to other apps, over REST and in the SDK.

    Args:
        function: ``(caller, **input) -> output``. It only reads.
        minimum: the lowest role that may call it.
        by_site: whether site-restricted users may call it. The function must then filter by ``caller.user``.
    """

    function: str
    title: str
    description: str = ""
    _: KW_ONLY
    input: Fields = field(default_factory=dict)
    output: Fields = field(default_factory=dict)
    minimum: UserRole = UserRole.VIEWER
    by_site: bool = False


@dataclass(frozen=True, slots=True)
class Action:
    """A change, available to other apps, automation rules, REST and the SDK. See ``Query`` for the shared arguments.

    Args:
        function: ``(caller, **input) -> ActionResult``. It runs in a transaction and must not wait for devices.
        undo: ``(caller, **ActionResult.undo) -> None``.
        causes: the events that may follow later, with the result's subject. Loop protection relies on this.
    """

    function: str
    title: str
    description: str = ""
    _: KW_ONLY
    input: Fields = field(default_factory=dict)
    output: Fields = field(default_factory=dict)
    minimum: UserRole = UserRole.OPERATOR
    by_site: bool = False
    undo: str = ""
    causes: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class JobKind:
    """Background work that a user starts and follows.

    Args:
        function: ``(JobHandle) -> JSON object``. It must be safe to run twice: a worker may die at any point.
        minimum: the lowest role that may start or cancel it.
        about: the parameter that names the object it works on.
        is_rollout: it changes devices stage by stage, so a restore cancels it. Other jobs then continue.
    """

    function: str
    title: str
    minimum: UserRole = UserRole.OPERATOR
    about: str = ""
    is_rollout: bool = False


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic of the live stream.

    Args:
        snapshot: ``(user, topic) -> dict``; raises ``Http404`` when there is no such topic.
        min_role: the lowest role that may subscribe.
        has_key: whether the topic is written ``prefix:key``.
        by_site: whether site-restricted users may subscribe. The snapshot must then hold only their sites. They get
            every event of a topic with a key, and a new snapshot in place of each event of one without.
    """

    snapshot: str
    min_role: UserRole = UserRole.VIEWER
    has_key: bool = False
    by_site: bool = False


@dataclass(frozen=True, slots=True)
class Periodic:
    """A Celery task that runs every ``every_s`` seconds.

    A run is dropped if it has waited longer than one period, or if the one before it has not ended.

    Args:
        when: the dotted name of a condition, which lets the scheduler skip runs without work. It is called once, with
            a database expression for the time of a run, and returns querysets and functions without arguments. The
            task is sent if a queryset has a row or a function returns true.
    """

    task: str
    every_s: float
    queue: str
    why: str
    when: str = ""


@dataclass(frozen=True, slots=True)
class Retention:
    """Which rows of a table are kept.

    Args:
        at: the column that holds a row's age.
        days: older rows are deleted.
        rows: at most this many are kept, the newest by ``order``.
        per: a column; at most ``rows_per`` rows are kept for each of its values.
        only: a filter; other rows are never deleted.
        kind: a column whose values do not displace each other: ``rows_per`` counts each separately, and ``rows``
            shortens the most numerous first.
    """

    at: str = ""
    days: float = 0
    rows: int = 0
    per: str = ""
    rows_per: int = 0
    only: Mapping[str, Any] = field(default_factory=dict)
    order: str = "pk"
    kind: str = ""


@dataclass(frozen=True, slots=True)
class CsvTable:
    """A table that can be exported and imported as CSV.

    Args:
        serializer: its REST serializer.
        rows: ``() -> queryset`` with everything that the serializer needs.
        save: ``(entity, fields, actor) -> entity``, for validated values. By default, the section of its model
            saves the rows.
        key: the columns that identify a row.
    """

    serializer: str
    rows: str
    save: str = ""
    key: tuple[str, ...] = ("name",)


@dataclass(frozen=True, slots=True)
class NavItem:
    """A link to a page.

    Args:
        key: in the navigation, ``g`` and then this key opens the page.
        by_site: whether site-restricted users see the link.
        children: further pages, which the menu shows below it.
    """

    title: str
    url: str
    key: str = ""
    by_site: bool = False
    children: Sequence["NavItem"] = ()


@dataclass(frozen=True, slots=True)
class Task:
    """Something that users do, which the search finds by its title and its ``keywords``.

    Args:
        minimum: the lowest role that may do it.
        by_site: whether site-restricted users may.
    """

    title: str
    url: str
    keywords: str = ""
    minimum: UserRole = UserRole.VIEWER
    by_site: bool = False


@dataclass(frozen=True, slots=True)
class SitePart:
    """A part of a tab of a site's page. It is computed only while that tab is open.

    Args:
        tab: the tab's title. The parts of all apps with the same title share it.
        function: ``(request, site) -> iterable of SitePanel and SiteBlock``.
        position: orders the parts, and the tabs by their first part.
        roles: agent roles, of which a device at the site must have one; without any, all sites have the part.
        by_site: whether site-restricted users see it.
    """

    tab: str
    function: str
    position: int
    roles: Sequence[str] = ()
    by_site: bool = True


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting, read like the portal's own into ``django.conf.settings``. Its value has the type of the default.

    Args:
        check: for a text setting, ``(str) -> str``. It returns the value normalised, or raises ``InvalidInputError``,
            which stops the start. Its module is imported before Django is set up.
    """

    default: str | int | float | bool
    description: str
    check: str = ""


@dataclass(frozen=True, slots=True)
class Benchmark:
    """A benchmark suite: a module whose ``PARTS`` maps names to functions that measure.

    Args:
        needs_exact_timers: whether the CPUs of a virtual machine are kept awake; ``bench/steal.py`` has the reason.
    """

    module: str
    title: str
    needs_exact_timers: bool = False


@dataclass(frozen=True, slots=True)
class Demo:
    """What an app adds to the lab topology ``demo``.

    Args:
        setup: ``() -> bool``, called after the demo seeds and then every few seconds until it has returned true once.
        traffic_roles: agent roles whose senders run at full rate while a browser follows one of the app's topics.
            Their spec functions read ``nfvportal.portal.demo.demo.is_traffic_heavy``. Unknown roles are ignored.
    """

    setup: str = ""
    traffic_roles: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class SafeValues:
    """Values that the stored objects of a configuration section get once, after an upgrade's migrations.

    Args:
        section: the section's name.
        function: ``(row, stored values, History) -> SafeValue for each that the object still lacks``. It only reads.
            Both types are in ``nfvportal.portal.config.upgrade.values``.
        audit_action: that of an update in the audit log, which knows the changes from before the list of changes.
    """

    section: str
    function: str
    audit_action: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class AppManifest:
    """Everything that an app adds to the portal and to agents. See ``docs/reference/app-manifest.md``."""

    name: str
    title: str
    django_app: str = ""

    # Pages and REST
    pages: str = ""
    api: str = ""
    navigation: Sequence[NavItem] = ()
    first_steps: Sequence[NavItem] = ()
    shortcuts: Mapping[str, str] = field(default_factory=dict)
    topics: Mapping[str, Topic] = field(default_factory=dict)
    api_enums: Mapping[str, str] = field(default_factory=dict)
    uploads: Mapping[str, str] = field(default_factory=dict)
    csv_tables: Mapping[str, CsvTable] = field(default_factory=dict)

    # Overview, site pages and search; the functions return the types of ``overview.py``
    tile: str = ""
    map_links: str = ""
    site_sections: Sequence[str] = ()
    search: Mapping[str, str] = field(default_factory=dict)

    # Devices
    roles: Mapping[str, AgentRole] = field(default_factory=dict)
    agent_modules: Sequence[str] = ()
    kernels: Sequence[str] = ()
    kernel_numbers: Mapping[str, KernelNumbers] = field(default_factory=dict)
    kernel_needs: Mapping[str, KernelNeed] = field(default_factory=dict)
    site_networks: str = ""

    # Explain a packet; the functions use the types of ``explain.py``
    explain_roles: Sequence[str] = ()
    explain_steps: str = ""
    explain_inspection: str = ""

    # Monitoring
    events: Mapping[str, EventType] = field(default_factory=dict)
    alarms: Mapping[str, AlarmKind] = field(default_factory=dict)
    metrics: Sequence[str] = ()

    # Interfaces for other apps, scripts and automation; a rule is written as in a configuration file
    queries: Mapping[str, Query] = field(default_factory=dict)
    actions: Mapping[str, Action] = field(default_factory=dict)
    rules: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    store_backends: Mapping[str, str] = field(default_factory=dict)
    store_connection: str = ""

    # Background work
    reactions: Mapping[str, Sequence[str]] = field(default_factory=dict)
    subscriptions: Mapping[str, str] = field(default_factory=dict)
    schedule: Sequence[Periodic] = ()
    jobs: Mapping[str, JobKind] = field(default_factory=dict)

    # Data
    retention: Mapping[str, Retention] = field(default_factory=dict)
    bounded_tables: Mapping[str, str] = field(default_factory=dict)
    backup_excludes: Sequence[str] = ()
    seeds: Sequence[str] = ()
    demo_seeds: Sequence[str] = ()
    demo: Demo = Demo()
    config_sections: Mapping[str, str] = field(default_factory=dict)
    config_exempt: Mapping[str, str] = field(default_factory=dict)
    site_removal: Sequence[str] = ()

    # Command line
    settings: Mapping[str, Setting] = field(default_factory=dict)
    commands: Mapping[str, str] = field(default_factory=dict)
    checks: Sequence[str] = ()
    benchmarks: Mapping[str, Benchmark] = field(default_factory=dict)

    # Like ``site_sections``. New fields come last, because callers may pass arguments by position.
    site_tabs: str = ""
    routed_networks: str = ""
    bulk_reactions: Mapping[str, str] = field(default_factory=dict)
    bulk_owners: Mapping[str, str] = field(default_factory=dict)
    site_history: str = ""
    host_panels: str = ""
    port_uses: str = ""
    network_prefixes: str = ""
    denied_sources: str = ""
    site_parts: Sequence[SitePart] = ()
    tasks: Sequence[Task] = ()
    site_drops: str = ""
    host_names: str = ""
    records_hosts: str = ""
    config_groups: Mapping[str, Sequence[str]] = field(default_factory=dict)
    safe_values: Mapping[str, SafeValues] = field(default_factory=dict)
    home_prefixes: str = ""
    site_faults: str = ""
    alarm_sites: str = ""
    hidden_sources: str = ""
    link_changed: str = ""
    user_changed: str = ""
    personal_pages: Sequence[NavItem] = ()
    inspected_ports: str = ""
    list_uses: str = ""
    group_uses: str = ""
    name_filters: str = ""
    resolver_addresses: str = ""
    explain_name: str = ""
    allow_website: str = ""

    @property
    def unchecked(self) -> list[str]:
        """Return the events, and the roles with samples, that declare no owner."""
        roles = [
            name for name, role in self.roles.items() if role.samples_task and role.samples_owner is None
        ]
        return [name for name, event in self.events.items() if event.owner is None] + roles
