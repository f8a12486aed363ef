"""Reads the chains and alarms of attachment points."""

from nfvportal.portal.alarms.models import Alarm
from tests.support.devices import desired_spec


def chains_at(classifier):
    return {path["chain"] for path in desired_spec(classifier, "chains.classifier")["paths"]}


def lasting(kind):
    return list(Alarm.objects.filter(kind=kind, lasts=True).values_list("words", flat=True))
