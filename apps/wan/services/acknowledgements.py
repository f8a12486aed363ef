"""Acknowledgement of failovers, for the deprecated route ``wan/failovers/{id}/acknowledge/``."""

from django.contrib.auth.models import User
from django.db import transaction
from django.utils import timezone

from apps.wan.models import FailoverEvent
from apps.wan.selectors import failover_list
from apps.wan.services.announcements import announce_failover_facts
from nfvportal.portal.alarms.selectors import alarm_list
from nfvportal.portal.alarms.services import alarm_take
from nfvportal.portal.audit.services import audit_record


def failover_acknowledge(*, failover: FailoverEvent, user: User) -> FailoverEvent:
    """Record the first acknowledgement of a failover. While its link is down, acknowledge the link's alarm too.

    A short failover raises no alarm, so the acknowledgement is stored with the failover.
    """
    with transaction.atomic():
        row = failover_list().select_for_update(of=("self",)).get(pk=failover.pk)
        if row.restored_at is None:
            link = f"site_pair:{row.wan_link.pair_id}/{row.wan_link_id}"
            for alarm in alarm_list(state="open", about=link):
                alarm_take(alarm=alarm, user=user)
        if row.acknowledged_at is None:
            row.acknowledged_at, row.acknowledged_by = timezone.now(), user.get_username()
            row.save(update_fields=["acknowledged_at", "acknowledged_by"])
            audit_record(
                actor=user,
                action="wan.failover_acknowledge",
                subject=str(row),
                before=None,
                after={"id": row.pk},
            )
            announce_failover_facts(row)
    return row
