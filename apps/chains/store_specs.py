"""The credentials of the stores that NFs name in their parameters. They travel with the views in a server's spec."""

import pkgutil
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

from apps.chains.agent.hosts.packages.store_folders import STORE_VIEW
from apps.chains.models import NfType
from nfvportal.plugins.registry import registry
from nfvportal.sdk.nf_parameters import store_names


def store_views(nfs: Sequence[Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return NF instance -> view key -> result. The connection is ``None`` if no app offers that store."""
    types = NfType.objects.filter(implementation__in=[nf["type"] for nf in nfs]).exclude(declaration="")
    schemas = {row.implementation: row.declared.get("parameters") or {} for row in types}
    views: dict[str, dict[str, Any]] = {}
    connection = cache(_connection)
    for nf in nfs:
        for name in store_names(schemas.get(nf["type"], {}), nf["params"]).values():
            views.setdefault(nf["instance"], {})[STORE_VIEW + name] = {
                "value": {"connection": connection(name)}
            }
    return views


def _connection(name: str) -> Mapping[str, Any] | None:
    # Disabling an app must not reconfigure devices, and its clusters keep running.
    apps = [app for app in (*registry().manifests, *registry().dormant) if app.store_connection]
    return next(filter(None, (pkgutil.resolve_name(app.store_connection)(name) for app in apps)), None)
