"""Creates rules and feeds them events. ``deliver`` does the control worker's part."""

import time
import uuid

from django.contrib.auth import get_user_model

from nfvportal.plugins.registry import registry
from nfvportal.portal.automation.models import Match, Rule
from nfvportal.portal.automation.services import rule_save, rules_seed
from nfvportal.portal.automation.tasks import process_event
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.events.models import Event
from nfvportal.portal.events.services import event_publish, reaction_finish
from nfvportal.portal.fleet.sessions import Delivery, agent_events_store
from nfvportal.portal.inventory.models import Device
from tests.support.web import user_make

RULE = {
    "name": "hold",
    "is_enabled": True,
    "event": "inventory.device_offline",
    "action": "chains.hold_changes",
    "arguments": {"reason": "{subject}: {reason}"},
    "cooldown_s": 0,
}


def rule_make(actor=None, **fields):
    return rule_save(rule=Rule(), fields={**RULE, **fields}, actor=actor or SystemActor("test"))


def shipped_rule_enable(name, **fields):
    rules_seed()
    rule = Rule.objects.get(name=name)
    assert not rule.is_enabled
    actor = get_user_model().objects.filter(username="olga").first() or user_make("olga", "operator")
    return rule_save(rule=rule, fields={**fields, "is_enabled": True}, actor=actor)


def publish(subject="gw", type=RULE["event"], age_s=0, **data):
    data = {"reason": "timeout", **data}
    return event_publish(type=type, at_s=time.time() - age_s, severity="info", subject=subject, data=data)


def agent_reports(device, type, **data):
    role = registry().events[type].owner.roles[0]
    frame = {
        "role": role,
        "event": type,
        "at_s": time.time(),
        "data": data,
        "boot_id": uuid.uuid4().hex,
        "id": 1,
    }
    agent_events_store([Delivery(Device.objects.get(name=device).pk, device, [frame], 0)])


def deliver():
    """Process the pending events, including those that this causes; return all outcomes so far."""
    while event := Event.objects.filter(pending_tasks__contains=[process_event.name]).last():
        process_event(event.pk)
        reaction_finish(event_id=event.pk, task=process_event.name)
    return list(Match.objects.order_by("pk").values_list("outcome", flat=True))
