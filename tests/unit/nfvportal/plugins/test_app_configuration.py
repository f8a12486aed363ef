"""The configuration of all apps survives an export and an apply to an empty portal."""

import json
import os
import re
import subprocess
import sys

import jsonschema
import pytest

from apps.chains.models import Chain
from apps.chains.seeds import catalogue_seed
from apps.cluster.services.protections import requested_protections_apply
from nfvportal.common.inputs.documents import read_document
from nfvportal.common.layout import DEFAULT_APPS, IMPORT_ROOT
from nfvportal.portal.config.engine import sections_for
from nfvportal.portal.config.outcome import ConfigError
from nfvportal.portal.config.render import document_yaml, outcome_text
from nfvportal.portal.config.schema import config_schema
from nfvportal.portal.config.section import SystemActor
from nfvportal.portal.config.services import config_apply, config_diff, config_export
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.models import DesiredState, Device
from nfvportal.portal.inventory.seeds import seed_demo
from tests.support.chains import deployed
from tests.support.configuration import EXAMPLES, apply, assert_no_change, example, traces
from tests.support.services import _test_database_url
from tests.unit.nfvportal.plugins.filled_apps import (
    IPSEC_SECRETS,
    SLICE,
    VPN_KEY,
    chains_fill,
    cluster_fill,
    discarded,
    lan_fill,
    members_discover,
    mptcp_fill,
    wan_fill,
)

pytestmark = [pytest.mark.django_db, pytest.mark.slow]


def specs():
    """Return what each device is to do, without the row IDs and generated keys that only identify things."""
    devices_reconcile()
    found = {}
    for state in DesiredState.objects.select_related("device").exclude(size_bytes=0, problem=""):
        if {"cluster.server", "cluster.p4"} & {*state.device.roles}:  # a new deployment has new secrets
            continue
        spec = state.spec or {}
        for item in (*spec.get("pairs", ()), *spec.get("clusters", ())):
            del item["number"]
            item.pop("epoch", None)
            item.get("probe", item).pop("key", None)
            for link in item.get("fallback", {}).get("links", {}).values():
                del link["key"]
        for tunnel in (each for peer in spec.get("ipsec_peers", ()) for each in peer["tunnels"]):
            del tunnel["number"]
        for listener in spec.get("listeners", ()):
            del listener["private_key"]
        spec.get("lan", {}).pop("client_id", None)
        text = json.dumps(spec, sort_keys=True)
        for name, path in Chain.objects.exclude(path=None).values_list("name", "path"):
            text = re.sub(rf'(?<="path": ){path}\b|"{path}"(?=: 1}})', name, text)
        found[state.device.name, state.role] = text, state.problem
    return found


def restore(text, secrets):
    """Apply an export to the empty portal, and return it as a document."""
    assert not Device.objects.exists()
    catalogue_seed()
    document = read_document(text).value
    jsonschema.validate(document, config_schema())
    preview = config_diff({**document, "secrets": secrets}, actor="ci")
    for secret in secrets.values():
        for shown in (text, outcome_text(preview), json.dumps(preview.data())):
            assert max(secret.split("\n"), key=len).strip() not in shown
    apply({**document, "secrets": secrets})
    assert document_yaml(config_export()) == text
    devices_reconcile()
    assert_no_change(document, prune=True)
    assert_no_change({**document, "secrets": secrets})
    return document


def choose_an_uplink_and_serve_time():
    exported = config_export()
    (address,) = exported["wan.public_addresses"]
    gateway, uplink = address["gateway"], address["uplink"]
    (settings,) = (each for each in exported["wan.lan_settings"] if each["gateway"] == gateway)
    forward = {"gateway": gateway, "name": "web", "ports": "80", "target": "10.7.20.8", "only_on": uplink}
    apply(
        {
            "wan.lan_settings": [settings | {"exits": [f"guests={uplink}"], "serves_time": True}],
            "wan.port_forwards": [forward],
        }
    )


def test_a_portal_with_every_kind_of_object_survives_the_round_trip(tmp_path):
    actor = SystemActor("operator")
    secrets = {
        "SECRET_CHAINS_CHAINS__WEB_VPN__NFS__VPN__PARAMS__KEY": "demo key, not a secret",
        "SECRET_WAN_DYNAMIC_DNS__LYON_GW__PASSWORD": "of-the-provider",
        "SECRET_CHAINS_CHAINS__SECURE__NFS__VPN__PARAMS__KEY": VPN_KEY,
        "SECRET_WAN_BGP_NEIGHBOURS__LYON_GW__10_7_1_2__PASSWORD_5D9C48": "md5 phrase",
        **IPSEC_SECRETS,
    }
    with discarded():
        seed_demo(tmp_path, "branch+datacenter+control")
        wan_fill(actor)
        lan_fill(actor)
        choose_an_uplink_and_serve_time()
        chains_fill(actor)
        apply({"slices.slices": [SLICE]})
        secrets |= mptcp_fill(actor) | cluster_fill(actor)
        text, before = document_yaml(config_export()), specs()
    document = restore(text, secrets)

    for section in sections_for(actor):
        if "." in section.name:
            for name, field in section.fields.items():
                values = [each.get(name) for each in document[section.name]]
                assert (
                    any(value != field.default and (value or field.default is True) for value in values)
                    or name in ("sflow_port", "members")  # the export names no users here
                ), name
    members_discover()
    requested_protections_apply()
    deployed(Chain.objects.get(name="secure"))
    assert specs() == before
    assert document_yaml(config_export()) == text


def test_the_demo_survives_the_round_trip(tmp_path):
    with discarded():
        seed_demo(tmp_path, "demo")
        text = document_yaml(config_export())
    restore(text, {"SECRET_CHAINS_CHAINS__WEB_VPN__NFS__VPN__PARAMS__KEY": "demo key, not a secret"})


def test_a_failure_in_the_last_section_leaves_nothing(django_capture_on_commit_callbacks):
    catalogue_seed()
    document = {}
    for app in DEFAULT_APPS:
        jsonschema.validate(example(app), config_schema())
        for section, objects in example(app).items():
            document.setdefault(section, []).extend(objects)
    document["cluster.route_protections"] = [{"cluster": "core-etcd", "failures": 9}]
    before = config_export(), traces()
    with django_capture_on_commit_callbacks() as callbacks, pytest.raises(ConfigError) as caught:
        apply(document)
    assert [problem.section for problem in caught.value.problems] == ["cluster.route_protections"]
    assert (config_export(), traces(), callbacks) == (*before, [])


@pytest.mark.parametrize("app", DEFAULT_APPS)
def test_an_apply_allocates_the_values_that_its_diff_showed(app):
    catalogue_seed()
    preview = config_diff(example(app), actor="ci")
    assert config_apply(example(app), actor="ci").changes == preview.changes


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("app", DEFAULT_APPS)
@pytest.mark.long(unless=["wan"])
def test_each_app_alone_accepts_its_example(app):
    catalogue_seed()
    result = subprocess.run(
        [sys.executable, "manage.py", "config", "diff", str(EXAMPLES / f"{app}.yml")],
        cwd=IMPORT_ROOT, env={**os.environ, "NFV_APPS": app, "DATABASE_URL": _test_database_url()},
        text=True, capture_output=True, timeout=600, check=False,
    )  # fmt: skip
    assert result.stderr == ""
    for section in example(app):
        assert section in result.stdout
