"""The alarm for enabled rules that were stored with a placeholder that new input may not have."""

from typing import Final

from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarm_clear, alarm_report
from nfvportal.portal.automation.models import Rule
from nfvportal.portal.automation.validation import rule_problem, rule_warning
from nfvportal.portal.jobs.each import for_each

ALARM: Final = "automation.unknown_placeholder"


def placeholder_alarms_update() -> None:
    """Raise the alarm of each such rule, and clear the others."""
    ended = set(Alarm.objects.filter(kind=ALARM, lasts=True).values_list("key", flat=True))

    def check(rule: Rule) -> None:
        rule_problem(rule)  # raises for a malformed rule, which may never match an event
        if warning := rule_warning(rule):
            ended.discard(key := f"automation_rule:{rule.pk}")
            alarm_report(kind=ALARM, key=key, subject=rule.name, words=warning)

    for_each(Rule.objects.filter(is_enabled=True), check, task="automation.check_rules")
    for key in ended:
        alarm_clear(kind=ALARM, key=key)
