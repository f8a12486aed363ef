"""Which rules are outside their schedules."""

from datetime import datetime
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from apps.wan.formats.lan_spec import LanSpec
from apps.wan.zones.engine.rules import ZoneRule
from apps.wan.zones.engine.schedules import applies_at


def local_time(lan: LanSpec, now_s: float) -> datetime | None:
    """Return the time at a site; ``None`` if it has no time zone, or the device does not know it."""
    try:
        return datetime.fromtimestamp(now_s, ZoneInfo(lan.time_zone)) if lan.time_zone else None
    except ZoneInfoNotFoundError:
        return None


def idle_rules(lan: LanSpec, now_s: float) -> frozenset[ZoneRule]:
    """Return the rules that do not apply at a time. Without a local time, only the denials apply."""
    scheduled, local = (each for each in lan.rules if each.schedule), local_time(lan, now_s)
    if local is None:
        return frozenset(each for each in scheduled if each.action == "allow")
    return frozenset(each for each in scheduled if not applies_at(each.schedule, local))
