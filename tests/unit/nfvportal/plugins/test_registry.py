"""Manifests: what the registry accepts, and that the core needs none of them."""

import re
import tomllib
from pkgutil import resolve_name

import pytest
from django.utils import timezone

from nfvportal.common.errors import InvalidInputError
from nfvportal.common.layout import DEFAULT_APPS
from nfvportal.manifest import MANIFEST
from nfvportal.plugins import AlarmKind, AppManifest, Periodic, Topic, discovery
from nfvportal.plugins.discovery import AppError, manifest_of
from nfvportal.plugins.registry import Registry, registry
from nfvportal.portal.alarms.models import Alarm
from nfvportal.portal.alarms.services import alarms_clear_where, alarms_retain
from nfvportal.portal.inventory.desired import SPECS
from nfvportal.portal.inventory.desired_states import device_reconcile
from nfvportal.portal.inventory.models import Device
from nfvportal.portal.inventory.services import fields_save
from tests import CHECKOUT
from tests.support.demo import pair  # noqa: F401

MISNAMED = AppManifest(name="other", title="Other")


def app(name="dns", **fields):
    return AppManifest(name=name, title=name, **fields)


def test_the_default_apps_are_the_entry_points_of_the_package():
    project = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())["project"]
    assert tuple(project["entry-points"][discovery.GROUP]) == DEFAULT_APPS


def test_the_core_names_no_module_role_event_task_or_alarm_of_an_app():
    names = "|".join(DEFAULT_APPS)
    named = re.compile(
        rf"\bapps[./]({names})\b|(?<![\w/.])({names})\.[a-z_]{{3,}}|[\"'](/api/v1)?/({names})/"
    )
    shared = [
        *CHECKOUT.glob("templates/*.html"),
        *CHECKOUT.glob("templates/parts/*"),
        *CHECKOUT.glob("static/js/*.js"),
    ]
    found = [
        f"{path.relative_to(CHECKOUT)}: {match[0]}"
        for path in (*CHECKOUT.glob("nfvportal/**/*.py"), *shared)
        if not {"migrations", "aliases.py"} & set(path.parts) and (match := named.search(path.read_text()))
    ]
    assert found == []


def test_every_dotted_name_of_the_manifests_exists():
    dotted = set(re.findall(r"'([a-z_.]+:\w+)'", repr(registry().manifests)))
    assert len(dotted) > 50
    assert all(callable(resolve_name(name)) for name in dotted)


def test_reactions_of_several_apps_add_up():
    apps = [app(name, reactions={"lab.fault_started": [f"{name}.refresh"]}) for name in ("dns", "ntp")]
    assert Registry(MANIFEST, apps).reactions["lab.fault_started"] == ("dns.refresh", "ntp.refresh")


@pytest.mark.parametrize(
    ("manifest", "message"),
    [
        (app("alarms"), "cannot be named 'alarms'"),
        (app(topics={"jobs": Topic("a:b")}), "Both 'nfvportal' and 'dns' declare the topic 'jobs'"),
        (app(alarms={"down": AlarmKind("Down", "warning", 0, 0, "/")}), "must start with 'dns.'"),
        (app(schedule=[Periodic("dns.poll", 5, "fast", "")]), "the queue 'fast'"),
        (app(metrics="dns.selectors:metrics"), "metrics must be a list"),
    ],
)
def test_a_wrong_declaration_is_named(manifest, message):
    with pytest.raises(AppError, match=message):
        Registry(MANIFEST, [manifest])


@pytest.mark.parametrize(
    ("installed", "message"),
    [
        ({}, "no such app is installed. Installed apps: wan, chains, mptcp, cluster, slices"),
        ({"dns": "no_such_module:MANIFEST"}, "cannot be imported: ModuleNotFoundError"),
        ({"dns": f"{__name__}:CHECKOUT"}, "must be an AppManifest"),
        ({"dns": f"{__name__}:MISNAMED"}, "is named 'other' and its entry point 'dns'"),
    ],
)
def test_an_app_that_cannot_be_loaded_is_named(monkeypatch, installed, message):
    monkeypatch.setattr(discovery, "_installed", lambda: installed)
    with pytest.raises(AppError, match=message):
        manifest_of("dns")


@pytest.mark.django_db
def test_retention_keeps_the_alarms_of_a_disabled_app():
    for kind in ("disabled.down", "wan.obsolete_kind"):
        Alarm.objects.create(kind=kind, key="thing:1", lasts=True, opened_at=timezone.now())
    alarms_retain()
    assert [alarm.kind for alarm in Alarm.objects.all()] == ["disabled.down"]


@pytest.mark.django_db
def test_the_alarm_of_a_disabled_app_ends_with_its_device():
    Alarm.objects.create(
        kind="disabled.down", key="device:1", device_id=1, lasts=True, opened_at=timezone.now()
    )
    assert alarms_clear_where(device_id=1) == 1
    assert [(alarm.is_open, alarm.lasts) for alarm in Alarm.objects.all()] == [(False, False)]


def test_a_device_keeps_the_role_and_configuration_of_a_disabled_app(pair, monkeypatch):  # noqa: F811
    gateway = pair.gateway_a
    device_reconcile(gateway.pk)
    before = gateway.desired_states.values_list("revision", "spec").get(role="wan.gateway")
    assert before[1]
    monkeypatch.delitem(SPECS, "wan.gateway")
    fields_save(entity=gateway, fields={"note": "still editable"}, actor=None)
    device_reconcile(gateway.pk)
    assert gateway.desired_states.values_list("revision", "spec").get(role="wan.gateway") == before
    with pytest.raises(InvalidInputError, match="must be a list of these"):
        fields_save(
            entity=Device.objects.get(name="hq-server"), fields={"roles": ["wan.gateway"]}, actor=None
        )
