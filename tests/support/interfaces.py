"""Calls queries and actions, and checks outputs and events against their declarations."""

from jsonschema import validate

from nfvportal.plugins.registry import registry
from nfvportal.plugins.schema import json_schema
from nfvportal.portal.interfaces.contract import Caller
from nfvportal.portal.interfaces.services import action_run, action_undo, query_run


def query(name, /, user=None, **arguments):
    output = query_run(name, arguments, Caller(user))
    validate(output, json_schema(registry().queries[name].output, is_input=True))
    return output


def act(name, /, user=None, **arguments):
    run = action_run(name, arguments, Caller(user))
    validate(run.output, json_schema(registry().actions[name].output, is_input=True))
    return run


def undo(run, user=None):
    return action_undo(run.pk, Caller(user))


def check_event(event):
    validate(event.data, json_schema(registry().events[event.type].data))
