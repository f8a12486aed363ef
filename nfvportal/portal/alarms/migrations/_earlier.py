"""For the migrations that move an app's own alarms into the shared table. Changing it changes those migrations."""

from datetime import timedelta

from django.utils import timezone

# For open alarms whose end nothing reports any more.
EXPIRY = timedelta(hours=1)


def alarm_fields(*, opened_at, closed_at, acknowledged_by="", expires=False):
    """Return the state columns of an alarm. With ``acknowledged_by`` the acknowledgement is what closed it."""
    opened_s = opened_at.timestamp()
    history = [{"at_s": opened_s, "what": "opened", "by": ""}]
    fields = {
        "count": 1,
        "began_at": opened_at,
        "opened_at": opened_at,
        "closed_at": closed_at,
        "history": history,
    }
    if closed_at is None:
        now = timezone.now()
        due_at = max(now, opened_at) + EXPIRY if expires else None
        course = {
            "count": 1,
            "begins_s": [opened_s],
            "ended_s": due_at and due_at.timestamp(),
            "opens_s": opened_s,
        }
        return {**fields, "lasts": True, "due_at": due_at, "memory": {"course": course, "messages": []}}
    if acknowledged_by:
        fields |= {"taken_by": acknowledged_by, "taken_at": closed_at}
        history.append({"at_s": closed_at.timestamp(), "what": "taken", "by": acknowledged_by})
    history.append({"at_s": closed_at.timestamp(), "what": "closed", "by": ""})
    return fields


def alarms_store(model, alarms):
    """Store alarms, given as old id -> unsaved row, oldest first.

    The shared table has one row per cause. The newest alarm of a cause gets that row; the others get a suffix.
    """
    newest = {(row.kind, row.key): old_id for old_id, row in alarms.items()}
    for old_id, row in alarms.items():
        if newest[row.kind, row.key] != old_id:
            row.key = f"{row.key[:170]}/earlier:{old_id}"
    model.objects.bulk_create(alarms.values(), batch_size=1000)
