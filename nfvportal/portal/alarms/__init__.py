"""Alarms: one per cause, from every app, for people.

An app reports that a cause lasts and clears it when it is over; when that becomes an alarm, and for how long, is an
``AlarmKind`` in its manifest. Calls go through ``services.py``, inside the transaction that changes the app's rows::

    alarm_report(
        kind="myapp.link_down",
        key=f"router:{router.pk}/link:{link.pk}",
        subject=str(link),
        words="The link is down; traffic uses the remaining links. Contact the provider.",
        at=event.at,
    )
    alarm_clear(kind="myapp.link_down", key=f"router:{router.pk}/link:{link.pk}", at=event.at)
    alarms_clear_where(about=f"router:{router.pk}")  # when the router is deleted

- ``key`` tells causes of one kind apart by ids, never by names. It begins with the thing whose page shows the alarm
  (``thing:id``); what belongs to that thing follows after slashes.
- ``words`` is a sentence for an operator at three in the morning: what is wrong and what can be done. Figures that
  change all the time belong into ``data``, which is kept as it was when the cause began.
- ``causes`` are what may lie behind it, e.g. ``provider Telco``: alarms that share one are told to people as one.
- **What a message tells** carries ``at``, the message's time: reports and clears may then come twice, in any order, by
  several workers at once, up to ten minutes late.
- **What a look at the present tells** goes without ``at``, as often as the app looks: what is known already costs one
  read and writes nothing.
- Short causes are no alarm, many of them are. What cost nobody anything is history, not an alarm: do not report it.
"""
