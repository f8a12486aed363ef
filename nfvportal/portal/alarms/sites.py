"""The sites that an alarm concerns, for maintenance windows and recipients' filters.

They are looked up when they are needed, so they follow a chain or a cluster member that moves.
"""

from collections import defaultdict
from collections.abc import Collection
from pkgutil import resolve_name

from django.apps import apps

from nfvportal.plugins.registry import registry
from nfvportal.portal.alarms.models import Alarm


def sites_by_alarm(alarms: Collection[Alarm]) -> dict[int, set[int]]:
    """Return alarm ID -> the sites that it names, that of its device, and those of the thing in its key."""
    if not alarms:
        return {}
    things = {alarm.pk: alarm.key.partition("/")[0] for alarm in alarms}
    by_thing = defaultdict[str, set[int]](set)
    for app in (app for app in registry().apps.values() if app.alarm_sites):
        for thing, site_id in resolve_name(app.alarm_sites)(set(things.values())):
            by_thing[thing].add(site_id)
    devices = apps.get_model("inventory", "Device").objects.filter(pk__in={each.device_id for each in alarms})
    by_device = {pk: {site_id} for pk, site_id in devices.values_list("pk", "site")}
    return {
        alarm.pk: alarm.felt_at | by_thing[things[alarm.pk]] | by_device.get(alarm.device_id or 0, set())
        for alarm in alarms
    }
