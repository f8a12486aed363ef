"""``nfvportal apps``: print the merged registry."""

import json
from collections.abc import Iterable
from dataclasses import asdict, fields, is_dataclass
from math import inf
from typing import Any

from django.core.management.base import BaseCommand, CommandError, CommandParser

from nfvportal.plugins import AppManifest
from nfvportal.plugins.discovery import installed_names
from nfvportal.plugins.registry import registry


class Command(BaseCommand):
    """Needs no database."""

    help = "List the installed apps, and what the core and each enabled app declare."
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: CommandParser) -> None:
        """Declare the command's arguments."""
        parser.add_argument("name", nargs="?", help="show only this app")
        parser.add_argument("--json", action="store_true", help="print the complete manifests as JSON")

    def handle(self, *args: Any, **options: Any) -> None:
        """Print the manifests, then the apps that are disabled."""
        manifests = [app for app in registry().manifests if options["name"] in {None, app.name}]
        if not manifests:
            raise CommandError(
                f"{options['name']!r} is not enabled. Enabled apps: {', '.join(registry().apps)}."
            )
        disabled = [name for name in installed_names() if name not in registry().apps]
        if options["json"]:
            enabled = [asdict(app, dict_factory=_finite) for app in manifests]
            self.stdout.write(json.dumps({"enabled": enabled, "disabled": disabled}, indent=1))
            return
        for app in manifests:
            self.stdout.write(_listing(app))
        if disabled and not options["name"]:
            self.stdout.write(f"Installed but not in NFV_APPS: {', '.join(disabled)}")


def _finite(items: list[tuple[str, Any]]) -> dict[str, Any]:
    """JSON has no infinity."""
    return {name: None if value == inf else value for name, value in items}


def _listing(app: AppManifest) -> str:
    lines = [f"{app.name}: {app.title}"]
    for field in fields(app):
        names = _names(getattr(app, field.name))
        if names and field.name not in {"name", "title"}:
            lines.append(f"  {field.name:<16} {', '.join(names)}")
    if app.unchecked:
        lines.append(f"  {'unchecked':<16} {', '.join(app.unchecked)}")
    return "\n".join(lines) + "\n\n"


def _names(value: Any) -> list[str]:
    """Return what identifies each entry of a manifest's field."""
    if isinstance(value, str):
        return [value] if value else []
    if isinstance(value, Iterable):  # a mapping yields its keys
        return [name for item in value for name in _names(item)]
    if label := getattr(value, "task", None) or getattr(value, "url", None):
        return [label]
    if is_dataclass(value):
        return _names(getattr(value, field.name) for field in fields(value))
    return [] if value is None else [str(value)]
