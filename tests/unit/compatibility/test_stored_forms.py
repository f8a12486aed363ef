"""Migrations bring stored JSON into today's form, which is the only one that the running code knows."""

from importlib import import_module

import pytest
from django.apps import apps
from django.db import connection

from apps.chains.mapping import definition_of
from apps.chains.models import Chain, ChainPlacement
from apps.chains.selectors import placement_data
from apps.mptcp.models import Capture, ChangeLog
from apps.mptcp.selectors import capture_data
from nfvportal.portal.interfaces.models import ActionRun

pytestmark = pytest.mark.django_db


def migrate(app, name):
    for operation in import_module(f"apps.{app}.migrations.{name}").Migration.operations:
        if hasattr(operation, "code"):
            operation.code(apps, None)
        else:
            connection.cursor().execute(operation.sql)


def test_chains_get_their_omitted_fields_and_placements_the_names_of_rest():
    Chain.objects.create(name="edge", definition={"priority": 7})
    content = {"kind": "placement", "refused": [{"name": "edge", "witness": "too slow"}]}
    ChainPlacement.objects.create(
        content=content, is_feasible=True, admitted_count=0, refused_count=1, took_s=1
    )
    migrate("chains", "0024_one_stored_form")
    definition = definition_of(Chain.objects.get())
    assert (definition["priority"], definition["fails_over"], definition["instances"]) == (7, False, 1)
    assert placement_data(ChainPlacement.objects.get())["rejected"] == [
        {"name": "edge", "message": "too slow"}
    ]


def test_mptcp_alarms_get_a_message():
    ChangeLog.objects.create(kind="alarm", at_s=1, data={"alarm": "join_flood", "words": "50 joins"})
    Capture.objects.create(file_name="a.pcap", size_bytes=1, report={"alarms": [{"words": "50 joins"}]})
    migrate("mptcp", "0011_messages")
    assert ChangeLog.objects.get().data == {"alarm": "join_flood", "message": "50 joins"}
    assert capture_data(Capture.objects.get())["report"]["alarms"] == [{"message": "50 joins"}]


def test_the_undo_of_a_slice_states_whether_it_skips_the_sites_chain():
    ActionRun.objects.create(action="slices.request", undo_input={"before": None, "after": {"name": "a"}})
    migrate("slices", "0005_undo_states_site_chain")
    assert ActionRun.objects.get().undo_input == {
        "before": None,
        "after": {"name": "a", "skips_site_chain": False},
    }
