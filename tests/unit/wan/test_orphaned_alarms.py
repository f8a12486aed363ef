"""An alarm that was reported during its site pair's deletion does not stay."""

from apps.wan import tasks
from apps.wan.pairs.portal.orphaned_alarms import orphaned_alarms
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_report


def test_the_periodic_check_closes_it(pair):
    own, orphaned = f"site_pair:{pair.pk}/1", f"site_pair:{pair.pk}0/1"
    for key in (own, orphaned):
        alarm_report(kind="wan.link_down", key=key, subject="dsl", words="dsl is down.")
    assert [each.key for each in orphaned_alarms()] == [orphaned]
    tasks.reconcile()
    assert not Alarm.objects.filter(key=orphaned, lasts=True).exists()
