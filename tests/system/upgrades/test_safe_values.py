"""The change that gives each release's objects safe values, and its revert.

``tests/external/upgrade`` follows real traffic through it.
"""

import pytest
from django.contrib.auth.models import User
from django.test import Client

from apps.wan.pairs.portal.models import SitePair
from nfvportal.portal.config.models import ChangeSet
from nfvportal.portal.config.services import config_apply, config_export
from nfvportal.portal.config.upgrade.selectors import undecided_alarms
from nfvportal.portal.config.upgrade.services import safe_values_apply
from nfvportal.portal.inventory.desired_states import devices_reconcile
from nfvportal.portal.inventory.held import HELD
from nfvportal.portal.inventory.models import DesiredState
from tests.system.upgrades.installation import HERE, RELEASES

PROTECTIONS = ("probe_interval_ms", "covers_all_networks", "fails_over", "blocks_quic", "both_directions")


def administrator():
    client = Client()
    client.force_login(User.objects.get(username="olga"))
    return client


def revert():
    path = f"/api/v1/config/changes/{ChangeSet.objects.get(via='upgrade').pk}/revert/"
    response = administrator().post(path, {}, content_type="application/json")
    assert response.status_code == 200, response.content


def kiosk():
    """Return the protective settings of the branch that 0.12.0 made from a file with its defaults."""
    document = config_export()
    (point,) = [each for each in document["chains.attachment_points"] if each["device"] == "kiosk-gw"]
    (chain,) = [each for each in document["chains.chains"] if each["name"] == "stored-defaults"]
    params = {nf["name"]: nf["params"] for nf in chain["nfs"]}
    assert [rule["action"] for rule in params["firewall"]["rules"]] == ["deny", "allow"]
    return {
        "probe_interval_ms": SitePair.objects.get(name="kiosk").probe_interval_ms,
        "covers_all_networks": point["covers_all_networks"],
        "fails_over": chain["fails_over"],
        "blocks_quic": params["filter"]["blocks_quic"],
        "both_directions": params["limit"]["both_directions"],
    }


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.long(unless=["9164936d"])
def test_every_object_takes_its_values_and_a_revert_restores_the_configuration(upgraded):
    before = config_export()
    lines = safe_values_apply()
    assert [line for line in lines if "could not" in line] == []
    assert config_apply(config_export(), actor="ci", prune=True).changes == []
    devices_reconcile()
    assert not DesiredState.objects.exclude(problem__in=("", HELD)).exists()
    for alarm in undecided_alarms():
        name, pk = (part.partition(":")[2] for part in alarm.key.split("/"))
        assert 'name="_confirmed"' in administrator().get(f"/alarms/safe-values/{name}/{pk}/").text, (
            alarm.words
        )
    if config_export() != before:
        revert()
    assert safe_values_apply() == []
    assert config_export() == before


@pytest.mark.parametrize("release", ["9164936d"])
@pytest.mark.long
def test_weak_values_become_safe_again_after_a_restore(release, upgraded):
    weak = kiosk()
    assert weak == dict.fromkeys(PROTECTIONS, False) | {"probe_interval_ms": 10}
    safe_values_apply()
    upgraded.run("manage.py", "restore", HERE / f"{release}-backup.tar.gz", "--replace")
    output = upgraded.prepare(gives_safe_values=True)
    for title in ("site pair kiosk", "attachment point kiosk-gw", "chain stored-defaults"):
        assert f"Change {title}\n" in output
    assert kiosk() == dict.fromkeys(PROTECTIONS, True) | {"probe_interval_ms": 50}
    revert()
    assert kiosk() == weak
