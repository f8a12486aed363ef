"""Prepare the database of a portal: migrations, first administrator, demo inventory.

``python -m nfvportal.server.prepare`` loads Django while the servers start, waits for them, and says as one JSON
object on its standard output what it did: ``{"password": "..." | null, "steps": [[name, seconds], ...]}``. With
``--copies`` a line before it tells the process ids of the copies that it made of itself (``copies.py``). With
``--progress`` lines of text for the terminal come before the report, which is always the last line.
"""

import argparse
import gc
import json
import os
import secrets
import sys
import time
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from nfvportal.plugins.registry import registry
from nfvportal.server.copies import copies_make, portal_load, specs_read
from nfvportal.server.errors import SuperviseError
from nfvportal.server.progress import Progress

ADMIN_NAME = "admin"
SERVERS_WITHIN_S = 180
COMPUTED_BEFORE_START = 500  # devices


def admin_ensure(unseen: Path) -> str | None:
    """Make the first administrator; return the one-time password, or None when there is an administrator.

    A start that failed later has shown nobody the password: then the file ``unseen`` is there, and a new one is given.
    """
    from django.contrib.auth.models import Group, User

    users = User.objects
    password = secrets.token_urlsafe(12)
    if users.filter(is_superuser=True).exists():
        admin = users.filter(username=ADMIN_NAME, last_login=None).first() if unseen.exists() else None
        if admin is None:
            return None
        admin.set_password(password)
        admin.save(update_fields=["password"])
        return password
    unseen.touch()
    admin = users.create_superuser(ADMIN_NAME, email="", password=password)
    if group := Group.objects.filter(name=ADMIN_NAME).first():
        admin.groups.add(group)
    return password


def migrate(progress: Progress) -> None:
    """Bring the tables up to date, and the rows that come with the product."""
    from nfvportal.portal.config.upgrade.services import safe_values_apply
    from nfvportal.portal.runtime.servers.keys import server_register
    from nfvportal.server.migrating import migrations_apply

    server_register()  # a server with the wrong keys must not migrate
    migrations_apply(progress)
    server_register()
    for name in registry().seeds:
        resolve_name(name)()
    for line in safe_values_apply():
        progress.write(line)


def seed() -> None:
    """Put the demo inventory in; safe to repeat."""
    from django.core.management import call_command

    call_command("seed", demo=True, verbosity=0, skip_checks=True)


def reconcile(*, is_portal_down: bool) -> None:
    """Compute every device's desired state with this version. A large portal that is down leaves it to its workers."""
    from django.core.cache import cache

    from nfvportal.portal.fleet.tasks import OUTDATED
    from nfvportal.portal.inventory.desired_states import devices_reconcile
    from nfvportal.portal.inventory.models import Device

    if is_portal_down and (count := Device.objects.count()) > COMPUTED_BEFORE_START:
        cache.set(OUTDATED, count, timeout=None)
    else:
        devices_reconcile()


def wait_for_servers() -> None:
    """Wait until the database and Valkey of the settings answer."""
    from django.conf import settings

    from nfvportal.server import postgres, valkey

    postgres.wait_for_url(settings.DATABASE_URL, SERVERS_WITHIN_S)
    valkey.wait_for_url(settings.VALKEY_URL, SERVERS_WITHIN_S)


def storage_check() -> None:
    """Create the configured storage, so that a mistake stops the start and not the first upload.

    Raises:
        SuperviseError: its class or its options are wrong.
    """
    from django.core.exceptions import ImproperlyConfigured
    from django.core.files.storage import storages

    try:
        storages["default"]
    except (ImproperlyConfigured, TypeError) as error:
        raise SuperviseError(f"FILE_STORAGE or FILE_STORAGE_OPTIONS is invalid: {error}") from error


def main() -> None:
    """Do all steps and report."""
    parser = argparse.ArgumentParser(description="Prepare the portal's database.")
    parser.add_argument("--demo", action="store_true", help="create the demo inventory")
    parser.add_argument("--copies", type=specs_read, default=[], help="processes to fork first, as JSON")
    parser.add_argument("--progress", action="store_true", help="print progress lines before the report")
    options = parser.parse_args()
    # Standard output carries the report alone; what the steps say goes to the log.
    report_fd = os.dup(1)
    os.dup2(2, 1)
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "nfvportal.settings")
    import django

    gc.disable()  # what is imported stays: there is nothing to collect
    django.setup()
    if options.copies:
        portal_load()
    gc.enable()
    if options.copies:
        copies_make(options.copies, report_fd)
    from django.conf import settings
    from django.core.management import CommandError

    from nfvportal.portal.runtime.servers.keys import KeyMismatchError
    from nfvportal.portal.runtime.servers.start import preparing_alone

    report: dict[str, Any] = {"password": None, "steps": []}

    progress = Progress(report_fd if options.progress else 2)

    def timed(name: str, step: Any) -> Any:
        started_s = time.monotonic()
        with progress.step(name):
            outcome = step()
        report["steps"].append([name, round(time.monotonic() - started_s, 2)])
        return outcome

    try:
        storage_check()
        wait_for_servers()
        with preparing_alone(lambda: progress.write("waiting for another server or a backup")):
            timed("migrations", lambda: migrate(progress))
            report["password"] = timed("administrator", lambda: admin_ensure(settings.PATHS.password_unseen))
            if options.demo:
                timed("demo inventory", seed)
    except (SuperviseError, KeyMismatchError, CommandError) as error:
        sys.exit(str(error))
    timed("desired states", lambda: reconcile(is_portal_down=bool(options.copies)))
    with os.fdopen(report_fd, "w") as out:
        json.dump(report, out)


if __name__ == "__main__":
    main()
