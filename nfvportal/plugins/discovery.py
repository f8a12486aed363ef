"""Finds manifests through the entry-point group ``nfvportal.apps``. Only a manifest that is asked for is imported."""

import json
import pkgutil
import re
import tomllib
from contextlib import suppress
from functools import cache
from typing import Final

from nfvportal.common.layout import DEFAULT_APPS, IMPORT_ROOT, IS_CHECKOUT
from nfvportal.plugins.manifest import AppManifest

GROUP: Final = "nfvportal.apps"
# In an agent's archive, which has no package metadata, this file of our package holds the entry points.
BUNDLED: Final = "bundled.json"
_NAME: Final = re.compile(r"[a-z][a-z0-9_]{0,29}")


class AppError(Exception):
    """An app cannot be loaded. The message names the app and the cause."""


@cache
def enabled_names() -> tuple[str, ...]:
    """Return the apps that the setting ``NFV_APPS`` lists; on a device, those in the agent's archive."""
    if bundled := _bundled():
        return tuple(bundled)
    from nfvportal.environment.configuration import listed_apps  # not part of an agent's archive

    return listed_apps()


def device_names() -> tuple[str, ...]:
    """Return the apps whose roles an agent can run.

    Disabled built-in apps are among them: their devices keep working, also after an agent update.
    """
    return tuple(dict.fromkeys((*enabled_names(), *DEFAULT_APPS)))


def installed_names() -> list[str]:
    """Return the names of all installed apps, enabled or not."""
    return list(_own() | _installed())


def installed_settings() -> list[str]:
    """Return the settings that installed apps declare, enabled or not. A broken disabled app is skipped."""
    names: list[str] = []
    for app in installed_names():
        with suppress(AppError):
            names += manifest_of(app).settings
    return names


def entry_point(name: str) -> str:
    """Return the dotted name of an app's manifest.

    Raises:
        AppError: no installed package has such an app.
    """
    # Our own come first: a checkout or an agent then starts without reading the metadata of every package.
    if found := _own().get(name) or _installed().get(name):
        return found
    raise AppError(
        f"NFV_APPS lists {name!r}, but no such app is installed. Installed apps: {', '.join(installed_names())}."
    )


@cache
def manifest_of(name: str) -> AppManifest:
    """Import an app's manifest.

    Raises:
        AppError: the app is not installed, or its manifest cannot be imported or is not valid.
    """
    target = entry_point(name)
    try:
        manifest = pkgutil.resolve_name(target)
    except Exception as error:  # third-party code: any failure is reported with the app's name
        raise AppError(f"The manifest of app {name!r} ({target}) cannot be imported: {error!r}") from error
    if not isinstance(manifest, AppManifest):
        raise AppError(f"The entry point of app {name!r} ({target}) must be an AppManifest.")
    if manifest.name != name or not _NAME.fullmatch(name):
        raise AppError(
            f"The manifest {target} is named {manifest.name!r} and its entry point {name!r}. Both must have the same "
            "name: a lower-case letter, then up to 29 of a-z, 0-9 and _."
        )
    return manifest


@cache
def _bundled() -> dict[str, str]:
    try:
        return dict(json.loads(pkgutil.get_data(__package__, BUNDLED) or b"{}"))
    except OSError:
        return {}


@cache
def _own() -> dict[str, str]:
    """Return the entry points of a checkout or an agent's archive; neither is an installed package."""
    if not IS_CHECKOUT:
        return _bundled()
    project = tomllib.loads((IMPORT_ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    return dict(project["entry-points"][GROUP])


@cache
def _installed() -> dict[str, str]:
    from importlib.metadata import entry_points  # slow to import, and most processes do not need it

    return {found.name: found.value for found in entry_points(group=GROUP)}
