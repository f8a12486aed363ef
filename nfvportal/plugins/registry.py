"""The manifests of the core and the enabled apps, merged into the tables that the rest of the core reads."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from typing import Final, TypeVar

from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.datapath.linux.capabilities import CAPABILITIES
from nfvportal.manifest import MANIFEST
from nfvportal.plugins.discovery import AppError, enabled_names, manifest_of
from nfvportal.plugins.kernel_numbers import allocate_all
from nfvportal.plugins.manifest import AppManifest
from nfvportal.plugins.queues import QUEUES

T = TypeVar("T")
MAX_NAME_LENGTH: Final = 64
# An app's name is the prefix of its URLs, tables and alarms, so it cannot be one that the core uses.
RESERVED_NAMES: Final = frozenset(
    {
        "account", "accounts", "admin", "alarms", "api", "audit", "auth", "bench", "config", "devices", "events",
        "health", "inventory", "jobs", "join", "lab", "live", "livez", "login", "logout", "manual", "metrics", "mfa",
        "nfvportal", "notices", "overview", "readyz", "schema", "search", "sessions", "sites", "static", "supervise",
        "testbed", "tokens", "ws", "automation", "interfaces",
    }
)  # fmt: skip


class Registry:
    """One attribute for each field of ``AppManifest`` that several apps can fill.

    Raises:
        AppError: two apps declare the same name, or a declaration is not valid.
    """

    def __init__(self, platform: AppManifest, apps: Sequence[AppManifest]) -> None:
        for app in apps:
            _validate(app)
        allocate_all(apps)
        self.apps = {app.name: app for app in apps}
        self.manifests = (platform, *apps)
        self.navigation = self._joined(lambda app: app.navigation)
        self.first_steps = self._joined(lambda app: app.first_steps)
        self.topics = self._merged("topic", lambda app: app.topics)
        self.api_enums = self._merged("API enumeration", lambda app: app.api_enums)
        self.uploads = self._merged("upload path", lambda app: app.uploads)
        self.csv_tables = self._merged("CSV table", lambda app: app.csv_tables)
        self.site_sections = self._joined(lambda app: app.site_sections)
        self.site_removal = self._joined(lambda app: app.site_removal)
        self.search = self._merged("search category", lambda app: app.search)
        self.roles = self._merged("role", lambda app: app.roles)
        self.kernels = self._joined(lambda app: app.kernels)
        self.kernel_needs = self._merged("kernel need", lambda app: app.kernel_needs)
        self.site_networks = [app.site_networks for app in apps if app.site_networks]
        self.explain_roles = self._joined(lambda app: app.explain_roles)
        self.explain_inspections = [app.explain_inspection for app in apps if app.explain_inspection]
        # An app without a role on the path builds on the steps of the others, so it comes last.
        in_order = sorted(apps, key=lambda app: not app.explain_roles)
        self.explain_steps = [app.explain_steps for app in in_order if app.explain_steps]
        self.events = self._merged("event", lambda app: app.events)
        self.queries = self._merged("query", lambda app: app.queries)
        self.actions = self._merged("action", lambda app: app.actions)
        self.rules = self._merged("automation rule", lambda app: app.rules)
        self.alarms = self._merged("alarm", lambda app: app.alarms)
        self.metrics = self._joined(lambda app: app.metrics)
        self.schedule = self._joined(lambda app: app.schedule)
        self.jobs = self._merged("job", lambda app: app.jobs)
        self.retention = self._merged("retention rule", lambda app: app.retention)
        self.bounded_tables = self._merged("table", lambda app: app.bounded_tables)
        self.seeds = self._joined(lambda app: app.seeds)
        self.demo_seeds = self._joined(lambda app: app.demo_seeds)
        self.config_sections = self._merged("configuration section", lambda app: app.config_sections)
        self.config_exempt = self._merged("model without a section", lambda app: app.config_exempt)
        self.safe_values = self._merged("safe values", lambda app: app.safe_values)
        self.settings = self._merged("setting", lambda app: app.settings)
        self.commands = self._merged("command", lambda app: app.commands)
        self.checks = self._joined(lambda app: app.checks)
        self.benchmarks = self._merged("benchmark", lambda app: app.benchmarks)
        self.subscriptions = self._merged("subscription", lambda app: app.subscriptions)
        self.bulk_reactions = self._merged("bulk reaction", lambda app: app.bulk_reactions)
        self.bulk_owners = self._merged("owner check", lambda app: app.bulk_owners)
        self.reactions: dict[str, tuple[str, ...]] = {}
        for event, tasks in self._joined(lambda app: app.reactions.items()):
            self.reactions[event] = (*self.reactions.get(event, ()), *tasks)

    @property
    def dormant(self) -> list[AppManifest]:
        """Return the disabled built-in apps.

        Django still loads their models and nothing else, so that upgrades migrate their tables in step with the core's.
        """
        return [manifest_of(name) for name in DEFAULT_APPS if name not in self.apps]

    def _joined(self, items_of: Callable[[AppManifest], Iterable[T]]) -> list[T]:
        return [item for app in self.manifests for item in items_of(app)]

    def _merged(self, what: str, table_of: Callable[[AppManifest], Mapping[str, T]]) -> dict[str, T]:
        merged: dict[str, T] = {}
        for app in self.manifests:
            for name, value in table_of(app).items():
                if name in merged:
                    first = next(other.name for other in self.manifests if name in table_of(other))
                    raise AppError(f"Both {first!r} and {app.name!r} declare the {what} {name!r}.")
                merged[name] = value
        return merged


def _validate(app: AppManifest) -> None:
    if app.name in RESERVED_NAMES:
        raise AppError(f"An app cannot be named {app.name!r}: the portal uses that name.")
    # By the prefix, the core recognises stored rows that belong to a disabled app.
    for name in (
        *app.alarms,
        *app.events,
        *app.queries,
        *app.actions,
        *app.jobs,
        *app.config_sections,
        *app.safe_values,
        *app.kernel_numbers,
    ):
        if not name.startswith(f"{app.name}."):
            raise AppError(f"App {app.name!r} declares {name!r}; the name must start with '{app.name}.'.")
    for name in (*app.events, *app.actions):
        if len(name) > MAX_NAME_LENGTH:
            raise AppError(f"App {app.name!r} declares {name!r}; the limit is {MAX_NAME_LENGTH} characters.")
    for field in (
        "agent_modules",
        "kernels",
        "metrics",
        "backup_excludes",
        "seeds",
        "demo_seeds",
        "checks",
        "site_sections",
        "site_removal",
        "explain_roles",
    ):
        if isinstance(getattr(app, field), str):
            raise AppError(f"In the manifest of app {app.name!r}, {field} must be a list, not a string.")
    for name, event in app.events.items():
        if event.owner and not set(event.owner.roles) <= app.roles.keys():
            raise AppError(f"The owner of the event {name!r} must list roles of the app {app.name!r}.")
    for name, need in app.kernel_needs.items():
        if unknown := sorted(set(need.capabilities) - CAPABILITIES.keys()):
            raise AppError(f"The kernel need {name!r} names {unknown[0]!r}; use {', '.join(CAPABILITIES)}.")
    for row in app.schedule:
        if row.queue not in QUEUES:
            raise AppError(
                f"App {app.name!r} schedules {row.task} on the queue {row.queue!r}; use one of {', '.join(QUEUES)}."
            )


@cache
def registry() -> Registry:
    """Return the registry of this process.

    Raises:
        AppError: ``NFV_APPS`` lists an app that cannot be loaded.
    """

    return Registry(MANIFEST, [manifest_of(name) for name in enabled_names()])
