"""Former module paths, which keep working for plugins, installed units and settings files.

Importing one yields the same module object as today's path, and ``python -m`` runs today's module.
"""

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType

# Former path -> today's. A package's row covers those of its modules that have no row.
MOVED = {
    "apps.cluster.deployment_config": "apps.cluster.config.deployments",
    "apps.cluster.deployment_specs": "apps.cluster.specs.deployments",
    "apps.cluster.deployment_views": "apps.cluster.views.deployments",
    "apps.cluster.fallback": "apps.cluster.specs.fallback",
    "apps.cluster.ownership": "apps.cluster.selectors.ownership",
    "apps.cluster.p4_specs": "apps.cluster.specs.p4",
    "apps.cluster.prepared_relays": "apps.cluster.specs.prepared_relays",
    "apps.cluster.repair_state": "apps.cluster.specs.repair_state",
    "apps.cluster.stores": "apps.cluster.selectors.stores",
    "apps.wan.views.site_tabs": "apps.wan.views.lan_tab",
    "nfvportal.accounts": "nfvportal.portal.accounts",
    "nfvportal.alarms": "nfvportal.portal.alarms",
    "nfvportal.audit": "nfvportal.portal.audit",
    "nfvportal.automation": "nfvportal.portal.automation",
    "nfvportal.bench": "nfvportal.server.bench",
    "nfvportal.bulk_sql": "nfvportal.portal.base.bulk_sql",
    "nfvportal.changes": "nfvportal.portal.config.changes",
    "nfvportal.conf": "nfvportal.environment",
    "nfvportal.conf.django_apps": "nfvportal.portal.base.django_apps",
    "nfvportal.conf.layout": "nfvportal.common.layout",
    "nfvportal.config": "nfvportal.portal.config",
    "nfvportal.desired": "nfvportal.portal.inventory.desired",
    "nfvportal.events": "nfvportal.portal.events",
    "nfvportal.explain": "nfvportal.portal.overview.explain",
    "nfvportal.explain.urls": "nfvportal.portal.overview.urls",
    "nfvportal.health": "nfvportal.portal.runtime.health",
    "nfvportal.inputs": "nfvportal.common.inputs",
    "nfvportal.interfaces": "nfvportal.portal.interfaces",
    "nfvportal.inventory": "nfvportal.portal.inventory",
    "nfvportal.inventory.agent_archive": "nfvportal.portal.fleet.agent_archive",
    "nfvportal.inventory.agent_signatures": "nfvportal.portal.fleet.agent_signatures",
    "nfvportal.inventory.batching": "nfvportal.portal.fleet.batching",
    "nfvportal.inventory.consumers": "nfvportal.portal.fleet.consumers",
    "nfvportal.inventory.csv_exchange": "nfvportal.portal.inventory.tables.csv_exchange",
    "nfvportal.inventory.device_alarms": "nfvportal.portal.fleet.device_alarms",
    "nfvportal.inventory.device_status": "nfvportal.portal.fleet.device_status",
    "nfvportal.inventory.fleet": "nfvportal.portal.fleet.fleet",
    "nfvportal.inventory.forms": "nfvportal.portal.fleet.forms",
    "nfvportal.inventory.import_job": "nfvportal.portal.inventory.tables.import_job",
    "nfvportal.inventory.leases": "nfvportal.portal.fleet.leases",
    "nfvportal.inventory.management.commands.agent": "nfvportal.portal.fleet.management.commands.agent",
    "nfvportal.inventory.ownership": "nfvportal.portal.fleet.ownership",
    "nfvportal.inventory.portal_alarms": "nfvportal.portal.fleet.portal_alarms",
    "nfvportal.inventory.reported_interfaces": "nfvportal.portal.fleet.reported_interfaces",
    "nfvportal.inventory.samples": "nfvportal.portal.fleet.samples",
    "nfvportal.inventory.sessions": "nfvportal.portal.fleet.sessions",
    "nfvportal.inventory.summaries": "nfvportal.portal.fleet.summaries",
    "nfvportal.inventory.table_admin": "nfvportal.portal.inventory.tables.table_admin",
    "nfvportal.inventory.table_cells": "nfvportal.portal.inventory.tables.table_cells",
    "nfvportal.inventory.takeovers": "nfvportal.portal.fleet.takeovers",
    "nfvportal.inventory.tasks": "nfvportal.portal.fleet.tasks",
    "nfvportal.inventory.update_job": "nfvportal.portal.fleet.update_job",
    "nfvportal.inventory.urls": "nfvportal.portal.fleet.urls",
    "nfvportal.inventory.views": "nfvportal.portal.fleet.views",
    "nfvportal.jobs": "nfvportal.portal.jobs",
    "nfvportal.lab.apps": "nfvportal.server.lab.apps",
    "nfvportal.lab.management": "nfvportal.server.lab.management",
    "nfvportal.lib": "nfvportal.common",
    "nfvportal.linux": "nfvportal.datapath.linux",
    "nfvportal.live": "nfvportal.portal.web.live",
    "nfvportal.manual": "nfvportal.portal.web.manual",
    "nfvportal.netbox": "nfvportal.portal.config.netbox",
    "nfvportal.notices": "nfvportal.portal.notices",
    "nfvportal.overview": "nfvportal.portal.overview",
    "nfvportal.pages": "nfvportal.portal.web.pages",
    "nfvportal.plane": "nfvportal.datapath.plane",
    "nfvportal.rest": "nfvportal.portal.web.rest",
    "nfvportal.servers": "nfvportal.portal.runtime.servers",
    "nfvportal.southbound": "nfvportal.portal.fleet.southbound",
    "nfvportal.supervise": "nfvportal.server",
    "nfvportal.supervise.paths": "nfvportal.environment.paths",
    "nfvportal.testbed": "nfvportal.portal.demo",
    "nfvportal.workers": "nfvportal.portal.runtime",
    "nfvportal.workers.broker": "nfvportal.portal.base.broker",
    "nfvportal.workers.queues": "nfvportal.plugins.queues",
    "nfvportal.workers.work": "nfvportal.portal.base.work",
}


def _translated(name: str, table: dict[str, str]) -> str:
    prefix = name
    while prefix and prefix not in table:
        prefix = prefix.rpartition(".")[0]
    return table.get(prefix, "") + name.removeprefix(prefix)


def _in_todays_package(name: str) -> str:
    package, _, module = name.rpartition(".")
    return f"{_translated(package, MOVED)}.{module}"


# For ``from former_package import module``, Python asks for that module under the package's own name.
_ALIASES = {_in_todays_package(old): new for old, new in MOVED.items()} | MOVED


def current_name(module: str) -> str:
    """Return today's path of a module."""
    return _translated(module, _ALIASES)


class AliasImporter:
    """Must come first in ``sys.meta_path``: the others would load a second copy from the package's folder."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return the spec of a former path."""
        new = current_name(name)
        real = find_spec(new) if new != name else None
        if real is None:
            return None
        spec = ModuleSpec(name, self, origin=real.origin)  # type: ignore[arg-type]  # importlib.abc is slow to load
        spec.submodule_search_locations = real.submodule_search_locations
        return spec

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python make a placeholder."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the placeholder."""
        sys.modules[module.__name__] = import_module(current_name(module.__name__))

    def get_code(self, name: str) -> CodeType:
        """Return what ``python -m`` runs."""
        source = (
            f"import runpy; runpy.run_module({current_name(name)!r}, run_name='__main__', alter_sys=True)"
        )
        return compile(source, f"<alias {name}>", "exec")
