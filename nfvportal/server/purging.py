"""Deletes what a third-party app has stored, so that its package can be uninstalled."""

from django.apps import apps
from django.contrib.contenttypes.models import ContentType
from django.db import connection, transaction
from django.db.migrations.exceptions import IrreversibleError
from django.db.migrations.executor import MigrationExecutor
from django.db.models import Q

from nfvportal.plugins import AppManifest
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.audit.services import audit_record
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.automation.services import rule_delete
from nfvportal.portal.config.models import ChangeRecord
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.inventory.models import Device, SeedRecord
from nfvportal.portal.notices.models import Recipient, Silence
from nfvportal.server.errors import SuperviseError


@transaction.atomic
def app_purge(app: AppManifest, actor: SystemActor) -> None:
    """Drop a loaded app's tables, and delete its alarms, changes, permissions and rules that use it. Safe to repeat.

    Raises:
        SuperviseError: something still uses the app, or a migration cannot be reversed. Nothing was deleted.
    """
    if users := _users_of(app):
        raise SuperviseError("\n".join([f"{app.name} is still in use. Nothing was deleted.", *users]))
    labels = [config.label for config in apps.get_app_configs() if config.name == app.django_app]
    executor = MigrationExecutor(connection)
    try:
        executor.migrate([(label, None) for label in labels])
    except IrreversibleError as error:
        raise SuperviseError(f"{error}. Nothing was deleted.") from error
    ContentType.objects.filter(app_label__in=labels).delete()
    prefix = f"{app.name}."
    Alarm.objects.filter(kind__startswith=prefix).delete()
    ChangeRecord.objects.filter(section__startswith=prefix).delete()
    uses_app = Q(event__startswith=prefix) | Q(action__startswith=prefix) | Q(undo_event__startswith=prefix)
    for rule in Rule.objects.filter(uses_app):
        rule_delete(rule=rule, actor=actor)
    Match.objects.filter(run__action__startswith=prefix).update(undo_at=None, undo_event="")
    shipped_rules = [f"automation.rule:{name}" for name in app.rules]
    SeedRecord.objects.filter(Q(key__startswith=prefix) | Q(key__in=shipped_rules)).delete()
    audit_record(actor=actor, action="apps.purge", subject=app.name, before=None, after=None)


def _users_of(app: AppManifest) -> list[str]:
    """Return what the operator must edit first.

    Removing a role reconfigures a device, and a filter that loses its last alarm kind matches all alarms.
    """
    devices = Device.objects.filter(roles__has_any_keys=list(app.roles)).order_by("name") if app.roles else ()
    found = [f"Remove its roles from the device {device}." for device in devices]
    for title, rows in (
        ("recipient", Recipient.objects.all()),
        ("maintenance window", Silence.objects.all()),
    ):
        found += [
            f"Remove its alarm kinds from the {title} {row}."
            for row in rows
            if any(kind.partition(".")[0] == app.name for kind in row.kinds)
        ]
    return found
