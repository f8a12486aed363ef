"""Helpers for the tests of the apps' configuration sections."""

import json

import pytest

from nfvportal.common.inputs.documents import read_document
from nfvportal.portal.audit.models import AuditEntry
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.services import config_apply, config_export
from nfvportal.portal.events.models import Event
from nfvportal.portal.inventory.models import DeviceMark
from nfvportal.portal.jobs.models import Job
from tests import CHECKOUT

EXAMPLES = CHECKOUT / "examples" / "config"


def example(app):
    """Return an app's example file as a document."""
    return read_document((EXAMPLES / f"{app}.yml").read_bytes()).value


def apply(document, **options):
    """Apply a document, and return its changes as "action section name"."""
    outcome = config_apply(document, actor="ci", **options)
    return sorted(f"{change.action} {change.section} {change.name}" for change in outcome.changes)


def exported(section):
    """Return the objects of one section."""
    return config_export([section]).get(section, [])


def traces():
    """Return the number of rows that any change leaves behind."""
    return {model.__name__: model.objects.count() for model in (AuditEntry, DeviceMark, Event, Job)}


def assert_no_change(document, **options):
    before = traces()
    assert apply(document, **options) == []
    assert traces() == before


def rejected(document, **options):
    """Return the only problem of a document as "field: message", after checking that nothing was stored."""
    before = json.dumps(config_export()), traces()
    with pytest.raises(ConfigError) as caught:
        apply(document, **options)
    assert (json.dumps(config_export()), traces()) == before
    (problem,) = caught.value.problems
    return f"{problem.field}: {problem.message}"
