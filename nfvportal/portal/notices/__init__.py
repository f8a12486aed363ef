"""Notifications of alarms by e-mail, chat, pager or signed webhook.

Alarms with a likely common cause form an incident (``alarms/incidents.py``). A recipient is notified when an incident
opens, when it grows, and when it is resolved::

    alarms -> incidents -> notices_write (database only) -> notice_send (network only) -> Apprise | webhook

A notification is stored before it is sent, so a killed worker or a failed delivery leaves it for the next attempt.
Sending has its own threaded worker: a flood of telemetry must not delay an alarm.
"""
