"""A check that read a site pair just before its deletion can open its alarms again. No later check would see them."""

from django.db.models import F, Func, QuerySet, TextField, Value
from django.db.models.functions import Concat

from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarms_clear_where


def orphaned_alarms() -> QuerySet[Alarm]:
    """Return the active alarms of site pairs that no longer exist."""
    pairs = SitePair.objects.order_by().values_list(
        Concat(Value("site_pair:"), "pk", output_field=TextField())
    )
    about = Func(F("key"), Value("/"), 1, function="split_part", output_field=TextField())
    alarms = Alarm.objects.filter(kind__startswith="wan.", key__startswith="site_pair:", lasts=True)
    return alarms.alias(about=about).exclude(about__in=pairs)


def orphaned_alarms_clear() -> None:
    """Close them."""
    for key in orphaned_alarms().values_list("key", flat=True):
        alarms_clear_where(about=key.partition("/")[0])
